package mqtt

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
)

// importLifetime is how long the copy for another account is repeated. By then its publisher has been disconnected.
const importLifetime = 30 * time.Second

// imports collects the accounts into which service imports take a QoS 1 or 2 message. Their subscribers with QoS 1 or 2
// only get it from their own log. Only the reader uses it.
type imports []importedTo

type importedTo struct {
	account *account.Account
	subj    string
}

// Imported implements broker.ImportObserver.
func (im *imports) Imported(acc *account.Account, subj []byte) {
	if len(subj) <= subjectMax && mqttstore.HasLog(acc) {
		*im = append(*im, importedTo{acc, string(subj)})
	}
}

// publishObserved is publishMessage for QoS 1 and 2. It leaves the accounts that need a copy in imports.
func (p *publisher) publishObserved(m *mqttwire.Message) (mapped []byte, allowed bool, err error) {
	pub := p.conn.client.Publisher()
	pub.Observer, p.imports = &p.imports, nil
	mapped, allowed, err = p.publishMessage(m)
	pub.Observer = nil
	return mapped, allowed, err
}

// storeImported sends m to the logs of other accounts, and calls stored for each that confirms it. msgID may be nil.
func (c *conn) storeImported(list imports, m *mqttwire.Message, msgID []byte, stored func()) {
	header := m.Header()
	if msgID != nil { // it is only unique in its own account
		header = appendField(slices.Clone(header), jsapi.HdrMsgID, fmt.Appendf(nil, "%s-%s", msgID, c.session.key))
	}
	for _, to := range list {
		other, confirm := c.host.Service().AddAccount(to.account), sync.OnceFunc(stored)
		if err := other.prepareStreams(c.client.Context()); err != nil { // its cleaner repeats the copy, and purges it
			c.logError("MQTT client %q: its message may not be stored in account %q: %v", to.account.Name, err)
		}
		other.store.Send(&mqttstore.Parcel{
			Subject: mqttstore.LogPrefix + to.subj, Header: header, Body: bytes.Clone(m.Payload), Lifetime: importLifetime,
			Answered: func(ok bool) {
				if ok {
					confirm()
				}
			},
		})
	}
}

// resolveImported records that another account has stored a message of the client.
func (a *acker) resolveImported(t mqttwire.Type, id uint16) {
	c := a.conn
	c.queue.Lock()
	c.unlock(!c.queue.Closing() && a.resolveStore(t, id, mqttwire.CodeSuccess))
	c.queue.Flush()
}

package mqtt

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
)

// importLifetime is how long the copy for another account is repeated. By then its publisher has been disconnected.
const importLifetime = 30 * time.Second

// imports collects the accounts into which service imports take a QoS 1 or 2 message. Their subscribers with QoS 1 or 2
// only get it from their own log. Only the reader uses it.
type imports struct {
	service *Service
	list    []importedTo
}

type importedTo struct {
	account *account.Account
	subj    string
}

// Imported implements broker.ImportObserver.
func (im *imports) Imported(acc *account.Account, subj []byte) {
	if len(subj) <= subjectMax && im.service.hasLog(acc) {
		im.list = append(im.list, importedTo{acc, string(subj)})
	}
}

// hasLog reports whether a stream stores the QoS 1 and 2 messages of an account, even if it has no leader at present.
func (sv *Service) hasLog(acc *account.Account) bool {
	if open := mqttstore.HasLogLeader(acc); open || acc.Servers == nil {
		return open
	}
	if has := sv.options.HasStream; has != nil && has(acc.Name, mqttstore.MessagesStream) {
		return true
	}
	sv.mu.Lock() // a server without streams only knows those that it has used
	defer sv.mu.Unlock()
	a := sv.accounts[acc.Name]
	return a != nil && a.account == acc && a.prepared.Load()
}

// publishObserved is publishMessage for QoS 1 and 2. It leaves the accounts that need a copy in imports.
func (p *publisher) publishObserved(m *mqttwire.Message) (mapped []byte, allowed bool, err error) {
	pub := p.conn.client.Publisher()
	pub.Observer, p.imports = &p.imports, imports{service: p.conn.host.Service()}
	mapped, allowed, err = p.publishMessage(m)
	pub.Observer = nil
	return mapped, allowed, err
}

// storeImported sends m to the logs of other accounts, and calls stored for each that confirms it. msgID may be nil.
func (c *conn) storeImported(list []importedTo, m *mqttwire.Message, msgID []byte, stored func()) {
	ctx := c.client.Context()
	for _, to := range list {
		header := m.Header()
		if msgID != nil { // it is only unique in its own account, and several imports may lead to the same one
			route := mqttsession.Key(c.acct.account.Name, c.session.key+to.subj)
			header = appendField(slices.Clone(header), jsapi.HdrMsgID, fmt.Appendf(nil, "%s-%s", msgID, route))
		}
		other, confirm := c.host.Service().AddAccount(to.account), sync.OnceFunc(stored)
		err := other.prepareStreams(ctx)            // its cleaner repeats the copy, and purges it
		if errors.Is(err, mqttstore.ErrNoStreams) { // a client or a leaf node subscribes like a log
			confirm()
			continue
		}
		if err != nil {
			c.logError("MQTT client %q: its message may not be stored in account %q: %v", to.account.Name, err)
		}
		if msgID != nil {
			other.store.ExpectRepeats()
		}
		other.store.InletOf([]byte(mqttstore.LogPrefix)).Wait(ctx) // or later messages would overtake the repetition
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

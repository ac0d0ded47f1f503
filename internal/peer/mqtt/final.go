package mqtt

import (
	"context"
	"slices"
	"sync"
	"time"
)

// finalRecord is what a connection leaves as the record of its session. The hub keeps it until the stream has it, which may be without a leader.
type finalRecord struct {
	mu           sync.Mutex // held while it is being stored
	header, body []byte
	acks         []string // for the consumers of groups, once it is stored
}

// storeFinal stores the last record of a connection. After an error, clean and the next connection of the session try again.
func (a *accountState) storeFinal(key string, r *finalRecord) error {
	a.replaceFinal(key, r)
	return a.flushFinal(context.Background(), key)
}

// unstoredRecord is the last record of a session that the stream has not taken yet, nil if there is none.
func (a *accountState) unstoredRecord(key string) *finalRecord {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.unstored[key]
}

// flushFinal stores that record.
func (a *accountState) flushFinal(ctx context.Context, key string) error {
	r := a.unstoredRecord(key)
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.unstoredRecord(key) != r { // it has been stored or replaced
		return nil
	}
	if err := a.storeMessage(ctx, sessionPrefix+key, r.header, r.body); err != nil {
		return err
	}
	a.groupAcks.send(a, r.acks)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unstored[key] == r {
		delete(a.unstored, key)
	}
	return nil
}

// replaceFinal has r follow the last record of a session, which it returns if the stream has not taken it. r is nil if the caller stores a newer one
// itself. The old one is not stored after replaceFinal has returned.
func (a *accountState) replaceFinal(key string, r *finalRecord) (old *finalRecord) {
	a.mu.Lock()
	old = a.unstored[key]
	delete(a.unstored, key)
	if r != nil {
		if old != nil {
			r.acks = slices.Concat(old.acks, r.acks)
		}
		a.unstored[key] = r
	}
	a.mu.Unlock()
	if old != nil {
		old.mu.Lock() // it may be on its way
		defer old.mu.Unlock()
	}
	return old
}

// dropFinal forgets the last record of a session that another server has stored a newer one of.
func (a *accountState) dropFinal(key string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.unstored, key)
}

// retryUnconfirmed tells streams again what they have not confirmed.
func (a *accountState) retryUnconfirmed(ctx context.Context) {
	a.groupAcks.repeat(a)
	a.mu.Lock()
	keys := make([]string, 0, len(a.unstored))
	var acks []string
	for key, r := range a.unstored {
		keys, acks = append(keys, key), append(acks, r.acks...)
	}
	a.mu.Unlock()
	a.extendAckWait(acks)
	ctx, cancel := context.WithTimeout(ctx, retryInterval)
	defer cancel()
	for _, key := range keys {
		if a.flushFinal(ctx, key) != nil {
			return // the next time
		}
	}
}

// extendAckWait has the consumers of groups wait longer for these acknowledgements, or another member would get the messages.
func (a *accountState) extendAckWait(acks []string) {
	for _, to := range acks {
		a.client.Request(to, "", nil, []byte(ackInProgress))
	}
}

// groupAcks tell the consumers of groups that a session has a message with QoS 2, so that no other member gets it. They are repeated until the
// consumer confirms them.
type groupAcks struct {
	mu    sync.Mutex
	count uint64
	open  map[uint64]groupAck
}

type groupAck struct {
	to string
	at time.Time
}

func (g *groupAcks) send(a *accountState, to []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == nil && len(to) > 0 {
		g.open = make(map[uint64]groupAck)
	}
	for _, one := range to {
		g.count++
		g.open[g.count] = groupAck{one, time.Now()}
		g.publish(a, g.count)
	}
}

func (g *groupAcks) publish(a *accountState, n uint64) {
	a.client.Request(g.open[n].to, string(a.appendReply(nil, 0, kindGroupAck, n)), nil, []byte(ackDone))
}

func (g *groupAcks) confirm(n uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.open, n)
}

// repeat gives up where no consumer has answered for so long that messages are not recognised any more: somebody has removed it.
func (g *groupAcks) repeat(a *accountState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for n, ack := range g.open {
		switch age := time.Since(ack.at); {
		case age > duplicateWindow:
			delete(g.open, n)
		case age > retryInterval:
			g.publish(a, n)
		}
	}
}

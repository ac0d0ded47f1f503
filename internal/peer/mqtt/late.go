package mqtt

import (
	"context"
	"slices"
	"sync"
	"time"
)

// lastRecord is what a connection leaves as the record of its session. The hub keeps it until the stream has it, which may be without a leader.
type lastRecord struct {
	mu           sync.Mutex // held while it is being stored
	header, body []byte
	acks         []string // for the consumers of groups, once it is stored
}

// storeLast stores the last record of a connection. After an error, clean and the next connection of the session try again.
func (h *Hub) storeLast(key string, r *lastRecord) error {
	h.replaceLate(key, r)
	return h.storeLate(context.Background(), key)
}

// lateOf is the last record of a session that the stream has not taken yet, nil if there is none.
func (h *Hub) lateOf(key string) *lastRecord {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.late[key]
}

// storeLate stores that record.
func (h *Hub) storeLate(ctx context.Context, key string) error {
	r := h.lateOf(key)
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if h.lateOf(key) != r { // it has been stored or replaced
		return nil
	}
	if err := h.store(ctx, session+key, r.header, r.body); err != nil {
		return err
	}
	h.acks.send(h, r.acks)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.late[key] == r {
		delete(h.late, key)
	}
	return nil
}

// replaceLate has r follow the last record of a session, which it returns if the stream has not taken it. r is nil if the caller stores a newer one
// itself. The old one is not stored after replaceLate has returned.
func (h *Hub) replaceLate(key string, r *lastRecord) (old *lastRecord) {
	h.mu.Lock()
	old = h.late[key]
	delete(h.late, key)
	if r != nil {
		if old != nil {
			r.acks = slices.Concat(old.acks, r.acks)
		}
		h.late[key] = r
	}
	h.mu.Unlock()
	if old != nil {
		old.mu.Lock() // it may be on its way
		defer old.mu.Unlock()
	}
	return old
}

// dropLate forgets the last record of a session that another server has stored a newer one of.
func (h *Hub) dropLate(key string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.late, key)
}

// repeatLate tells streams again what they have not confirmed.
func (h *Hub) repeatLate(ctx context.Context) {
	h.acks.repeat(h)
	h.mu.Lock()
	keys := make([]string, 0, len(h.late))
	var acks []string
	for key, r := range h.late {
		keys, acks = append(keys, key), append(acks, r.acks...)
	}
	h.mu.Unlock()
	h.holdOn(acks)
	ctx, cancel := context.WithTimeout(ctx, cleanSoon)
	defer cancel()
	for _, key := range keys {
		if h.storeLate(ctx, key) != nil {
			return // the next time
		}
	}
}

// holdOn has the consumers of groups wait longer for these acknowledgements, or another member would get the messages.
func (h *Hub) holdOn(acks []string) {
	for _, to := range acks {
		h.client.Request(to, "", nil, []byte(stillWorks))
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

func (g *groupAcks) send(h *Hub, to []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == nil && len(to) > 0 {
		g.open = make(map[uint64]groupAck)
	}
	for _, one := range to {
		g.count++
		g.open[g.count] = groupAck{one, time.Now()}
		g.publish(h, g.count)
	}
}

func (g *groupAcks) publish(h *Hub, n uint64) {
	h.client.Request(g.open[n].to, string(h.reply(nil, 0, confirmed, n)), nil, []byte(ackFinished))
}

func (g *groupAcks) confirm(n uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.open, n)
}

// repeat gives up where no consumer has answered for so long that messages are not recognised any more: somebody has removed it.
func (g *groupAcks) repeat(h *Hub) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for n, a := range g.open {
		switch age := time.Since(a.at); {
		case age > duplicates:
			delete(g.open, n)
		case age > cleanSoon:
			g.publish(h, n)
		}
	}
}

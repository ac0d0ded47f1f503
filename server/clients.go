package server

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"dunlin/internal/peer/client"
	"dunlin/internal/proto/sysapi"
)

// clientTable holds the connected clients. Its lock is taken when a client connects or leaves, never for a message.
type clientTable struct {
	mu     sync.RWMutex
	byID   map[uint64]*client.Client
	closed bool
	coming int // connections that may become clients, see expect
	lastID atomic.Uint64
}

// systemIDs are not given to clients if there is a system account: nats-server has internal clients with them.
const systemIDs = 4

func (t *clientTable) init(system bool) {
	t.byID = make(map[uint64]*client.Client)
	if system {
		t.lastID.Store(systemIDs)
	}
}

func (t *clientTable) nextID() uint64 { return t.lastID.Add(1) }

func (t *clientTable) count() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byID)
}

// admit adds c unless there are max clients already.
func (t *clientTable) admit(c *client.Client, max int) (ok, closed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false, true
	}
	if len(t.byID)+t.coming >= max {
		return false, false
	}
	t.byID[c.ID()] = c
	return true, false
}

// expect counts a connection that is not a client yet, until arrived. It returns false if there are already more than
// max: the first surplus connection gets an error once it is a client.
func (t *clientTable) expect(max int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.byID)+t.coming > max {
		return false
	}
	t.coming++
	return true
}

func (t *clientTable) arrived() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.coming--
}

func (t *clientTable) remove(id uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byID, id)
}

func (t *clientTable) get(id uint64) *client.Client {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID[id]
}

// all copies the table, so that nothing is called under its lock.
func (t *clientTable) all() []*client.Client {
	t.mu.RLock()
	defer t.mu.RUnlock()
	list := make([]*client.Client, 0, len(t.byID))
	for _, c := range t.byID {
		list = append(list, c)
	}
	return list
}

// ids appends the ids of all clients to dst.
func (t *clientTable) ids(dst []uint64) []uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.AppendSeq(dst, maps.Keys(t.byID))
}

// each calls fn for every client under the table's lock. fn must be quick and must not call the table.
func (t *clientTable) each(fn func(*client.Client)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, c := range t.byID {
		fn(c)
	}
}

func (t *clientTable) closeAll() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	for _, c := range t.all() {
		c.Close(sysapi.ServerShutdown)
	}
}

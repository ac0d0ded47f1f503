package mqttstore

import "sync"

// Barrier makes a new subscription wait until the retained messages published before it are stored.
type Barrier struct {
	mu                       sync.Mutex
	sent, stored, sentAtTick uint64 // messages are numbered from 1
	waiters                  []storeWaiter
}

type storeWaiter struct {
	until uint64
	fn    func()
}

// Add returns the number of a message that is about to be sent to the stream.
func (b *Barrier) Add() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sent++
	return b.sent
}

// MarkStored records that all messages up to n are stored.
func (b *Barrier) MarkStored(n uint64) {
	b.mu.Lock()
	b.stored = max(b.stored, n)
	count := 0
	for count < len(b.waiters) && b.waiters[count].until <= b.stored {
		count++
	}
	ready := b.waiters[:count]
	b.waiters = b.waiters[count:]
	b.mu.Unlock()
	for _, w := range ready {
		w.fn()
	}
}

// Tick stops waiting for messages that were sent before the previous tick, since their response may have been lost.
func (b *Barrier) Tick() {
	b.mu.Lock()
	overdue := b.sentAtTick
	b.sentAtTick = b.sent
	b.mu.Unlock()
	b.MarkStored(overdue)
}

// AfterStored calls fn once all messages that have been sent so far are stored.
func (b *Barrier) AfterStored(fn func()) {
	b.mu.Lock()
	if b.stored < b.sent {
		b.waiters = append(b.waiters, storeWaiter{b.sent, fn})
		b.mu.Unlock()
		return
	}
	b.mu.Unlock()
	fn()
}

package task

import "sync"

// LongMutex is a mutex that may be held while waiting for a disk, a timer or another server. Unlike with sync.Mutex, the
// clock of a simulation goes on while a goroutine waits for it. Its zero value is unlocked.
type LongMutex struct {
	once sync.Once
	held chan struct{}
}

func (m *LongMutex) Lock() {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	m.held <- struct{}{}
}

func (m *LongMutex) Unlock() { <-m.held }

// Locked calls fn while it holds l. A panic in a function that takes a lock itself cannot be contained, wherever in that
// function it happens; with Locked, that is only true of fn.
func Locked(l sync.Locker, fn func()) {
	l.Lock()
	fn()
	l.Unlock()
}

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

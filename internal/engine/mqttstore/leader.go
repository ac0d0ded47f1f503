package mqttstore

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
)

// leaderWait is how long a message waits for a stream that has no leader. It covers a hand-over and most elections.
const leaderWait = 3 * time.Second

// Inlet is the subscription by which the leader of a stream receives messages. While a leader hands over, nobody has
// it, and a message would be lost without a response. One that waits instead is stored once, and in its order.
type Inlet struct {
	store  *Store
	prefix []byte
	// expected means that the leader was there, and no wait for it has timed out since. So a stream without a majority
	// costs its publishers only one wait.
	expected atomic.Bool
}

// InletOf returns the inlet for the subject of a message that is to be stored.
func (s *Store) InletOf(subj []byte) *Inlet {
	switch subj[len("$MQTT.")] {
	case 'm':
		return &s.inlets[0]
	case 'r':
		return &s.inlets[1]
	case 'q': // it has the leader of the sessions, whose subscriptions begin and end one by one
		return &s.inlets[2]
	}
	return &s.inlets[3]
}

func (s *Store) initInlets() {
	for i, prefix := range [...]string{LogPrefix, RetainedPrefix, QoS2Prefix, SessionPrefix} {
		s.inlets[i].store, s.inlets[i].prefix = s, []byte(strings.TrimSuffix(prefix, "."))
	}
}

// MustWait reports whether the leader is missing, and a new one is expected soon.
func (in *Inlet) MustWait() bool {
	if in.store.account.Servers == nil {
		return false
	}
	if !in.isOpen() {
		return in.expected.Load()
	}
	if !in.expected.Load() {
		in.expected.Store(true)
	}
	return false
}

// isOpen reports whether a leader subscribes. Behind a leaf connection, that may be the stream of the other side.
func (in *Inlet) isOpen() bool {
	own := in.store.ownsStreams.Load()
	return in.store.account.Subs.Below(in.prefix, func(sub *sublist.Sub) bool { return !own || !sub.Kind.Edge() })
}

// HasLogLeader reports whether a stream receives the QoS 1 and 2 messages of an account at present.
func HasLogLeader(acc *account.Account) bool {
	return acc.Subs.Below([]byte(LogPrefix[:len(LogPrefix)-1]), func(*sublist.Sub) bool { return true })
}

// HasLeader reports whether a message that is sent now can expect a response.
func (in *Inlet) HasLeader() bool { return in.store.account.Servers == nil || in.isOpen() }

// Wait returns when MustWait is false, or when ctx ends.
func (in *Inlet) Wait(ctx context.Context) {
	if !in.MustWait() {
		return
	}
	limited, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	var interest task.Signal
	defer in.store.account.Watch(string(in.prefix)+".x", interest.Notify).Stop()
	open := task.Await(limited, func(w *task.Waiter) bool {
		w.Watch(&interest)
		return in.isOpen()
	})
	if !open && ctx.Err() == nil {
		in.expected.Store(false)
	}
}

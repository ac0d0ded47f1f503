package account

import "dunlin/internal/proto/wire"

// Standby answers for the leaders of an account's streams while they change.
type Standby interface {
	// Hold takes a message for a stream that has no leader, but will soon have one. watched means that the message has
	// subscribers, which then get it later. Hold does not block, and keeps no reference to m.
	Hold(m *wire.Msg, watched bool) bool
	// Stamp returns a new header for a call that only the present leader may execute, and nil for any other message. It is
	// called on the first server of the cluster that has the message; own means that its sender is connected to that
	// server. The rules of Hold apply.
	Stamp(m *wire.Msg, own bool) (header []byte)
	// Missed receives a request of another cluster that no subscriber wants. The rules of Hold apply.
	Missed(m *wire.Msg)
	// Lost receives the requests that were sent to another server and not answered before the connection ended, or
	// before that server was replaced as a leader. led are the streams that it led until then. Lost does not block.
	Lost(requests []Request, led map[string]bool)
}

// Request is a message with a reply subject that was sent to another server.
type Request struct {
	Subject, Reply  string
	Header, Payload []byte
	Partial         bool // header or payload is missing
}

// Standby returns nil unless the account has streams in a cluster.
func (a *Account) Standby() Standby {
	if s := a.standby.Load(); s != nil {
		return *s
	}
	return nil
}

// SetStandby replaces what Standby returns.
func (a *Account) SetStandby(s Standby) { a.standby.Store(&s) }

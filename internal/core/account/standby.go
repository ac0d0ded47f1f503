package account

import "dunlin/internal/proto/wire"

// Standby answers for the leaders of an account's streams while they change.
type Standby interface {
	// Hold takes a message that no subscriber wants, if it is for a stream that will soon have a leader again. It does
	// not block, and keeps no reference to m.
	Hold(m *wire.Msg) bool
	// Lost receives the requests that were sent to another server and not answered before the connection ended. led are
	// the streams that the server led at that time. It does not block.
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

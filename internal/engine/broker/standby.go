package broker

import (
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/wire"
)

// mayWait is the quick check before hold.
func mayWait(m *wire.Msg) bool { return len(m.Subject) > 0 && m.Subject[0] == '$' }

// hold offers a message without subscribers to the account's standby, and reports whether that has taken it. The standby
// publishes it again with the server's rights, so it only gets messages that may reach control subjects.
func (p *Publisher) hold(m *wire.Msg, hit *sublist.Hit) bool {
	if !hit.Empty() || !p.MayControl || p.to != nil || p.trace != nil {
		return false
	}
	standby := p.account.Standby()
	if standby == nil {
		return false
	}
	p.Settle()
	p.one[0] = *m // passing m itself would move every caller's message to the heap
	return standby.Hold(&p.one[0])
}

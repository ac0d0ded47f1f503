package link

import (
	"fmt"
	"testing"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
)

// TestOriginsComeAndGo: another server may have any number of leaf nodes, and nothing remains of those that have left.
func TestOriginsComeAndGo(t *testing.T) {
	acc := account.New("A")
	acc.Leaves = account.NewLeaves(account.Edges{Accepts: true})
	c := &Conn{accounts: make(map[string]*Account), pongs: new(pongs), Setup: Setup{
		Kind:    forward.Route,
		Account: func(string) *account.Account { return acc },
		Sink:    func(*account.Account) sublist.PeerSink { return nil },
	}}
	in := c.Named([]byte("A"))
	const leaves = 3000
	announce := func(wants bool) {
		for i := range leaves {
			c.Wants(in, fmt.Append(nil, "L", i), fmt.Append(nil, "to.", i), nil, 1, wants)
		}
		c.Settle()
	}
	announce(true)
	if n := acc.Subs.Count(); n != leaves {
		t.Errorf("%d of %d leaf nodes get messages", n, leaves)
	}
	first := acc.Leaves.Join("L0")
	acc.Leaves.Part("L0")
	announce(false)
	if acc.Subs.Count() > 0 || len(in.origins) > 0 || acc.Leaves.Join("L0") == first {
		t.Errorf("%d subscriptions and %d origins remain, or the account's state for them", acc.Subs.Count(), len(in.origins))
	}
	announce(true)
	if c.Forget(); acc.Subs.Count() > 0 {
		t.Errorf("%d subscriptions outlive the connection", acc.Subs.Count())
	}
}

package sim

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit/short"
)

var (
	seeds = flag.Uint64("seeds", 0, "worlds of each kind, instead of the usual number")
	one   = flag.Uint64("seed", 0, "only this world of each kind")
)

// settle returns a world in which every node has a permanent client.
func settle(w *World) {
	for i, n := range w.nodes {
		c := w.join(n, true)
		c.subscribe([]string{"s.*", "s.1", ">"}[w.rnd.IntN(3)], "")
		c.subscribe("ask", "")
		if i == 0 {
			c.subscribe("s.*", "g")
		}
		if i == len(w.nodes)-1 {
			c.subscribe("s.2", "h")
		}
		for _, s := range c.subs {
			s.known = !w.Breaks
		}
	}
	w.Rest()
}

// inWorld calls fn with a world, and returns violated rules.
func inWorld(t *testing.T, seed uint64, o Options, s *Stats, fn func(w *World)) (wrong []string) {
	synctest.Test(t, func(*testing.T) {
		w := NewWorld(seed, o, s)
		defer w.Close()
		fn(w)
		wrong = w.wrong
	})
	return wrong
}

// live runs a world with messages.
func live(w *World) {
	settle(w)
	w.Run()
	if len(w.wrong) == 0 {
		w.CheckTables()
	}
	if len(w.wrong) > 0 {
		return
	}
	w.settled = true
	for _, c := range w.clients {
		for range 4 {
			c.publish(w.literal(), "")
		}
		c.publish("ask", "")
	}
	w.Rest()
	w.CheckMessages()
}

// many runs worlds of one kind until a rule is violated.
func many(t *testing.T, usual uint64, o Options, fn func(w *World)) {
	from, to := uint64(1), short.Count(usual)
	if *seeds > 0 {
		to = *seeds
	}
	if *one > 0 {
		from, to = *one, *one
	}
	t.Run(fmt.Sprintf("nodes=%d,breaks=%v", o.Nodes, o.Breaks), func(t *testing.T) {
		var all Stats
		for seed := from; seed <= to; seed++ {
			if wrong := inWorld(t, seed, o, &all, fn); len(wrong) > 0 {
				t.Fatalf("seed %d:\n  %s", seed, strings.Join(wrong, "\n  "))
			}
		}
		t.Logf("%+v", all)
		if all.idle(o) && *one == 0 {
			t.Errorf("too little has happened: %+v", all)
		}
	})
}

// TestInterest: once everything has settled, all nodes know the subscriptions of the others.
func TestInterest(t *testing.T) {
	run := func(w *World) {
		w.Run()
		w.CheckTables()
	}
	many(t, 300, Options{Nodes: 2, Steps: 150, Quiet: true}, run)
	many(t, 300, Options{Nodes: 3, Steps: 300, Quiet: true, Breaks: true}, run)
}

// TestWorlds: the rules for messages hold while everything changes. Once everything has settled, every message arrives.
func TestWorlds(t *testing.T) {
	for _, o := range []Options{
		{Nodes: 2, Steps: 400},
		{Nodes: 3, Steps: 600},
		{Nodes: 5, Steps: 600},
		{Nodes: 3, Steps: 600, Breaks: true},
		{Nodes: 5, Steps: 600, Breaks: true},
	} {
		many(t, 20, o, live)
	}
}

// TestRulesCanBreak: the tests notice if a world loses something, or if announcements are made in the wrong order.
func TestRulesCanBreak(t *testing.T) {
	inWorld(t, 1, Options{Nodes: 3, Steps: 50}, new(Stats), func(w *World) {
		settle(w)
		for _, e := range w.pipes[0].ends {
			e.route.Drop(e.node.account.Name)
		}
		if w.CheckTables(); len(w.wrong) == 0 {
			t.Error("nobody missed the interest of a whole connection")
		}
		w.wrong, w.settled = nil, true
		m := w.clients[0].publish("ask", "")
		w.Rest()
		if w.CheckMessages(); len(w.wrong) == 0 {
			t.Error("nobody missed a message")
		}
		w.wrong = nil
		for s := range m.plain {
			s.client.take(&wire.Msg{Subject: []byte(m.subject), Body: []byte(fmt.Sprint(m.seq))}, s)
		}
		if len(w.wrong) == 0 {
			t.Error("nobody noticed a message that came twice")
		}
	})
	if wrong := inWorld(t, 1, Options{Nodes: 3, Steps: 600, Overtaken: true}, new(Stats), live); len(wrong) == 0 {
		t.Error("nobody noticed that messages came before the interest that was told before them")
	} else {
		t.Log(wrong[0])
	}
}

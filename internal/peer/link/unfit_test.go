package link_test

import (
	"fmt"
	"strings"
	"testing"

	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// longLines lets clients send lines that no other server with the default setting could read.
func longLines(i int, o *server.Options) {
	if i == 0 {
		o.MaxControlLine = 1 << 20
	}
}

// overLinks runs a test with a client at each end of a link, which must not close.
func overLinks(t *testing.T, test func(t *testing.T, near, far *testkit.Client)) {
	for name, start := range map[string]func(*testing.T) (near, far *testkit.Server){
		"route": func(t *testing.T) (near, far *testkit.Server) {
			c := topo.StartCluster(t, 2, longLines)
			c.WaitForRoutes(t, topo.DefaultRoutes)
			return c[0], c[1]
		},
		"gateway": func(t *testing.T) (near, far *testkit.Server) {
			u := topo.StartSupercluster(t, 2, 1, func(c, _ int, o *server.Options) { longLines(c, o) })
			u.WaitForGateways(t)
			return u[0][0], u[1][0]
		},
		"leaf": func(t *testing.T) (near, far *testkit.Server) {
			hub := topo.StartHub(t, "hub", func(o *server.Options) { longLines(0, o) })
			return hub, topo.StartLeaf(t, "leaf", nil, hub)
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := start(t)
			test(t, testkit.Join(t, a.Address(), ""), testkit.Join(t, b.Address(), ""))
			sender, bystander := testkit.Join(t, a.Address(), ""), testkit.Join(t, b.Address(), "")
			bystander.Send("SUB bystander 1\r\n")
			sender.Reached(bystander, "bystander")
			if n := a.Log.Count("parser ERROR: maximum") + b.Log.Count("parser ERROR"); n > 0 {
				t.Errorf("a server could not read %d lines", n)
			}
		})
	}
}

func TestOverlongSubjectsOfClientsAreRefused(t *testing.T) {
	overLinks(t, func(t *testing.T, near, far *testkit.Client) {
		far.Send("SUB > 1\r\n")
		near.Reached(far, "ready")
		longest, long := strings.Repeat("s", subject.LenMax), strings.Repeat("s", 70_000)
		near.Send("PUB %s %s 1\r\nx\r\n", longest, longest)
		far.Want("MSG "+longest+" 1 "+longest+" 1", "x")
		near.Send("SUB %s 1\r\nSUB a %s 2\r\nPUB %s 0\r\n\r\n", long, long, long)
		if got := fmt.Sprint(near.Rest()); got != "[-ERR 'Invalid Subject' -ERR 'Invalid Subject' -ERR 'Invalid Publish Subject']" {
			t.Errorf("%.200s", got)
		}
	})
}

func TestQueueNamesBeyondOneLine(t *testing.T) {
	overLinks(t, func(t *testing.T, near, far *testkit.Client) {
		const groups = 40
		for i := range groups {
			far.Send("SUB work %d%s %d\r\n", i, strings.Repeat("q", 4000), i)
		}
		far.Send("SUB work plain\r\n")
		far.Sync() // subscriptions that arrive together are announced in any order
		far.Send("SUB end e\r\n")
		near.Reached(far, "end")
		near.Send("PUB work 0\r\n\r\nPUB end 0\r\n\r\n")
		got, lines := map[string]bool{}, 0
		for line := far.Line(); line != "MSG end e 0"; line = far.Line() {
			if line != "" {
				got[line] = true
				lines++
			}
		}
		want := groups + 1
		if strings.HasSuffix(t.Name(), "leaf") { // its protocol has no line for groups only
			want = routewire.LineMax/4002 + 1
		}
		if len(got) != want || lines != want {
			t.Errorf("%d subscriptions got %d messages, want %d", len(got), lines, want)
		}
	})
}

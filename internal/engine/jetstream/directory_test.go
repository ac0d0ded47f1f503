package jetstream_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

const (
	noStorage = `"err_code":10047`
	noMemory  = `"err_code":10028`
	noPeers   = `"err_code":10005`
)

// limitedCluster starts three servers whose account has limits.
func limitedCluster(t *testing.T, change func(*jsapi.AccountLimits)) *streamtest.Cluster {
	c, limits := streamtest.NewCluster(t), streamtest.Unlimited
	change(&limits)
	for _, s := range c.All() {
		if err := s.Engine.Enable(s.Account, &limits); err != nil {
			t.Fatal(err)
		}
	}
	c.Until("$JS.API.STREAM.NAMES", "", `"total":0`)
	time.Sleep(5 * time.Second) // all servers are registered
	return c
}

func sized(name string, maxBytes, replicas int) string {
	return fmt.Sprintf(`{"name":%q,"max_bytes":%d,"num_replicas":%d}`, name, maxBytes, replicas)
}

// TestAccountReservesInACluster: the sum of max_bytes times replicas has to fit, whichever call would raise it.
func TestAccountReservesInACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := limitedCluster(t, func(l *jsapi.AccountLimits) { l.MaxStorage, l.MaxMemory = 10_000, 500 })
		c.Create(sized("A", 2000, 3))
		c.Create(sized("B", 2000, 1))
		c.Expect("$JS.API.STREAM.CREATE.C", sized("C", 2001, 1), noStorage)
		c.Expect("$JS.API.STREAM.CREATE.C", sized("C", 700, 3), noStorage)
		c.Expect("$JS.API.STREAM.CREATE.C", sized("C", 1<<62, 3), noStorage) // the product overflows
		c.Expect("$JS.API.STREAM.CREATE.C", `{"name":"C","storage":"memory","max_bytes":501}`, noMemory)
		c.Expect("$JS.API.STREAM.UPDATE.A", sized("A", 2700, 3), noStorage)
		c.Expect("$JS.API.STREAM.UPDATE.B", sized("B", 2000, 3), noStorage)
		c.Expect("$JS.API.STREAM.RESTORE.C", `{"config":`+sized("C", 700, 3)+`,"state":{}}`, noStorage)
		c.Expect("$JS.API.STREAM.CREATE.A", sized("A", 2000, 3), `"did_create":true`) // it exists, and counts once

		c.API("STREAM.UPDATE.B", sized("B", 2000, 2), new(jsapi.StreamResponse)) // exactly at the limit
		c.API("STREAM.DELETE.A", "", new(jsapi.Done))
		c.Create(sized("C", 2000, 3))
	})
}

// TestTiersReserveOnce: the limit of a tier already allows for its replicas.
func TestTiersReserveOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tier := streamtest.Unlimited
		tier.MaxStorage = 1000
		c := limitedCluster(t, func(l *jsapi.AccountLimits) { l.Tiers = map[string]jsapi.AccountLimits{"R1": tier, "R3": tier} })
		c.Create(sized("THREE", 1000, 3))
		c.Create(sized("ONE", 1000, 1))
		c.Expect("$JS.API.STREAM.CREATE.MORE", sized("MORE", 1, 3), noStorage)
		c.Expect("$JS.API.STREAM.UPDATE.ONE", sized("ONE", 1000, 3), noStorage)
	})
}

// TestConcurrentUpdatesShareALimit: streams that different servers lead grow at the same moment, and only one fits.
func TestConcurrentUpdatesShareALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := limitedCluster(t, func(l *jsapi.AccountLimits) { l.MaxStorage = 10_000 })
		names := []string{"A", "B", "C"}
		for _, name := range names {
			c.Create(sized(name, 1000, 1))
		}
		c.Mu.Lock()
		c.Delay = 20 * time.Millisecond
		c.Mu.Unlock()
		var responses []<-chan string
		for _, s := range c.All() {
			for _, name := range names {
				if s.Engine.Has("A", name) {
					responses = append(responses, s.Ask("$JS.API.STREAM.UPDATE."+name, sized(name, 6000, 1)))
				}
			}
		}
		refused := 0
		for _, r := range responses {
			if text := <-r; strings.Contains(text, noStorage) {
				refused++
			} else if strings.Contains(text, `"error"`) {
				t.Error(text)
			}
		}
		if refused != 2 {
			t.Errorf("%d of %d updates were refused", refused, len(responses))
		}
		c.Until("$JS.API.INFO", "", `"reserved_storage":8000`)
	})
}

// TestStoredBytesCountOnEveryServer: an account cannot store its limit once on each server, and replicas count.
func TestStoredBytesCountOnEveryServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := limitedCluster(t, func(l *jsapi.AccountLimits) { l.MaxStorage = 10_500 })
		fill := func(name string) (n int) {
			for ; n < 20; n++ {
				if response, _ := c.Request(name, strings.Repeat("x", 960)); strings.Contains(response, `"err_code":10002`) {
					break
				}
			}
			time.Sleep(time.Second)
			return n
		}
		for _, name := range []string{"A", "B", "C"} {
			c.Create(sized(name, -1, 1))
		}
		if a, b, other := fill("A"), fill("B"), fill("C"); a != 10 || b != 0 || other != 0 {
			t.Errorf("the streams took %d, %d and %d messages", a, b, other)
		}
		c.API("STREAM.DELETE.A", "", new(jsapi.Done))
		c.Create(sized("THREE", -1, 3))
		time.Sleep(time.Second)
		if three, one := fill("THREE"), fill("B"); three != 3 || one != 1 {
			t.Errorf("after a deletion, three replicas took %d messages, and then one replica %d", three, one)
		}
	})
}

// createInAccounts sends a request for a stream of 6000 bytes from each of several accounts at once, and returns how
// many succeed.
func createInAccounts(t *testing.T, servers []*streamtest.Server, refusal string) (made int) {
	const accounts = 6
	responses := make(chan string, accounts)
	var clients []*local.Client
	for i := range accounts {
		for _, s := range servers {
			acc, limits := account.New(fmt.Sprint("N", i)), streamtest.Unlimited
			if err := s.Engine.Enable(acc, &limits); err != nil {
				t.Fatal(err)
			}
			if g := s.Engine.MetaGroup(); g == nil || g.IsLeader() {
				client := local.New(acc, s.Tasks, "", 1)
				defer client.Close()
				client.Subscribe("reply", "", func(m *local.Msg) { responses <- string(m.Payload) })
				clients = append(clients, client)
			}
		}
	}
	for _, client := range clients {
		client.Request("$JS.API.STREAM.CREATE.S", "reply", nil, []byte(sized("S", 6000, 1)))
	}
	for range accounts {
		if !strings.Contains(<-responses, refusal) { // the accounts are not connected, so the leader's info may be missing
			made++
		}
	}
	return made
}

// TestServersAreNotOverbooked: each server has room for one of the streams.
func TestServersAreNotOverbooked(t *testing.T) {
	small := func(o *jetstream.Options) { o.Limits.MaxStorage = 10_000 }
	synctest.Test(t, func(t *testing.T) {
		c := streamtest.NewCluster(t, func(c *streamtest.Cluster) { c.Options, c.Delay = small, 20*time.Millisecond })
		time.Sleep(10 * time.Second)
		all := c.All()
		if made := createInAccounts(t, []*streamtest.Server{all[1], all[2], all[3]}, noPeers); made != 3 {
			t.Errorf("%d streams were created", made)
		}
		for node, s := range all {
			if p := s.Engine.Self(); p.Streams != 1 || p.Free != 4000 {
				t.Errorf("server %d has %d streams, and %d bytes left", node, p.Streams, p.Free)
			}
		}
	})
	synctest.Test(t, func(t *testing.T) {
		s := streamtest.Start(t, disk.NewMem(), small)
		defer s.Stop()
		if made := createInAccounts(t, []*streamtest.Server{s}, noStorage); made != 1 {
			t.Errorf("a server on its own has created %d streams", made)
		}
	})
}

// TestStreamThatFitsExactly: a full stream that has reserved all of its account's storage makes room for new messages.
func TestStreamThatFitsExactly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := limitedCluster(t, func(l *jsapi.AccountLimits) { l.MaxStorage = 9000 })
		c.Create(sized("S", 3000, 3))
		for seq := 1; seq <= 6; seq++ {
			c.Expect("S", strings.Repeat("x", 900), fmt.Sprintf(`"seq":%d}`, seq))
		}
	})
}

// TestReservingWhileAServerIsDown: a majority is enough, and the servers that are up still limit the stream.
func TestReservingWhileAServerIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := streamtest.NewCluster(t, func(c *streamtest.Cluster) {
			c.Options = func(o *jetstream.Options) { o.Limits.MaxStorage = 10_000 }
		})
		time.Sleep(10 * time.Second)
		c.Kill(3)
		time.Sleep(10 * time.Second)
		c.Create(sized("S", 1000, 3))
		c.Expect("$JS.API.STREAM.UPDATE.S", sized("S", 10_000, 3), `"max_bytes":10000`)
		c.Expect("$JS.API.STREAM.UPDATE.S", sized("S", 10_001, 3), noStorage)
	})
}

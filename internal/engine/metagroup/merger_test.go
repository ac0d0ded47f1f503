package metagroup_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit/streamtest"
)

// startIslands starts groups of servers that cannot reach each other. Each has its own streams. If older is not 0, the
// others believe that this server has an earlier version.
func startIslands(t *testing.T, older consensus.Node, groups ...[]consensus.Node) *streamtest.Cluster {
	f := &streamtest.Cluster{T: t, Discover: true, Island: map[consensus.Node]int{}, Configured: 1, OldVersion: older}
	for i, group := range groups {
		for _, self := range group {
			f.Island[self] = i
		}
	}
	for _, group := range groups {
		f.Configured = len(group)
		for _, self := range group {
			f.Start(self, disk.NewMem())
		}
		time.Sleep(5 * time.Second)
	}
	return f
}

// TestTwoServersMeet: each server has its own streams; after they connect, both have all of them.
func TestTwoServersMeet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startIslands(t, 0, []consensus.Node{1}, []consensus.Node{2})
		for self, name := range map[consensus.Node]string{1: "A", 2: "B"} {
			g := f.Subset(self)
			g.Until("$JS.API.STREAM.CREATE."+name, `{"name":"`+name+`","subjects":["`+strings.ToLower(name)+`"]}`, `"did_create":true`)
			g.Until(strings.ToLower(name), "before", `"seq":1`)
		}
		f.JoinIslands()
		f.AwaitMerge()
		f.Until("$JS.API.STREAM.NAMES", "", `"streams":["A","B"]`)
		for _, subject := range []string{"a", "b"} {
			f.Until(subject, "after", `"seq":2`)
		}
		f.Until("$JS.API.STREAM.CREATE.C", `{"name":"C","subjects":["c"],"num_replicas":2}`, `"did_create":true`)
		for self, s := range f.All() { // both have led a group in the same term, but only one of them answers for it
			if g := s.Engine.MetaGroup(); !g.IsLeader() {
				answer := s.AskWithHeader(fmt.Appendf(nil, "NATS/1.0\r\nDunlin-Term: %d\r\n\r\n", g.Log().Term()), "$JS.API.STREAM.DELETE.C", "")
				if time.Sleep(time.Second); len(answer) > 0 {
					t.Errorf("server %d answers %s", self, <-answer)
				}
			}
		}
		for self := range f.All() { // this survives a restart
			f.Start(self, f.Kill(self))
		}
		f.Until("$JS.API.STREAM.NAMES", "", `"streams":["A","B","C"]`)
		f.Until("a", "later", `"seq":3`)
		f.Until("b", "later", `"seq":3`)
		f.KillAll()
	})
}

// TestTakenNames: two groups have streams with the same names and subjects. One of each pair is available, and the
// other one becomes available when that is deleted. The replicas of both are kept.
func TestTakenNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startIslands(t, 0, []consensus.Node{1, 2, 3}, []consensus.Node{4, 5, 6})
		for i, g := range []*streamtest.Cluster{f.Subset(1, 2, 3), f.Subset(4, 5, 6)} {
			g.Until("$JS.API.STREAM.CREATE.S", fmt.Sprintf(`{"name":"S","subjects":["s%d"],"num_replicas":3}`, i), `"did_create":true`)
			g.Until("$JS.API.STREAM.CREATE.ONE", fmt.Sprintf(`{"name":"ONE","subjects":["one%d"]}`, i), `"did_create":true`)
			g.Until(fmt.Sprint("$JS.API.STREAM.CREATE.T", i), fmt.Sprintf(`{"name":"T%d","subjects":["t.%d","t.x"],"num_replicas":3}`, i, i), `"did_create":true`)
			g.Until(fmt.Sprint("$JS.API.STREAM.CREATE.U", i), fmt.Sprintf(`{"name":"U%d","subjects":["u"],"num_replicas":3}`, i), `"did_create":true`)
			for _, subject := range []string{fmt.Sprint("s", i), fmt.Sprint("one", i), fmt.Sprint("t.", i)} {
				g.Until(subject, "before", `"seq":1`)
			}
		}
		f.JoinIslands()
		f.AwaitMerge()
		time.Sleep(5 * time.Second)
		served := []int{}
		for i := range 2 {
			for _, w := range f.All() {
				if w.Client.Wanted(fmt.Sprint("s", i)) { // it is the leader
					served = append(served, i)
				}
			}
		}
		if len(served) != 1 {
			t.Fatalf("of two streams S, these are served: %v", served)
		}
		first := served[0]
		aside := fmt.Sprint("T", 1-first)
		f.Until("$JS.API.STREAM.INFO."+aside, "", `"err_code":10194,"description":"stream is offline: stream \"T`)
		f.Until("$JS.API.STREAM.LIST", "", `"offline":{"`+aside+`":"stream is offline: stream `)
		for self := range f.All() { // a restart does not change that
			f.Start(self, f.Kill(self))
		}
		time.Sleep(5 * time.Second)
		f.Until("$JS.API.STREAM.INFO."+aside, "", `"err_code":10194`)
		f.Until("$JS.API.STREAM.CREATE."+aside, `{"name":"`+aside+`"}`, `"err_code":10194`)
		for _, name := range []string{"S", "ONE", fmt.Sprint("T", first), fmt.Sprint("U", 1-first)} {
			f.Until("$JS.API.STREAM.DELETE."+name, "", `"success":true`)
		}
		for _, subject := range []string{"s", "one", "t."} {
			f.Until(fmt.Sprint(subject, 1-first), "after", `"seq":2`)
		}
		f.Until("$JS.API.STREAM.NAMES", "", `"streams":["ONE","S","`+aside+fmt.Sprintf(`","U%d"]`, first))
		f.KillAll()
	})
}

// TestServerWasAway: a server is down while its group joins another one. It returns with its streams, except for one
// that was deleted in the meantime.
func TestServerWasAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startIslands(t, 0, []consensus.Node{1, 2, 3}, []consensus.Node{4, 5, 6})
		away := map[consensus.Node]*disk.Mem{}
		for _, group := range [][]consensus.Node{{1, 2, 3}, {4, 5, 6}} {
			g, last := f.Subset(group...), group[2]
			for _, name := range []string{"KEPT", "GONE"} {
				name = fmt.Sprint(name, last)
				g.Until("$JS.API.STREAM.CREATE."+name, `{"name":"`+name+`","subjects":["`+name+`"],"num_replicas":3}`, `"did_create":true`)
				g.Until(name, "before", `"seq":1`)
			}
			time.Sleep(time.Second)
			away[last] = f.Kill(last)
			f.Subset(group[:2]...).Until(fmt.Sprint("$JS.API.STREAM.DELETE.GONE", last), "", `"success":true`)
		}
		f.JoinIslands()
		f.AwaitMerge()
		time.Sleep(time.Minute)
		for self, fs := range away {
			f.Start(self, fs)
		}
		f.AwaitMerge()
		time.Sleep(10 * time.Second)
		f.Until("$JS.API.STREAM.NAMES", "", `"streams":["KEPT3","KEPT6"]`)
		for self, w := range f.All() {
			if n := w.Engine.Self().Streams; n != 1 {
				t.Errorf("server %d has %d streams", self, n)
			}
		}
		f.AwaitReplicas("KEPT3", 1, "S1", "S2", "S3")
		f.AwaitReplicas("KEPT6", 1, "S4", "S5", "S6")
		f.KillAll()
	})
}

// TestGroupsWaitForAnUpgrade: while one server has a version without support for this, the groups stay separate.
func TestGroupsWaitForAnUpgrade(t *testing.T) {
	for _, group := range [][]consensus.Node{{1, 2, 3}, {4, 5, 6}} {
		synctest.Test(t, func(t *testing.T) {
			older, f := group[0], (*streamtest.Cluster)(nil)
			for leads := true; leads; { // it knows its own version
				if f != nil {
					f.KillAll()
				}
				f = startIslands(t, older, []consensus.Node{1, 2, 3}, []consensus.Node{4, 5, 6})
				leads = f.Subset(group...).MetaLeader().Servers[older] != nil
			}
			f.JoinIslands()
			time.Sleep(time.Minute)
			if f.MetaGroup() != 0 {
				t.Errorf("the groups have become one, and server %d does not know how", older)
			}
			for i, g := range []*streamtest.Cluster{f.Subset(1, 2, 3), f.Subset(4, 5, 6)} { // both can be used
				g.Until(fmt.Sprint("$JS.API.STREAM.CREATE.S", i), fmt.Sprintf(`{"name":"S%d","subjects":["s%d"]}`, i, i), `"did_create":true`)
			}
			f.Mu.Lock()
			f.OldVersion = 0
			f.Mu.Unlock()
			f.AwaitMerge()
			f.Until("$JS.API.STREAM.NAMES", "", `"streams":["S0","S1"]`)
			f.KillAll()
		})
	}
}

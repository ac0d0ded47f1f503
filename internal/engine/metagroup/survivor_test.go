package metagroup_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// loseDisks stops a cluster whose stream S has one message on every server, and starts some of its servers with empty
// disks, which begin a new cluster. The servers shut down in the order of their numbers. It returns the old disks.
func loseDisks(t *testing.T, servers int, empty ...consensus.Node) (*streamtest.Cluster, map[consensus.Node]*disk.Mem) {
	f, disks := startServers(t, servers), map[consensus.Node]*disk.Mem{}
	f.Create(fmt.Sprintf(`{"name":"S","subjects":["s"],"num_replicas":%d}`, servers))
	publishSeq(f, 1)
	time.Sleep(time.Second)
	for self := range consensus.Node(servers) {
		disks[self+1] = shutDown(f, self+1)
	}
	for _, self := range empty {
		f.Start(self, disk.NewMem())
	}
	mustBeHealthy(f, empty[0])
	return f, disks
}

// shutDown stops a server in good order, and returns its disk.
func shutDown(f *streamtest.Cluster, self consensus.Node) *disk.Mem {
	s := f.All()[self]
	s.Stop()
	f.Disconnect(self)
	return s.FS.Restart(uint64(self))
}

// mustWait starts a survivor, and checks that it stays in its group and says what to do.
func mustWait(f *streamtest.Cluster, self consensus.Node, fs *disk.Mem) {
	f.T.Helper()
	var log testkit.Log
	f.Options = streamtest.LogTo(&log)
	f.Start(self, fs)
	e := f.All()[self].Engine
	group := e.MetaGroup()
	if time.Sleep(15 * time.Second); e.MetaGroup() != group {
		f.T.Fatal("it has continued without the others")
	}
	for _, text := range []string{e.ClusterHealth(false).Error, strings.Join(log.Lines(), "\n")} {
		if !strings.Contains(text, "Attach their volumes and restart them, or if the data is lost for good, run: nats server cluster rescue") {
			f.T.Errorf("there is no advice in: %s", text)
		}
	}
}

// TestSurvivorWasNotLast: the others have acknowledged a message without it, and their volumes are merely not mounted.
func TestSurvivorWasNotLast(t *testing.T) {
	for name, leave := range map[string]func(f *streamtest.Cluster) *disk.Mem{
		"stopped first": func(f *streamtest.Cluster) *disk.Mem { return shutDown(f, 3) },
		"cut off": func(f *streamtest.Cluster) *disk.Mem {
			f.Mu.Lock()
			f.Island = map[consensus.Node]int{3: 1}
			f.Mu.Unlock()
			f.All()[3].Engine.Down(1)
			f.All()[3].Engine.Down(2)
			time.Sleep(time.Second)
			defer f.JoinIslands()
			return shutDown(f, 3)
		},
		"last at an earlier time": func(f *streamtest.Cluster) *disk.Mem {
			one, two := shutDown(f, 1), shutDown(f, 2)
			f.Restart(3)
			f.Start(1, one)
			f.Start(2, two)
			return f.Kill(3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startServers(t, 3)
				f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
				publishSeq(f, 1)
				three := leave(f)
				publishSeq(f, 2)
				one, two := shutDown(f, 1), shutDown(f, 2)
				f.Start(11, disk.NewMem())
				f.Start(12, disk.NewMem())
				mustBeHealthy(f, 11)
				mustWait(f, 3, three)
				f.Kill(11)
				f.Kill(12)
				f.Start(1, one)
				f.Start(2, two)
				publishSeq(f, 3)
			})
		})
	}
}

// TestLeftoverBesideStreams: a cluster with streams gets the old one only by a command, and keeps serving its own.
func TestLeftoverBesideStreams(t *testing.T) {
	for name, config := range map[string]string{"S": `{"name":"S","subjects":["s"],"num_replicas":2}`, "NEW": `{"name":"NEW","subjects":["s"],"num_replicas":2}`} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, disks := loseDisks(t, 3, 11, 12)
				f.Create(config)
				publishSeq(f, 1)
				publishSeq(f, 2)
				mustWait(f, 3, disks[3])
				stays := f.All()[11].Engine.MetaGroup()
				served := stays.Lookup("A", name).ID
				expectSystem(f.Subset(3), "META.RESCUE", `{"quorum_needed":1}`, `"new_quorum":1`)
				f.AwaitMerge()
				publishSeq(f, 3)
				if f.MetaGroup() != stays.ID || len(stays.Streams()) != 2 {
					t.Fatal("the rescued group has not brought its stream to the other one")
				}
				for _, a := range stays.Streams() {
					if (a.Aside == "") != (a.ID == served) {
						t.Errorf("stream %v is set aside for %q, and %v was served", a.ID, a.Aside, served)
					}
				}
				time.Sleep(time.Second)
				if f.All()[3].Engine.Has("A", "S") {
					t.Error("the old stream is open")
				}
			})
		})
	}
}

// TestSurvivorContinues: it was the last one standing, so its stream returns. When all servers are healthy, any of them
// may be stopped.
func TestSurvivorContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, disks := loseDisks(t, 3, 11, 12)
		var log testkit.Log
		f.Options = streamtest.LogTo(&log)
		f.Start(3, disks[3])
		f.AwaitMerge()
		for _, self := range []consensus.Node{11, 12, 3} {
			mustBeHealthy(f, self)
		}
		if text := strings.Join(log.Lines(), "\n"); !strings.Contains(text, "Servers S1, S2 have returned without their data") {
			t.Errorf("the log lacks the loss:\n%s", text)
		}
		f.Kill(3)
		publishSeq(f, 2)
	})
}

// TestSurvivorsWaitForAll: a server that is merely down, or has its data, is not given up.
func TestSurvivorsWaitForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, disks := loseDisks(t, 5, 11, 12, 13)
		mustWait(f, 5, disks[5])
		mustWait(f, 4, disks[4])
	})
}

// TestLostDisksReturnOneByOne: they rejoin, and keep what they had of the stream.
func TestLostDisksReturnOneByOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, disks := loseDisks(t, 3, 11, 12)
		f.Start(3, disks[3])
		time.Sleep(20 * time.Second)
		restart := make(chan bool, 1)
		f.Options = func(o *jetstream.Options) { o.Restart = func() { restart <- true } }
		for _, old := range []consensus.Node{1, 2} {
			publishSeq(f, int(old)+1)
			if old == 2 { // it learns of its removal while its successor runs
				f.Start(old, disks[old])
				time.Sleep(5 * time.Second)
				disks[old] = f.Kill(old)
			}
			f.Kill(old + 10)
			f.Start(old, disks[old])
			<-restart
			self := f.Restart(old)
			mustBeHealthy(f, self)
			kept := false
			streamtest.EachFile(t, f.All()[self].FS, "js/messages", func(name string, text []byte) {
				kept = kept || strings.Contains(name, ".replaced") && strings.Contains(string(text), "message 1")
			})
			if !kept {
				t.Errorf("server %d has not kept its old replica", old)
			}
		}
		publishSeq(f, 4)
		f.AwaitReplicas("S", 4, "S1", "S2", "S3")
	})
}

// TestLostDisksReturnTogether: they are a majority of the old stream, but do not serve it, not even after a restart
// when nobody is there to tell them.
func TestLostDisksReturnTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, disks := loseDisks(t, 3, 11, 12)
		f.Start(3, disks[3])
		time.Sleep(20 * time.Second)
		publishSeq(f, 2)
		one, two := f.Kill(11), f.Kill(12)
		f.Start(1, disks[1])
		f.Start(2, disks[2])
		for range 300 {
			time.Sleep(100 * time.Millisecond)
			for _, old := range []consensus.Node{1, 2} {
				if p := f.All()[old].Engine.Partition("A", "S"); p != nil && p.IsLeader() {
					t.Fatalf("server %d leads the old stream", old)
				}
			}
		}
		for self, s := range f.All() {
			if s.Engine.ClusterHealth(false) == nil {
				t.Errorf("server %d is healthy", self)
			}
		}
		if why := f.All()[3].Engine.ClusterHealth(false).Error; !strings.Contains(why, "Restart them with the store_dir that has replaced it") {
			t.Errorf("there is no advice in: %s", why)
		}
		three := f.Kill(3)
		f.Restart(1) // if server 3 still led when they returned, they have taken new numbers
		f.Restart(2)
		time.Sleep(10 * time.Second)
		for self, s := range f.All() {
			if fault := s.Engine.ClusterHealth(false); s.Engine.Has("A", "S") || fault == nil || self <= 2 && !strings.Contains(fault.Error, "was removed") {
				t.Errorf("server %d has forgotten its removal: %v", self, fault)
			}
		}
		f.KillAll()
		f.Start(3, three)
		f.Start(11, one)
		f.Start(12, two)
		publishSeq(f, 3)
	})
}

package jetstream_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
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

// damagedCluster has a stream S with three replicas, and on server 3 two with one: ONE, and SHRUNK, which had three.
type damagedCluster struct {
	*streamtest.Cluster
	log      testkit.Log
	restarts chan bool
	stored   uint64 // messages in each stream
}

func newDamagedCluster(t *testing.T) *damagedCluster {
	f := &damagedCluster{Cluster: &streamtest.Cluster{T: t, Discover: true}, restarts: make(chan bool, 100)}
	t.Cleanup(f.KillAll)
	f.Options = func(o *jetstream.Options) {
		o.Members.Tags, o.Restart = []string{o.Server}, func() { f.restarts <- true }
		streamtest.LogTo(&f.log)(o)
	}
	for self := range consensus.Node(3) {
		f.Start(self+1, disk.NewMem())
	}
	time.Sleep(5 * time.Second)
	f.Create(`{"name":"S","subjects":["S"],"num_replicas":3}`)
	f.Create(`{"name":"ONE","subjects":["ONE"],"placement":{"tags":["S3"]}}`)
	f.Create(`{"name":"SHRUNK","subjects":["SHRUNK"],"num_replicas":3}`)
	f.Until("$JS.API.STREAM.UPDATE.SHRUNK", `{"name":"SHRUNK","subjects":["SHRUNK"],"placement":{"tags":["S3"]}}`, `"num_replicas":1`)
	f.AwaitReplicas("SHRUNK", 0, "S3")
	f.store()
	time.Sleep(2 * time.Minute) // idle streams write checkpoints
	s := f.All()[3]
	if err := errors.Join(s.Engine.MetaGroup().Save(), s.Engine.SaveVotes()); err != nil {
		t.Fatal(err)
	}
	f.store()
	time.Sleep(2 * time.Second)
	return f
}

// store adds a message to each stream.
func (f *damagedCluster) store() {
	f.T.Helper()
	f.stored++
	for _, name := range []string{"S", "ONE", "SHRUNK"} {
		id := fmt.Sprint(name, " message ", f.stored)
		if got, _ := f.RequestWithHeader([]byte("NATS/1.0\r\nNats-Msg-Id: "+id+"\r\n\r\n"), name, id); !strings.Contains(got, fmt.Sprint(`"seq":`, f.stored)) {
			f.T.Fatalf("%s: %s", id, got)
		}
	}
}

// awaitRepair waits until a server is healthy, and checks that S continues with it when another one stops.
func (f *damagedCluster) awaitRepair(self consensus.Node, all bool) {
	f.T.Helper()
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		fault := f.All()[self].Engine.ClusterHealth(false)
		if fault == nil {
			break
		}
		if time.Since(began) > 15*time.Second {
			f.T.Fatalf("%s\n%s", fault.Error, strings.Join(f.log.Lines(), "\n"))
		}
	}
	f.Kill(1)
	if all {
		f.store()
	} else {
		f.Expect("S", "message", fmt.Sprint(`"seq":`, f.stored+1))
	}
	f.Until("$JS.API.STREAM.CREATE.T", `{"name":"T"}`, `"name":"T"`)
}

func changeFile(t *testing.T, fs disk.FS, name string, change func([]byte) []byte) {
	t.Helper()
	text, err := disk.Read(fs, name)
	if err == nil {
		if text = change(text); text == nil {
			err = fs.Remove(name)
		} else {
			err = disk.Replace(fs, name, text)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

var fileDamage = map[string]func([]byte) []byte{
	"flipped":   func(text []byte) []byte { text[len(text)/2] ^= 4; return text },
	"magic":     func(text []byte) []byte { text[2] ^= 4; return text },
	"truncated": func(text []byte) []byte { return text[:len(text)/2] },
	"deleted":   func([]byte) []byte { return nil },
}

// TestDamagedSmallFiles: the server starts, gets its replica back, and keeps the streams that only it has.
func TestDamagedSmallFiles(t *testing.T) {
	for _, files := range []string{"identity", "roster", "votes", "catalog", "identity roster votes catalog"} {
		for how, damage := range fileDamage {
			t.Run(files+" "+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newDamagedCluster(t)
					fs := f.Kill(3)
					for _, name := range strings.Fields(files) {
						changeFile(t, fs, filepath.Join("js", name), damage)
					}
					self := consensus.Node(3)
					if strings.Contains(files, "identity") {
						self = 13
					}
					f.Start(self, fs)
					self = f.Restart(self) // it stays the same if the journal still has what a deleted file had
					f.awaitRepair(self, true)
					for _, name := range strings.Fields(files) {
						if _, err := disk.Read(f.All()[self].FS, filepath.Join("js", name+".damaged")); err != nil && how != "deleted" {
							t.Error(err)
						}
					}
				})
			})
		}
	}
}

// TestFileOfAnotherVersion: it is not taken for damage, or a downgrade would make all servers give up their numbers.
func TestFileOfAnotherVersion(t *testing.T) {
	for text, damaged := range map[string]bool{"dunlin votes 2\nrest": false, "dunlin votes 1\n": true, "dunlin votes 9\nrest": true, "dunlin vo": true, "dunlin votes 1xrest\n": true, "": true} {
		if got := errors.Is(disk.WrongMagic("votes", []byte(text), "dunlin votes 1\n"), disk.ErrDamaged); got != damaged {
			t.Errorf("%q is damage: %t", text, got)
		}
	}
}

// TestDamagedJournalOfAReplica: the server takes a new number once, although the damaged file stays.
func TestDamagedJournalOfAReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newDamagedCluster(t)
		fs := f.Kill(3)
		streamtest.EachFile(t, fs, "js/journal", func(name string, text []byte) {
			if at := bytes.Index(text, []byte("S message 2")); at >= 0 {
				changeFile(t, fs, name, func(text []byte) []byte { text[at] ^= 1; return text })
			}
		})
		f.Start(13, fs)
		time.Sleep(10 * time.Second)
		if self := f.Restart(13); self != 13 {
			t.Errorf("the server has the number %d", self)
		}
		f.awaitRepair(13, true)
	})
}

// TestDeletedJournal: the streams with one replica continue from their checkpoints.
func TestDeletedJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newDamagedCluster(t)
		fs := f.Kill(3)
		streamtest.EachFile(t, fs, "js/journal", func(name string, _ []byte) { changeFile(t, fs, name, fileDamage["deleted"]) })
		f.Start(13, fs)
		f.awaitRepair(13, false)
	})
}

// TestOldSnapshotOfAServer: the leader knows that the server had more, so it takes a new number.
func TestOldSnapshotOfAServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newDamagedCluster(t)
		fs := f.Kill(3)
		old := fs.Kill()
		f.Start(3, fs.Kill())
		time.Sleep(5 * time.Second)
		f.store()
		time.Sleep(time.Second)
		f.Kill(3)
		f.Start(3, old)
		<-f.restarts
		f.awaitRepair(f.Restart(3), false)
	})
}

// TestFailedJournalIsReopened: the server asks for that once its disk works again.
func TestFailedJournalIsReopened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newDamagedCluster(t)
		sick := f.All()[3]
		diskFaults["failing"](sick)
		f.Request("$JS.API.STREAM.LEADER.STEPDOWN.S", "")
		time.Sleep(time.Minute)
		if len(f.restarts) > 0 {
			t.Fatal("the streams are reopened while the disk fails")
		}
		sick.FS.Script(nil)
		<-f.restarts
		f.awaitRepair(f.Restart(3), true)
	})
}

// TestDamageOnTheOnlyVoter: no other server could admit it again, so it keeps its number.
func TestDamageOnTheOnlyVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &streamtest.Cluster{T: t, Discover: true, Configured: 1}
		t.Cleanup(f.KillAll)
		f.Start(1, disk.NewMem())
		time.Sleep(5 * time.Second)
		for _, name := range []string{"HURT", "WHOLE"} {
			f.Create(`{"name":"` + name + `"}`)
			f.Expect(name, "body of "+name, `"seq":1`)
		}
		time.Sleep(2 * time.Second)
		fs := f.Kill(1)
		streamtest.EachFile(t, fs, "js/journal", func(name string, text []byte) {
			if at := bytes.Index(text, []byte("body of HURT")); at >= 0 {
				changeFile(t, fs, name, func(text []byte) []byte { text[at] ^= 1; return text })
			}
		})
		f.Start(1, fs)
		f.Expect("WHOLE", "message", `"seq":2`)
		f.Until("$JS.API.STREAM.CREATE.T", `{"name":"T"}`, `"name":"T"`)
	})
}

// TestRenamedServerWithDamage: without server_name, a server has another name after each start.
func TestRenamedServerWithDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newDamagedCluster(t)
		fs, options := f.Kill(3), f.Options
		changeFile(t, fs, "js/votes", fileDamage["flipped"])
		f.Options = func(o *jetstream.Options) { options(o); o.Server = "renamed" }
		f.Start(13, fs)
		time.Sleep(10 * time.Second)
		f.awaitRepair(13, true)
	})
}

// TestUnmountedDiskIsAwaited: the server does not start again in the empty directory below the mount.
func TestUnmountedDiskIsAwaited(t *testing.T) {
	for _, unmounted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newDamagedCluster(t)
			fs := f.All()[3].FS
			if unmounted {
				fs.SetSpace(1 << 30)
			}
			fs.Script(func(op disk.Op, _ string) error {
				if op == disk.OpHeld {
					return errors.New("the directory is gone")
				}
				return nil
			})
			time.Sleep(time.Minute)
			if restarted := len(f.restarts) > 0; restarted == unmounted {
				t.Errorf("unmounted: %t, restarted: %t", unmounted, restarted)
			}
		})
	}
}

// TestDamagedVoteInTheJournal: the votes start again, and the next start does not miss the lost ones.
func TestDamagedVoteInTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newDamagedCluster(t)
		for range 10 { // more votes than the server will have again soon
			f.Request("$JS.API.STREAM.LEADER.STEPDOWN.S", "")
			time.Sleep(2 * time.Second)
		}
		a := f.All()[3].Engine.MetaGroup().Lookup("A", "S")
		vote := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, uint64(a.ID)), uint64(a.ReplicaOn(3).Number))
		fs := f.Kill(3)
		streamtest.EachFile(t, fs, "js/journal", func(name string, text []byte) {
			if at := bytes.LastIndex(text, vote); at >= 0 {
				changeFile(t, fs, name, func(text []byte) []byte { text[at] ^= 1; return text })
			}
		})
		f.Start(13, fs)
		f.Restart(13)
		if node := f.All()[13].Engine.Self().Node; node != 13 {
			t.Fatalf("the server has taken another number, %d", node)
		}
		f.awaitRepair(13, true)
	})
}

// TestLostJournalKnewOfMoreReplicas: the catalog still says that the stream is only here. Serving it would fork it.
func TestLostJournalKnewOfMoreReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newDamagedCluster(t)
		catalog, err := disk.Read(f.All()[3].FS, "js/catalog")
		if err != nil {
			t.Fatal(err)
		}
		f.Until("$JS.API.STREAM.UPDATE.ONE", `{"name":"ONE","subjects":["ONE"],"num_replicas":3}`, `"num_replicas":3`)
		time.Sleep(5 * time.Second)
		fs := f.Kill(3)
		changeFile(t, fs, "js/catalog", func([]byte) []byte { return catalog })
		streamtest.EachFile(t, fs, "js/journal", func(name string, _ []byte) { changeFile(t, fs, name, fileDamage["deleted"]) })
		f.Start(3, fs)
		self := f.Restart(3)
		for range 100 {
			if p := f.All()[self].Engine.Partition("A", "ONE"); p != nil && !p.Replicated() {
				t.Fatal("the stream is served without its other replicas")
			}
			time.Sleep(100 * time.Millisecond)
		}
		f.awaitRepair(self, false)
		f.Expect("ONE", "message", fmt.Sprint(`"seq":`, f.stored+1))
	})
}

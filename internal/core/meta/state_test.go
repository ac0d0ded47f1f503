package meta

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"time"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
)

// applier applies commands like the servers, after decoding them.
type applier struct {
	t *testing.T
	State
	at uint64
}

func newApplier(t *testing.T) *applier {
	r := &applier{t: t, State: NewState()}
	if err := r.apply(&Command{Version: Version}); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *applier) apply(cmd *Command) error {
	r.t.Helper()
	r.at++
	if cmd.After == 0 {
		cmd.After = r.at
	}
	text, err := json.Marshal(cmd)
	if err != nil {
		r.t.Fatal(err)
	}
	read := new(Command)
	if err := json.Unmarshal(text, read); err != nil {
		r.t.Fatal(err)
	}
	_, err = r.Apply(r.at, read)
	return err
}

func newAssignment(id raftid.Group, name, subject string, on ...raftid.Node) *Assignment {
	a := &Assignment{ID: id, Account: "A", Created: time.Unix(int64(id), 0), Config: &jsapi.StreamConfig{Name: name, Subjects: []string{subject}}}
	for _, server := range on {
		a.Replicas = append(a.Replicas, ReplicaRef{raftid.Node(id)*100 + server, server})
	}
	a.InitialVoters = a.Replicas
	return a
}

// TestLateCommands: the command that created a stream is repeated long after the stream was deleted.
func TestLateCommands(t *testing.T) {
	r := newApplier(t)
	create := &Command{Stream: newAssignment(1, "S", "s", 7), After: 1}
	deleted := *create.Stream
	deleted.Deleted, deleted.Revision = true, 1
	for _, cmd := range []*Command{create, {Stream: &deleted}, {Gone: &Gone{1, 7, nil}}} {
		if err := r.apply(cmd); err != nil {
			t.Fatal(err)
		}
	}
	for _, later := range []uint64{0, lateMax - 10, 5, 10, lateMax} {
		r.at += later
		if err := r.apply(create); err == nil || len(r.Streams) > 0 {
			t.Fatalf("the stream is back by command %d: %v", r.at, err)
		}
	}
	if err := r.apply(&Command{Gone: &Gone{2, 7, nil}}); err != nil || len(r.Tombstones) != 1 {
		t.Errorf("%d streams that ended are remembered: %v", len(r.Tombstones), err)
	}
}

// TestReplicaLeaves: a stream remembers a former replica until its server has deleted it, even if the stream is
// deleted.
func TestReplicaLeaves(t *testing.T) {
	r := newApplier(t)
	s := newAssignment(1, "S", "s", 7, 8, 9)
	moved := *s
	moved.Revision, moved.Replicas, moved.Leaving = 1, slices.Concat(s.Replicas[:2], []ReplicaRef{{111, 11}}), s.Replicas[2:]
	deleted := moved
	deleted.Deleted, deleted.Revision, deleted.Leaving = true, 3, nil
	for _, cmd := range []*Command{{Stream: s}, {Stream: &moved}, {Settled: &Settled{1, 1}}} {
		if err := r.apply(cmd); err != nil {
			t.Fatal(err)
		}
	}
	if a := r.Streams[1]; len(a.PendingRemovals(9)) != 1 || a.PendingRemovals(8) != nil {
		t.Errorf("%+v", a)
	}
	for _, cmd := range []*Command{{Stream: &deleted}, {Gone: &Gone{1, 7, nil}}, {Gone: &Gone{1, 8, nil}}, {Gone: &Gone{1, 11, nil}}} {
		if err := r.apply(cmd); err != nil || len(r.Streams[1].PendingRemovals(9)) != 1 {
			t.Fatalf("server 9 would not learn that its replica has left: %v", err)
		}
	}
	if err := r.apply(&Command{Gone: &Gone{1, 9, []raftid.Node{109}}}); err != nil || r.Streams[1] != nil {
		t.Errorf("%+v %v", r.Streams[1], err)
	}
}

// TestReplicaComesBack: a server that had to delete a replica gets a new one. If it reports the deletion late, the new
// one is not forgotten.
func TestReplicaComesBack(t *testing.T) {
	r := newApplier(t)
	s := newAssignment(1, "S", "s", 7, 8)
	away, back, deleted := *s, *s, *s
	away.Revision, away.Replicas = 1, s.Replicas[:1]
	back.Revision, back.Replicas = 2, slices.Concat(s.Replicas[:1], []ReplicaRef{{208, 8}})
	deleted.Revision, deleted.Replicas, deleted.Deleted = 3, back.Replicas, true
	gone := &Command{Gone: &Gone{1, 8, []raftid.Node{108}}}
	for _, cmd := range []*Command{{Stream: s}, {Stream: &away}, gone, {Stream: &back}, {Stream: &deleted}, gone} {
		if err := r.apply(cmd); err != nil {
			t.Fatal(err)
		}
	}
	if owed := r.Streams[1].PendingRemovals(8); !slices.Equal(owed, []raftid.Node{208}) {
		t.Errorf("server 8 still has to remove %v", owed)
	}
}

// TestImport adds the streams of another group twice, and once more after that group has joined this one.
func TestImport(t *testing.T) {
	r := newApplier(t)
	for _, a := range []*Assignment{newAssignment(1, "ONE", "one", 7), newAssignment(2, "TWO", "two.*", 7)} {
		if err := r.apply(&Command{Stream: a}); err != nil {
			t.Fatal(err)
		}
	}
	part := func(complete bool, streams ...*Assignment) *Command {
		return &Command{Import: &Import{Group: 5, Servers: []*Server{{Node: 8}}, Streams: streams, Complete: complete, Joined: []raftid.Group{4}}}
	}
	asides := func(want ...string) {
		t.Helper()
		for id, a := range r.Streams {
			if a.Aside != want[id-1] {
				t.Errorf("stream %d is aside: %q, want %q", id, a.Aside, want[id-1])
			}
		}
	}
	for range 2 {
		for _, cmd := range []*Command{part(false, newAssignment(3, "ONE", "three", 8), newAssignment(4, "FOUR", "two.x", 8)), part(true, newAssignment(5, "ONE", "three", 8))} {
			if err := r.apply(cmd); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := r.apply(part(true, newAssignment(6, "SIX", "six", 8))); err != nil || r.Streams[6] != nil || !r.Joined[5] || !r.Joined[4] || r.Servers[8] == nil {
		t.Errorf("%+v %v", r.State, err)
	}
	const name = "another stream has its name"
	asides("", "", name, `stream "TWO" takes messages of "two.x", too`, name)
	if err := r.apply(&Command{Stream: newAssignment(6, "FOUR", "six", 8)}); !errors.Is(err, jsapi.ErrStreamNameExist) {
		t.Errorf("a stream gets the name of one that is kept: %v", err)
	}
	for i := range 3 {
		next := *r.Streams[raftid.Group(i+1)]
		next.Deleted, next.Revision = true, next.Revision+1
		if err := r.apply(&Command{Stream: &next}); err != nil {
			t.Fatal(err)
		}
		switch i {
		case 0:
			asides("", "", "", `stream "TWO" takes messages of "two.x", too`, name)
		case 1:
			asides("", "", "", "", name)
		case 2:
			asides("", "", "", "", "")
		}
	}
	if err := r.apply(&Command{Join: 3}); err != nil {
		t.Fatal(err)
	}
	if err := r.apply(&Command{Stream: newAssignment(7, "SEVEN", "seven", 8)}); !errors.Is(err, jsapi.ErrClusterNotAvail) || r.Streams[7] != nil {
		t.Errorf("the list of streams changes while the group joins another one: %v", err)
	}
}

// TestStreamOfRemovedServer: a stream whose only server is lost can be deleted. Nobody waits for that server.
func TestStreamOfRemovedServer(t *testing.T) {
	r := newApplier(t)
	for _, cmd := range []*Command{{Stream: newAssignment(1, "S", "s", 7)}, {Remove: 7}} {
		if err := r.apply(cmd); err != nil {
			t.Fatal(err)
		}
	}
	next := *r.Streams[1]
	next.Deleted, next.Revision = true, next.Revision+1
	if err := r.apply(&Command{Stream: &next}); err != nil {
		t.Fatal(err)
	}
	if r.Streams[1] != nil {
		t.Errorf("%+v is still listed", r.Streams[1])
	}
}

// TestStoredFormerServers reads a State as it is stored with and without the names of removed servers.
func TestStoredFormerServers(t *testing.T) {
	for stored, want := range map[string]int{
		`{"servers":{},"streams":{},"removed":{"3":true},"level":1}`:                                                 0,
		`{"servers":{},"streams":{},"removed":{"3":true},"former":[{"node":3,"name":"S3","cluster":"C"}],"level":1}`: 1,
	} {
		st := NewState()
		if err := json.Unmarshal([]byte(stored), &st); err != nil {
			t.Fatal(err)
		}
		if !st.Removed[3] || len(st.Former) != want || want > 0 && st.Former[0].Name != "S3" {
			t.Errorf("%s: removed %v, former %v", stored, st.Removed, st.Former)
		}
	}
}

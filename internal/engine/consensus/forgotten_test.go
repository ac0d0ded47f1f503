package consensus

import (
	"errors"
	"log/slog"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// TestForgottenWhileStoring: a heartbeat commits more than the replica has, including what it is still writing.
func TestForgottenWhileStoring(t *testing.T) {
	saved := Saved{Self: 2, Members: Members{Voters: []Node{1, 2, 3}}}
	g, err := Open(saved, new(memory), new(Budget), func(Node) bool { return true }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	from := func(kind pb.MessageType) *pb.Message {
		return &pb.Message{Type: kind.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(4))}
	}
	entry := from(pb.MsgApp)
	entry.Entries = []*pb.Entry{{Index: new(uint64(1)), Term: new(uint64(4))}}
	if e, err := g.Receive(entry); err != nil || e.Stored == nil {
		t.Fatalf("nothing is being stored: %v", err)
	}
	for commit, want := range []error{nil, nil, ErrForgotten} {
		heartbeat := from(pb.MsgHeartbeat)
		heartbeat.Commit = new(uint64(commit))
		if _, err := g.Receive(heartbeat); !errors.Is(err, want) {
			t.Errorf("a heartbeat that commits entry %d: %v", commit, err)
		}
	}
}

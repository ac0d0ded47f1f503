package peerrpc

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/transfer"
)

// The first byte of a frame between servers is its kind.
const (
	frameRaft      = consensus.FrameKind
	FrameCommand   = 2 // for the meta group's leader
	FrameBootstrap = 3
	FrameInvite    = 4
	frameSnapshot  = 5 // a part of a snapshot, or a response to one
	FrameRepair    = 6 // a replica is damaged, and needs a snapshot
	// Calls: see Ask and Serve.
	frameRequest  = 10
	frameResponse = 11
	FrameAudit    = 12
)

// Network is this server's connection to the others that keep streams. Handlers are registered before the first frame
// arrives.
type Network struct {
	Options
	Groups *consensus.Groups // the Raft groups of this server
	// Changed is notified when a server comes or goes, the meta group or its leader changes, a command of it is applied,
	// or a partition is opened.
	Changed task.Signal

	frames    map[byte]func(body []byte) error
	snapshots map[byte]SnapshotHandler
	transfers *transfer.Transfers
	calls     rpcState
	drains    gatewayDrains
}

// Options describe this server, and how it reaches the others.
type Options struct {
	*Members
	Self    consensus.Node
	Name    string
	Journal *journal.Journal
	Votes   *consensus.Votes
	Tasks   *task.Group
	Log     *slog.Logger
	// NameOf returns the name that the metadata has for a server, or "".
	NameOf func(consensus.Node) string
	// Forgotten is called when another server proves that this one has lost what it had confirmed.
	Forgotten func(error)

	UnappliedMax int64 // see consensus.Options
}

// New prepares the exchange of frames, and starts the clock of the Raft groups.
func New(o Options) *Network {
	n := &Network{Options: o, frames: map[byte]func([]byte) error{}, snapshots: map[byte]SnapshotHandler{}}
	n.calls = rpcState{handlers: map[string]callHandler{}, open: map[uint64]chan response{}}
	n.Groups = consensus.New(consensus.Options{Self: o.Self, Journal: o.Journal, Votes: o.Votes, Tasks: o.Tasks, Log: o.Log, Send: o.Send, Forgotten: o.Forgotten, UnappliedMax: o.UnappliedMax})
	n.transfers = transfer.New(transfer.Options{
		Self: uint64(o.Self), Kind: frameSnapshot, Tasks: o.Tasks, Accept: n.acceptSnapshot,
		Send: func(to uint64, frame []byte) bool { return o.Send(consensus.Node(to), frame) },
	})
	n.Handle(frameRequest, n.receiveRequest)
	n.Handle(frameResponse, n.calls.receiveResponse)
	Serve(n, "drain_gateways", n.answerDrain)
	return n
}

// Handle registers the handler for a kind of frame. It returns an error if a frame is invalid, and must not wait.
func (n *Network) Handle(kind byte, handle func(body []byte) error) { n.frames[kind] = handle }

// Receive handles a frame from another server. It returns an error if the frame is invalid.
func (n *Network) Receive(frame []byte) error {
	switch {
	case len(frame) == 0:
		return errors.New("a frame of another server is empty")
	case frame[0] == frameRaft:
		return n.Groups.Receive(frame)
	case frame[0] == frameSnapshot:
		return n.transfers.Receive(frame)
	case n.frames[frame[0]] == nil:
		return fmt.Errorf("a frame of another server has the unknown kind %d", frame[0])
	}
	return n.frames[frame[0]](frame[1:])
}

// SendJSON sends v in a frame. The frame may get lost, so the caller has to repeat it.
func (n *Network) SendJSON(to consensus.Node, kind byte, v any) {
	if body, err := json.Marshal(v); err == nil {
		n.Send(to, append([]byte{kind}, body...))
	}
}

// Up reports that another server is up.
func (n *Network) Up(node consensus.Node) {
	n.Groups.Up(node)
	n.Changed.Notify()
}

// Down reports that another server is down.
func (n *Network) Down(node consensus.Node) {
	n.Groups.Down(node)
	n.Changed.Notify()
}

// Others returns the other servers that are up.
func (n *Network) Others() (list []consensus.Node) {
	for _, p := range n.Peers() {
		list = append(list, p.Node)
	}
	return list
}

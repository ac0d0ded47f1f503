package partition

import (
	"encoding/json"
	"errors"
	"fmt"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// audit is a message for comparing replicas at a log index: the leader asks, and each replica responds with its digest.
type audit struct {
	Stream journal.ID     `json:"stream"`
	From   consensus.Node `json:"from"` // the sending server
	Index  uint64         `json:"index"`
	Sum    uint64         `json:"sum"`
	Answer bool           `json:"answer,omitempty"`
	// Wrong tells a server that its replica differs from the majority.
	Wrong bool `json:"wrong,omitempty"`
}

// auditTally counts the answers to the leader's last request.
type auditTally struct {
	audit
	same    int
	differs []consensus.Node
}

// auditor compares the replicas of a partition, and has any that differs replaced.
type auditor struct {
	p        *Partition
	tally    auditTally // the answers to this server's last request, if it leads
	pending  *audit     // the leader's request; nil once it is answered
	answered uint64     // the index of the last answer; 0 after a snapshot was installed
}

// Audit makes the leaders on this server compare their replicas, if they have applied anything since the last call.
func (e *Env) Audit() {
	e.worklists.unaudited.Drain(func(p *Partition) bool {
		if p.IsLeader() && p.Log() != nil && p.checkpointer.idleDetail.Load() == nil && e.IsOpen(p) {
			p.enqueue(nil, op{run: p.auditor.start, refuse: func(*jsapi.Error) {}, passive: true})
		}
		return false
	})
}

// receiveAudit handles a request for a replica's digest, an answer or a verdict.
func (e *Env) receiveAudit(body []byte) error {
	a := new(audit)
	if err := json.Unmarshal(body, a); err != nil {
		return fmt.Errorf("a frame of another server: %w", err)
	}
	if p := e.Partition(a.Stream); p != nil && p.Log() != nil {
		p.Do(func() {
			switch {
			case p.ended != nil || p.replica.State() != replica.Active:
			case a.Wrong:
				p.auditor.requestRepair(a)
			case a.Answer:
				p.auditor.countAnswer(a)
			default:
				p.auditor.pending = a
				p.auditor.answer()
			}
		})
	}
	return nil
}

// start requests the digests of the other replicas. It runs in the loop.
func (au *auditor) start() {
	p := au.p
	d, e := p.replica.Digest(), p.env
	if d.Index == 0 || d.Index == au.tally.Index {
		return
	}
	au.tally = auditTally{audit: audit{Stream: p.ID, From: e.Net.Self, Index: d.Index, Sum: d.Sum}, same: 1}
	for _, c := range p.Assignment().Replicas {
		if c.Server != e.Net.Self {
			e.Net.SendJSON(c.Server, peerrpc.FrameAudit, &au.tally.audit)
		}
	}
}

// answer responds to the pending request, once its index has been applied.
func (au *auditor) answer() {
	p := au.p
	q := au.pending
	if q == nil || p.replica.Applied() < q.Index {
		return
	}
	au.pending = nil
	if d := p.replica.DigestAt(q.Index); d.Index != 0 {
		e := p.env
		au.answered = q.Index
		e.Net.SendJSON(q.From, peerrpc.FrameAudit, &audit{Stream: p.ID, From: e.Net.Self, Index: d.Index, Sum: d.Sum, Answer: true})
	}
}

// countAnswer counts a digest. If a majority agrees, the replicas that differ need a snapshot.
func (au *auditor) countAnswer(a *audit) {
	p := au.p
	t, all := &au.tally, len(p.Assignment().Replicas)
	if a.Index != t.Index || p.leader == nil {
		return
	}
	if a.Sum == t.Sum {
		t.same++
	} else {
		t.differs = append(t.differs, a.From)
	}
	switch {
	case len(t.differs) == 0:
	case 2*t.same > all:
		for _, server := range t.differs {
			p.env.Log.Error(fmt.Sprintf("Stream %q of account %q: the replica on %s differs from the others after command %d; it gets a copy", p.Name, p.Tenant.Account.Name, p.env.Net.ServerName(server), t.Index))
			p.env.Net.SendJSON(server, peerrpc.FrameAudit, &audit{Stream: p.ID, Index: t.Index, Wrong: true})
		}
		t.differs = nil
	case 2*len(t.differs) > all:
		p.env.Log.Error(fmt.Sprintf("Stream %q of account %q: the replica here differs from the others after command %d; another server leads now", p.Name, p.Tenant.Account.Name, t.Index))
		p.leader.handOver(p.Log().HandOver)
		t.differs = nil
	}
}

var errDiffers = errors.New("this replica differs from the others")

// requestRepair has the replica replaced by a snapshot, unless that has happened since it answered.
func (au *auditor) requestRepair(a *audit) {
	if au.p.leader == nil && au.answered == a.Index {
		au.p.replica.Fence(errDiffers)
	}
}

package broker

import (
	"bytes"
	"slices"
	"strings"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// mayWait is the quick check before hold.
func mayWait(m *wire.Msg) bool { return len(m.Subject) > 0 && m.Subject[0] == '$' }

// hold offers a message that may reach no leader to the account's standby, and reports whether that has taken it. The
// standby publishes it again with the server's rights, so it only gets messages that may reach control subjects. A call
// that it does not take may get its stamp.
func (p *Publisher) hold(m *wire.Msg, hit *sublist.Hit) bool {
	standby := p.account.Standby()
	if standby == nil || !p.MayControl || p.to != nil || p.trace != nil || !bytes.HasPrefix(m.Subject, streamsPrefix) {
		return false
	}
	stamp(p, m, standby)
	watched := !hit.Empty()
	if watched && !p.onlyWatched(hit) {
		return false
	}
	p.Settle()
	p.one[0] = *m // passing m itself would move every caller's message to the heap
	return standby.Hold(&p.one[0], watched)
}

var streamsPrefix = []byte("$JS.")

// stamp lets the standby change the header of a message of which no other server of the cluster has a copy yet.
func stamp(p *Publisher, m *wire.Msg, standby account.Standby) {
	if !jsapi.MayManage(m.Subject) {
		return
	}
	_, server := p.Origin.(sublist.PeerSink)
	if server && p.Kind != forward.Leaf {
		return
	}
	p.Settle()
	p.one[0] = *m
	if header := standby.Stamp(&p.one[0], !server); header != nil {
		m.Compose(nil, m.Subject, m.Reply, header, m.Body[m.Header:])
		m.Copied = true
	}
}

// onlyWatched reports whether the subscribers of hit may all be bystanders, such as one on ">". Only the first server
// decides that: another one may have received its copy for a bystander, while the leader has its own.
func (p *Publisher) onlyWatched(hit *sublist.Hit) bool {
	for i := range hit.Groups {
		if hit.Groups[i].Name == jsapi.DirectGroup {
			return false
		}
	}
	if !p.Kind.Local() && p.Kind != forward.Leaf || len(hit.Across) > 0 {
		return false
	}
	return !slices.ContainsFunc(hit.Plain, isLeader) && !slices.ContainsFunc(hit.Peers, isLeader) && !slices.ContainsFunc(hit.Beyond, isLeader)
}

// isLeader recognises the usual subscriptions of leaders, which spares most messages the standby's exact check.
func isLeader(s *sublist.Sub) bool {
	for _, prefix := range [...]string{"$JS.ACK.", "$JS.API.CONSUMER.MSG.NEXT.", "$JS.API.DIRECT.GET."} {
		if stream, ok := strings.CutPrefix(s.Subject(), prefix); ok {
			return stream != ">" && !strings.HasPrefix(stream, "*")
		}
	}
	return false
}

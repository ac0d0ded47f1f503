package leafnode

import (
	"bytes"
	"encoding/json"
	"maps"
	"net"
	"strings"

	"dunlin/internal/core/forward"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// This server cannot know who has published a message on the other side, and that side's account names mean nothing
// here. For services, the requester is therefore the connection itself.

var _ broker.Requestor = (*outlet)(nil)

// RequestInfo implements broker.Requestor.
func (o *outlet) RequestInfo(dst []byte, much broker.Detail, service string) []byte {
	c := o.conn
	info := sysapi.ClientInfo{Account: c.account.Name, Service: service, RTT: c.RTT()}
	if much >= broker.AndServer {
		info.Server, info.Cluster = c.peer.Load().name, c.nodes.server.Cluster()
	}
	if much == broker.Full {
		start := c.Start.UTC()
		info.Start, info.ID, info.Kind = &start, c.ID, c.Kind.String()
		info.Name, info.Version = c.peer.Load().name, c.peer.Load().version
		if c.user != nil {
			info.User = c.user.User
			c.user.DescribeClaims(&info)
		}
		info.Host, _, _ = net.SplitHostPort(c.Address()) // empty if there is no address
	}
	text, err := json.Marshal(&info)
	if err != nil { // cannot happen: all fields are plain
		return dst
	}
	return append(dst, text...)
}

// bindRequester makes sure that the header of m, if it describes a requester, names the connection's account. Only the
// system account may speak for others.
func (e *entrance) bindRequester(m *wire.Msg) {
	c, header := e.conn, m.Body[:m.Header]
	claim, found := claimedRequester(header)
	if !found || c.account.IsSystem {
		return
	}
	var info []byte
	if c.Kind == forward.Hub && c.remote != nil { // this server has chosen its hub, and accepts the details that it shares
		info = withAccount(claim, c.account.Name)
	}
	if info == nil {
		info = (&outlet{c}).RequestInfo(nil, broker.Brief, "")
	}
	header = wire.OpenHeader(nil, header, broker.IsRequesterField)
	header = append(append(append(header, broker.RequestInfo+": "...), info...), "\r\n\r\n"...)
	m.Compose(nil, m.Subject, m.Reply, header, m.Body[m.Header:])
	m.Copied = true
}

// claimedRequester returns the value of the first field of header that describes a requester.
func claimedRequester(header []byte) (claim []byte, found bool) {
	if !hasQU(header, 'q') && !hasQU(header, 'Q') {
		return nil, false // much faster than a look at each line
	}
	for line := range bytes.Lines(header) {
		if broker.IsRequesterField(line) {
			_, claim, _ = bytes.Cut(line, []byte(":"))
			return claim, true
		}
	}
	return nil, false
}

// hasQU reports whether text has q followed by a U of either case, as in "Request".
func hasQU(text []byte, q byte) bool {
	for {
		at := bytes.IndexByte(text, q)
		if at < 0 || at == len(text)-1 {
			return false
		}
		if text = text[at+1:]; text[0]|0x20 == 'u' {
			return true
		}
	}
}

// withAccount returns the description of a requester with account as the only account in it, or nil if claim is not a
// JSON object.
func withAccount(claim []byte, account string) []byte {
	var fields map[string]json.RawMessage
	if json.Unmarshal(claim, &fields) != nil || fields == nil {
		return nil
	}
	maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool { // JSON decoders may ignore case, too
		return strings.EqualFold(name, "acc") || strings.EqualFold(name, "svc")
	})
	var err error
	if fields["acc"], err = json.Marshal(account); err != nil {
		return nil
	}
	info, err := json.Marshal(fields)
	if err != nil {
		return nil
	}
	return info
}

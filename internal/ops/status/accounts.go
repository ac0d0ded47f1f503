package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/mapping"
	"dunlin/internal/core/perm"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/system"
	"dunlin/internal/ops/tenancy"
	"dunlin/internal/proto/sysapi"
)

func (s *Source) SystemAccount() string {
	for _, a := range s.srv.Accounts() {
		if a.IsSystem {
			return a.Name
		}
	}
	return ""
}

func (s *Source) Accounts() (names []string) {
	for _, a := range s.srv.Accounts() {
		names = append(names, a.Name)
	}
	return names
}

func (s *Source) Account(name string) (info sysapi.AccountInfo, ok bool) {
	a := s.srv.Account(name)
	if a == nil || name == "" {
		return info, false
	}
	info = sysapi.AccountInfo{
		Name: a.Name, IsSystem: a.IsSystem, Complete: true, UpdateTime: s.srv.Start, NameTag: a.Name,
		ClientCount: int(a.Connections()), SubCount: uint32(a.Subs.Count()),
	}
	if s.srv.Leaves != nil {
		info.LeafCount = s.srv.Leaves.In(a)
	}
	if e := s.srv.Streams(); e != nil {
		info.JetStream = e.Serves(name)
	}
	st := s.Sublist(name)
	info.Sublist = &st
	opts := s.srv.Options()
	if name == account.Global {
		info.Mappings = describeMappings(opts.Mappings)
	}
	for _, o := range opts.Accounts {
		if o.Name == name {
			info.Exports, info.Mappings = exportsOf(o), describeMappings(o.Mappings)
		}
	}
	s.addClaims(&info)
	if im := a.Imports(); im != nil {
		info.Imports = importsOf(im)
	}
	return info, true
}

// addClaims adds the contents of an account's JWT.
func (s *Source) addClaims(info *sysapi.AccountInfo) {
	if s.srv.Operator == nil {
		return
	}
	a, c := s.srv.Operator.Account(info.Name), s.srv.Operator.Directory.Current(info.Name)
	if a == nil || c == nil {
		return
	}
	info.Exports, info.Complete, info.Expired = exportsOf(a.Account), len(a.Refused) == 0, c.Expired(time.Now())
	info.Mappings = describeMappings(a.Mappings)
	info.JWT, info.IssuerKey, info.NameTag, info.Tags, info.UpdateTime = c.Text, c.Issuer, c.Name, c.Tags, time.Unix(c.IssuedAt, 0).UTC()
	for key, at := range c.Revocations {
		if info.RevokedUser == nil {
			info.RevokedUser = make(map[string]time.Time)
		}
		info.RevokedUser[key] = time.Unix(at, 0).UTC()
	}
}

// responseTypes are the names for how a service answers.
var responseTypes = map[tenancy.Response]string{
	tenancy.ResponseSingle: "Singleton", tenancy.ResponseStream: "Stream", tenancy.ResponseChunked: "Chunked",
}

func exportsOf(a *config.Account) (list []sysapi.ExportInfo) {
	for _, x := range a.Exports {
		e := sysapi.ExportInfo{Subject: x.Subject, Type: "stream", Approved: x.Accounts}
		if x.Service {
			e.Type, e.ResponseType = "service", responseTypes[x.Response]
		}
		if l := x.Latency; l != nil {
			e.Latency = &sysapi.ExportLatency{Sampling: l.Sampling, Results: l.Subject}
			if l.Sampling == 0 {
				e.Latency.Sampling = "headers"
			}
		}
		list = append(list, e)
	}
	return list
}

// importsOf lists imports, including those of the system account.
func importsOf(im *account.Imports) (list []sysapi.ImportInfo) {
	for _, i := range im.Streams {
		list = append(list, sysapi.ImportInfo{Subject: i.There(), Account: i.From.Name, LocalSubject: i.Here(), Type: "stream"})
	}
	for _, i := range im.Services {
		list = append(list, sysapi.ImportInfo{
			Subject: i.There(), Account: i.From.Name, To: i.Here(), LocalSubject: i.Here(), Type: "service",
			Share: i.Share, Tracking: i.Export.Latency != nil,
		})
	}
	return list
}

func describeMappings(list []mapping.Rule) map[string][]sysapi.MapTo {
	if len(list) == 0 {
		return nil
	}
	out := make(map[string][]sysapi.MapTo, len(list))
	for _, r := range list {
		for _, d := range r.Destinations {
			out[r.Source] = append(out[r.Source], sysapi.MapTo{Subject: d.Subject, Weight: d.Weight, Cluster: d.Cluster})
		}
	}
	return out
}

func (s *Source) AccountStats(names ...string) []sysapi.AccountStat {
	var list []*account.Account
	if len(names) == 0 {
		list = s.srv.Accounts()
	}
	for _, name := range names {
		if a := s.srv.Account(name); a != nil && name != "" {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, func(a, b *account.Account) int { return strings.Compare(a.Name, b.Name) })
	list = slices.Compact(list)
	out := make([]sysapi.AccountStat, len(list))
	at := make(map[*account.Account]*sysapi.AccountStat, len(list))
	for i, a := range list {
		st := &out[i]
		at[a] = st
		st.Account, st.Name, st.Conns, st.TotalConns = a.Name, a.Name, int(a.Connections()), int(a.Connections())
		st.NumSubs, st.SlowConsumers = uint32(a.Subs.Count()), a.Slow()
		st.Received.Msgs, st.Received.Bytes, st.Sent.Msgs, st.Sent.Bytes = a.Folded()
		if t := system.ThrottledOf(a); t != (sysapi.Throttled{}) {
			st.Throttled = &t
		}
	}
	for _, c := range s.srv.Clients() {
		st := at[c.Account()]
		if st == nil {
			continue
		}
		in, out := c.InAccount()
		add(&st.Received.MsgBytes, sysapi.MsgBytes(in))
		add(&st.Sent.MsgBytes, sysapi.MsgBytes(out))
	}
	s.countLeaves(at)
	return out
}

// User returns what a client may know about its own user.
func (s *Source) User(id uint64) (info sysapi.UserInfo) {
	c := s.srv.Client(id)
	if c == nil || c.Identity() == nil {
		return info
	}
	who := c.Identity()
	info.Permissions = userPermissions(who.RawPermissions)
	if who.Signed != nil {
		info.UserName = who.Signed.User.Name
	}
	if !who.Until.IsZero() {
		info.Expires = time.Until(who.Until).Truncate(time.Second)
	}
	return info
}

// userPermissions returns p in the format for clients, or nil if p allows everything.
func userPermissions(p *perm.Permissions) *sysapi.UserPermissions {
	if p == nil {
		return nil
	}
	out := &sysapi.UserPermissions{
		Publish:   (*sysapi.SubjectPermission)(cmp.Or(p.Publish, &perm.Subjects{})),
		Subscribe: (*sysapi.SubjectPermission)(cmp.Or(p.Subscribe, &perm.Subjects{})),
	}
	if p.Responses != nil {
		out.Responses = &sysapi.ResponsePermission{MaxMsgs: p.Responses.MaxMsgs, Expires: p.Responses.Expires}
	}
	return out
}

func add(sum *sysapi.MsgBytes, n sysapi.MsgBytes) {
	sum.Msgs, sum.Bytes = sum.Msgs+n.Msgs, sum.Bytes+n.Bytes
}

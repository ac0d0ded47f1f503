package config

import (
	"fmt"
	"strconv"
	"strings"

	"dunlin/internal/ops/tenancy"
	"dunlin/internal/proto/conflang"
	"dunlin/internal/proto/subject"
)

// exportEntry and importEntry are one each while the file is read.
type exportEntry struct {
	*Export
	serviceOnly     string // a key that only a service may have
	seen, seenOther bool
}

type importEntry struct {
	*Import
	at     conflang.Pos
	seen   bool
	traces bool // it has allow_trace
}

func openExport(_ *reader, _ any, _ conflang.Pos, _ string) any {
	return &exportEntry{Export: new(Export)}
}

func closeExport(r *reader, ctx, child any, at conflang.Pos) {
	e := child.(*exportEntry)
	if e.seen && !e.Service && e.serviceOnly != "" {
		if e.serviceOnly == "response_threshold" {
			r.note(at, "response_threshold has no effect in the export of stream %q", e.Subject)
		} else {
			r.fail(at, "the export of stream %q has %s, which only a service can have", e.Subject, e.serviceOnly)
		}
	}
	if a, ok := ctx.(*accountEntry); ok && e.seen && !e.seenOther {
		a.Exports = append(a.Exports, e.Export)
		r.sharedAt[e.Export] = at
	}
}

func setExport(service bool) func(*reader, any, *conflang.Entry) {
	return setIn(func(r *reader, x *exportEntry, v *conflang.Value) {
		if x.seen && x.Service != service {
			r.fail(v.Pos, "an export has both stream and service; expected one of them")
			x.seenOther = true
			return
		}
		x.seen, x.Service, x.Subject = true, service, v.Str
	})
}

func serviceOnly(name string, f func(r *reader, x *exportEntry, v *conflang.Value)) func(*reader, any, *conflang.Entry) {
	return setIn(func(r *reader, x *exportEntry, v *conflang.Value) {
		if x.serviceOnly == "" || x.serviceOnly == "response_threshold" { // of several, one that is refused
			x.serviceOnly = name
		}
		if f != nil {
			f(r, x, v)
		}
	})
}

var exportKeys = schema{title: "exports", keys: []*key{
	{name: "stream", takes: tStr, doc: "Subject of a stream.", set: setExport(false)},
	{name: "service", takes: tStr, doc: "Subject of a service.", set: setExport(true)},
	{name: "accounts", takes: tStrs, doc: "Accounts that may import it; without this key, every account may.", bind: in(func(x *exportEntry) any { return &x.Accounts })},
	{name: "response_type", alias: []string{"response"}, takes: tStr, words: []string{"single", "singleton", "stream", "chunk", "chunked"}, def: "singleton", doc: "How a service answers.", set: serviceOnly("response_type", setResponse)},
	{name: "response_threshold", alias: []string{"threshold", "response_max_time", "response_time"}, takes: tDur, def: "2m", doc: "Time limit for a service to answer.", set: serviceOnly("response_threshold", func(_ *reader, x *exportEntry, v *conflang.Value) { x.Threshold = duration(v) })},
	{name: "latency", takes: tStr | tMap, doc: "Subject for latency measurements of a service, or a map.", set: serviceOnly("latency", setLatency), inner: &schema{title: "latency", keys: []*key{
		{name: "subject", takes: tStr, doc: "Subject of the measurements."},
		{name: "sampling", takes: tInt | tStr, def: "100", doc: "Percentage of requests, or headers.", check: func(v *conflang.Value) string {
			if v.Kind == conflang.String && strings.EqualFold(v.Str, "headers") {
				return ""
			}
			return percentage(1)(v)
		}},
	}}},
	{name: "account_token_position", takes: tInt, doc: "Position of the token in the subject that must name the importing account.", bind: in(func(x *exportEntry) any { return &x.TokenPosition })},
	{name: "allow_trace", takes: tBool, def: "false", doc: "Message traces of a service continue in this account.", set: serviceOnly("allow_trace", func(_ *reader, x *exportEntry, v *conflang.Value) { x.AllowTrace = v.Bool })},
}}

func setResponse(_ *reader, x *exportEntry, v *conflang.Value) {
	switch strings.ToLower(v.Str) {
	case "stream":
		x.Response = tenancy.ResponseStream
	case "chunk", "chunked":
		x.Response = tenancy.ResponseChunked
	default:
		x.Response = tenancy.ResponseSingle
	}
}

func setLatency(r *reader, x *exportEntry, v *conflang.Value) {
	l := &Latency{Subject: v.Str, Sampling: 100}
	if v.Kind == conflang.Object {
		e := v.Map.GetFold("subject")
		if e == nil {
			r.fail(v.Pos, "latency has no subject; expected one")
			return
		}
		l.Subject = e.Value.Str
		if e := v.Map.GetFold("sampling"); e != nil {
			l.Sampling = sampling(e.Value)
		}
	}
	x.Latency = l
	r.sharedAt[l] = v.Pos
}

// sampling is a percentage that has been checked, 0 for "headers".
func sampling(v *conflang.Value) int {
	if v.Kind == conflang.Int {
		return int(v.Int)
	}
	n, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(v.Str), "%")))
	if err != nil {
		return 0
	}
	return n
}

func openImport(_ *reader, _ any, at conflang.Pos, _ string) any {
	return &importEntry{Import: new(Import), at: at}
}

func closeImport(r *reader, ctx, child any, _ conflang.Pos) {
	if a, ok := ctx.(*accountEntry); ok && child.(*importEntry).seen {
		i := child.(*importEntry)
		if i.Service && i.traces {
			r.fail(i.at, "the import of service %q has allow_trace, which only a stream can have; the export of a service has its own", i.Subject)
		}
		if i.Service && i.Prefix != "" {
			r.note(i.at, "prefix has no effect in the import of service %q; use to", i.Subject)
		}
		if !i.Service && i.Share {
			r.note(i.at, "share has no effect in the import of stream %q", i.Subject)
		}
		a.Imports = append(a.Imports, i.Import)
		r.sharedAt[i.Import] = i.at
	}
}

func importSource(service bool) *key {
	name := "stream"
	if service {
		name = "service"
	}
	return &key{name: name, takes: tMap, doc: "The " + name + ": account and subject.",
		open: func(r *reader, ctx any, at conflang.Pos, _ string) any {
			i, ok := ctx.(*importEntry)
			if !ok {
				return nil
			}
			if i.seen {
				r.fail(at, "an import has both stream and service; expected one of them")
			}
			i.seen, i.Service = true, service
			return i
		},
		close: func(r *reader, _, child any, at conflang.Pos) {
			if i := child.(*importEntry); i.Account == "" || i.Subject == "" {
				r.fail(at, "an import does not say where from; expected account and subject")
				i.seen = false
			}
		},
		inner: &schema{title: "an import", keys: []*key{
			{name: "account", takes: tStr, doc: "Account that exports.", bind: in(func(i *importEntry) any { return &i.Account })},
			{name: "subject", takes: tStr, doc: "Subject there.", bind: in(func(i *importEntry) any { return &i.Subject })},
		}}}
}

var importKeys = schema{title: "imports", keys: []*key{
	importSource(false),
	importSource(true),
	{name: "to", takes: tStr, def: "subject there", doc: "Subject here; $1 is the first wildcard of the subject there.", bind: in(func(i *importEntry) any { return &i.To })},
	{name: "prefix", takes: tStr, doc: "Tokens in front of the local subject.", bind: in(func(i *importEntry) any { return &i.Prefix })},
	{name: "share", takes: tBool, def: "false", doc: "Send the service details about the requester.", bind: in(func(i *importEntry) any { return &i.Share })},
	{name: "allow_trace", takes: tBool, def: "false", doc: "Message traces of a stream continue in this account.", set: setIn(func(_ *reader, i *importEntry, v *conflang.Value) { i.AllowTrace, i.traces = v.Bool, true })},
}}

func setTraceDest(_ *reader, ctx any, e *conflang.Entry) {
	a, v := ctx.(*accountEntry), e.Value
	if a.TraceDest, a.TraceSampling = v.Str, 0; v.Kind != conflang.Object {
		return
	}
	if dest := v.Map.GetFold("dest"); dest != nil {
		a.TraceDest = dest.Value.Str
	}
	if of := v.Map.GetFold("sampling"); of != nil {
		a.TraceSampling = sampling(of.Value)
	}
}

// checkTraceDest looks at the short form; the long one has keys of its own.
func checkTraceDest(v *conflang.Value) string {
	dest := v.Str
	if v.Kind == conflang.Object {
		e := v.Map.GetFold("dest")
		if v.Map.Len() == 0 {
			return ""
		}
		if e == nil {
			return "no dest; expected a subject for the traces"
		}
		dest = e.Value.Str
	}
	if !subject.ValidLiteral(dest) {
		return fmt.Sprintf("%q cannot be published to; expected one without wildcards", dest)
	}
	return ""
}

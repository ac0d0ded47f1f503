package broker_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// shared is an import from the test's point of view. there and here have the same number of tokens, with the wildcards
// in the same order.
type shared struct {
	importer, exporter int
	service            bool
	there, here        string
}

// heard is a sink that records what it gets.
type heard struct {
	id  int
	got *[]string
}

func (h *heard) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int {
	for i := range run {
		*h.got = append(*h.got, fmt.Sprint(h.id, " ", string(run[i].Subject)))
	}
	return len(run)
}

type sub struct {
	id, account int
	subject     string
	entry       *sublist.Sub
}

// tenants contains accounts, their imports and subscribers, and a simple model of which subscriber gets what.
type tenants struct {
	accounts []*account.Account
	imports  []shared
	subs     []sub
	got      []string
}

// renamed inserts the tokens matched by the wildcards of from into to.
func renamed(subj, from, to string) string {
	var matched []string
	tokens := strings.Split(subj, ".")
	for i, t := range strings.Split(from, ".") {
		if t == "*" {
			matched = append(matched, tokens[i])
		}
	}
	out := strings.Split(to, ".")
	for i, t := range out {
		if t == "*" {
			out[i], matched = matched[0], matched[1:]
		}
	}
	return strings.Join(out, ".")
}

// expected returns who gets a message that is published in account at. If another account has sent it as a request, it
// is not for accounts that import streams.
func (w *tenants) expected(at int, subj string, asked bool) (list []string) {
	for _, s := range w.subs {
		if s.account == at && subject.Matches(subj, s.subject) {
			list = append(list, fmt.Sprint(s.id, " ", subj))
		}
		for _, im := range w.imports {
			if asked || im.service || im.exporter != at || s.account != im.importer || !subject.Matches(subj, im.there) {
				continue
			}
			if here := renamed(subj, im.there, im.here); subject.Matches(here, s.subject) {
				list = append(list, fmt.Sprint(s.id, " ", here))
			}
		}
	}
	for _, im := range w.imports {
		if im.service && im.importer == at && subject.Matches(subj, im.here) {
			list = append(list, w.expected(im.exporter, renamed(subj, im.here, im.there), true)...)
		}
	}
	return list
}

var (
	words    = []string{"a", "b"}
	patterns = []string{"a.b", "a.*", "*.b", "*.*", "b.a", ">", "a.>", "c.a", "c.*", "*.a"}
)

// reload chooses new imports: services only from accounts with a higher number, so that there is no cycle, and one
// import for each pair of accounts and kind.
func (w *tenants) reload(t *rapid.T) {
	w.imports = nil
	for i, acc := range w.accounts {
		next := new(account.Imports)
		for j, from := range w.accounts {
			if i == j || !rapid.Bool().Draw(t, "imports") {
				continue
			}
			im := shared{importer: i, exporter: j, service: j > i && rapid.Bool().Draw(t, "service")}
			im.there = rapid.SampledFrom([]string{"a.b", "a.*", "*.b", "*.*"}).Draw(t, "there")
			im.here = rapid.SampledFrom([]string{im.there, "c" + im.there[1:]}).Draw(t, "here")
			if im.there[0] == '*' {
				im.here = im.there // all wildcards are used
			}
			w.imports = append(w.imports, im)
			here, n := strings.Split(im.here, "."), 0
			for k, token := range here {
				if token == "*" {
					n++
					here[k] = fmt.Sprint("$", n)
				}
			}
			to := strings.Join(here, ".")
			if im.service {
				s, err := account.NewService(from, im.there, to, &account.ServiceExport{Threshold: 1})
				if err != nil {
					t.Fatal(err)
				}
				next.Services = append(next.Services, s)
				continue
			}
			s, err := account.NewStream(from, im.there, to)
			if err != nil {
				t.Fatal(err)
			}
			next.Streams = append(next.Streams, s)
		}
		acc.SetImports(next)
	}
}

// TestSharingAgainstModel: while subscribers and imports change, each message reaches the subscribers found by a simple
// search through all rules, with the right subject.
func TestSharingAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &tenants{}
		var publishers []*broker.Publisher
		for i := range 3 {
			w.accounts = append(w.accounts, account.New(string(rune('A'+i))))
			publishers = append(publishers, broker.New(w.accounts[i], uint64(i)+1))
		}
		ids := 0
		t.Repeat(map[string]func(*rapid.T){
			"subscribe": func(t *rapid.T) {
				ids++
				s := sub{id: ids, account: rapid.IntRange(0, 2).Draw(t, "account"), subject: rapid.SampledFrom(patterns).Draw(t, "subject")}
				s.entry = sublist.NewSub(&heard{ids, &w.got}, []byte(s.subject), nil, fmt.Append(nil, ids))
				w.accounts[s.account].Subscribe(s.entry)
				w.subs = append(w.subs, s)
			},
			"unsubscribe": func(t *rapid.T) {
				if len(w.subs) == 0 {
					t.Skip("nobody is there")
				}
				at := rapid.IntRange(0, len(w.subs)-1).Draw(t, "which")
				w.accounts[w.subs[at].account].Unsubscribe(w.subs[at].entry)
				w.subs = slices.Delete(w.subs, at, at+1)
			},
			"reload": w.reload,
			"publish": func(t *rapid.T) {
				at := rapid.IntRange(0, 2).Draw(t, "account")
				subj := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "first") + "." + rapid.SampledFrom(words).Draw(t, "second")
				var m wire.Msg
				m.Compose(nil, []byte(subj), nil, nil, []byte("x"))
				p := publishers[at]
				w.got = nil
				p.Publish(&m, p.Lookup(m.Subject), rapid.Bool().Draw(t, "later"))
				p.FlushAll()
				want := w.expected(at, subj, false)
				slices.Sort(want)
				slices.Sort(w.got)
				if !slices.Equal(w.got, want) {
					t.Fatalf("%s in account %d reached %q, want %q; imports %+v", subj, at, w.got, want, w.imports)
				}
			},
		})
	})
}

func service(t *testing.T, from *account.Account) *account.Imports {
	t.Helper()
	im, err := account.NewService(from, "s", "", &account.ServiceExport{Threshold: 1})
	if err != nil {
		t.Fatal(err)
	}
	return &account.Imports{Services: []*account.ServiceImport{im}}
}

// TestReloadDoublesNoRequest: while imports are replaced by identical ones, a service gets each request once.
func TestReloadDoublesNoRequest(t *testing.T) {
	from, to := account.New("A"), account.New("B")
	k := &sink{quiet: true}
	k.subscribe(from, "s", "", "1")
	to.SetImports(service(t, from))
	var done atomic.Bool
	var reloads sync.WaitGroup
	reloads.Go(func() {
		defer done.Store(true)
		for range 20000 {
			next, err := account.NewService(from, "s", "", &account.ServiceExport{Threshold: 1})
			if err != nil {
				t.Error(err)
				return
			}
			to.SetImports(&account.Imports{Services: []*account.ServiceImport{next}})
		}
	})
	p := broker.New(to, 1)
	for i := 0; !done.Load(); i++ {
		var m wire.Msg
		m.Compose(nil, []byte("s"), nil, nil, nil)
		if p.Publish(&m, p.Lookup(m.Subject), false); k.n != i+1 {
			t.Errorf("%d requests came of %d", k.n, i+1)
			break
		}
	}
	reloads.Wait()
}

// TestLargeRequestIsNotKept: connections that were once busy do not keep the buffer of their largest message.
func TestLargeRequestIsNotKept(t *testing.T) {
	from, to := account.New("A"), account.New("B")
	k := &sink{quiet: true}
	k.subscribe(from, "s", "", "1")
	to.SetImports(service(t, from))
	var publishers []*broker.Publisher
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before, payload := heap(), make([]byte, 1<<20)
	for i := range uint64(50) {
		p := broker.New(to, i+1)
		var m wire.Msg
		m.Compose(nil, []byte("s"), nil, nil, payload)
		p.Publish(&m, p.Lookup(m.Subject), false)
		p.FlushAll()
		publishers = append(publishers, p)
	}
	if after := heap(); k.n != 50 || after > before+10<<20 {
		t.Errorf("50 idle publishers of %d messages hold %d MB", k.n, (after-before)>>20)
	}
	runtime.KeepAlive(publishers)
}

// responder responds to the requests of a service.
type responder struct{ p *broker.Publisher }

func (r *responder) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int {
	for i := range run {
		var m wire.Msg
		m.Compose(nil, run[i].Reply, nil, nil, []byte("yes"))
		r.p.Publish(&m, r.p.Lookup(m.Subject), false)
	}
	return len(run)
}

// BenchmarkService sends a request to another account and gets a response, without connections.
func BenchmarkService(b *testing.B) {
	from, to := account.New("A"), account.New("B")
	from.Subscribe(sublist.NewSub(&responder{broker.New(from, 1)}, []byte("s"), nil, []byte("1")))
	im, err := account.NewService(from, "s", "", &account.ServiceExport{Threshold: 1})
	if err != nil {
		b.Fatal(err)
	}
	to.SetImports(&account.Imports{Services: []*account.ServiceImport{im}})
	k := &sink{quiet: true}
	k.subscribe(to, "inbox", "", "2")
	p := broker.New(to, 2)
	var m wire.Msg
	var tail []byte
	count := 0
	for b.Loop() {
		tail = m.Compose(tail, []byte("s"), []byte("inbox"), nil, []byte("may I?"))
		p.Publish(&m, p.Lookup(m.Subject), false)
		count++
	}
	if k.n != count {
		b.Errorf("%d answers to %d requests", k.n, count)
	}
}

// inboxOfPuller is a connection whose queue may be full. It records the reply subject of the last message that it takes.
type inboxOfPuller struct {
	full  bool
	reply []byte
}

func (k *inboxOfPuller) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) int {
	if k.full {
		b.Refusal = sublist.QueueFull
		return 0
	}
	k.reply = slices.Clone(run[0].Reply)
	return len(run)
}

// TestRefusedAnswerIsNotCounted: a consumer repeats a message that a full queue has refused, so a pull through an import
// must still be open then. It ends with the message that is taken.
func TestRefusedAnswerIsNotCounted(t *testing.T) {
	from, to := account.New("A"), account.New("B")
	stream, client := &inboxOfPuller{}, &inboxOfPuller{full: true}
	from.Subscribe(sublist.NewSub(stream, []byte("s"), nil, nil))
	to.Subscribe(sublist.NewSub(client, []byte("_INBOX.x"), nil, nil))
	to.SetImports(service(t, from))
	var m wire.Msg
	m.Compose(nil, []byte("s"), []byte("_INBOX.x"), nil, nil)
	p := broker.New(to, 1)
	p.Publish(&m, p.Lookup(m.Subject), false)

	p = broker.New(from, 1)
	for i, want := range []int{0, 0, 1, 0} {
		client.full = i < 2
		m.Compose(nil, []byte("job"), nil, nil, []byte("x"))
		p.Refusal = sublist.NotRefused
		if n := p.PublishTo(stream.reply, &m, p.Lookup(stream.reply)); n != want || (p.Refusal == sublist.QueueFull) != client.full {
			t.Errorf("attempt %d: %d took the message, want %d; the refusal is %d", i, n, want, p.Refusal)
		}
	}
}

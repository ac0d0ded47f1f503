package differ

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go"
)

// Upgrade runs cases on an old server, each in its own account, and kills it. The new server starts in the same folder
// and must have the same state. It reads most of that from the log, and must carry out each command in the same way. It
// then runs the cases again, and is also killed and restarted, with a log that both versions have written.
type Upgrade struct {
	Old, New target.Binary
	Between  *target.Binary // starts after Old, and should neither use nor change anything
	Known    []*Deviation
}

const (
	playedAtOnce = 32
	// keptMax is how many messages of a stream are read: all of them, so that every schedule is found and ended.
	keptMax = 1000
	// lapse is longer than anything that [generateStored] leaves unfinished.
	lapse = 3 * time.Second
)

// Play returns the differences of each case. compared is the number of equal streams, consumers and messages.
func (u *Upgrade) Play(ctx context.Context, cases []Case) (found [][]Difference, compared int, err error) {
	dir, err := os.MkdirTemp("", "upgrade")
	if err != nil {
		return nil, 0, fmt.Errorf("folder for a server: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // the folder is temporary
	port, err := target.FreePort()
	if err != nil {
		return nil, 0, err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "listen: 127.0.0.1:%d\nserver_name: S\njetstream { store_dir: %q, max_memory_store: 1GB, max_file_store: 4GB }\naccounts {\n", port, filepath.Join(dir, "streams"))
	for i := range cases {
		fmt.Fprintf(&b, "  W%d { jetstream: enabled, users: [{user: w%d, password: w}] }\n", i, i)
	}
	b.WriteString("}\n")
	config := target.Config{Dir: dir, Text: b.String(), Port: port}

	server, err := u.Old.Start(ctx, config)
	if err != nil {
		return nil, 0, err
	}
	defer func() { server.Kill() }()
	found = make([][]Difference, len(cases))
	for _, what := range []string{"upgrade", "restart"} {
		err := each(server, len(cases), func(i int, conn *nats.Conn) error { return playOne(conn, cases[i]) })
		if err != nil {
			return nil, 0, err
		}
		time.Sleep(lapse)
		before, err := keptByAll(server, len(cases))
		if err != nil {
			return nil, 0, err
		}
		server.Kill()
		if u.Between != nil {
			between, err := u.Between.Start(ctx, config)
			if err != nil {
				return nil, 0, err
			}
			between.Stop()
		}
		next, err := u.New.Start(ctx, config)
		if err != nil {
			return nil, 0, err
		}
		server = next
		after, err := keptByAll(server, len(cases))
		if err != nil {
			return nil, 0, err
		}
		for i := range cases {
			compared += len(before[i])
			found[i] = append(found[i], slices.DeleteFunc(compare(what, before[i], after[i]), func(d Difference) bool {
				return known(u.Known, d) != nil || explained(u.Known, cases[i], []Difference{d})
			})...)
		}
	}
	return found, compared, nil
}

func keptByAll(server *target.Server, n int) ([]object, error) {
	all := make([]object, n)
	err := each(server, n, func(i int, conn *nats.Conn) error {
		all[i] = kept(conn)
		return nil
	})
	if line := target.Crashed(server.Log()); line != "" {
		return nil, fmt.Errorf("the server crashed: %s", server.Log())
	}
	return all, err
}

// Smaller removes steps from a case while it still shows a difference. It tries many variations at once.
func (u *Upgrade) Smaller(ctx context.Context, f Finding) (Finding, error) {
	for size := (len(f.Case) + 1) / 2; size > 0; {
		var less []Case
		for from := 0; from < len(f.Case); from += size {
			less = append(less, slices.Delete(slices.Clone(f.Case), from, min(from+size, len(f.Case))))
		}
		found, _, err := u.Play(ctx, less)
		if err != nil {
			return f, err
		}
		if i := slices.IndexFunc(found, func(d []Difference) bool { return len(d) > 0 }); i >= 0 {
			f.Case, f.Differences = less[i], found[i]
			size = min(size, max(1, len(f.Case)/2))
		} else {
			size /= 2
		}
	}
	return f, nil
}

// each calls do for n accounts, with a connection to each.
func each(server *target.Server, n int, do func(i int, conn *nats.Conn) error) error {
	errs := make([]error, n)
	places := make(chan struct{}, playedAtOnce)
	var all sync.WaitGroup
	for i := range errs {
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			conn, err := nats.Connect(fmt.Sprintf("nats://w%d:w@127.0.0.1:%d", i, server.Port), nats.Timeout(10*time.Second))
			if err == nil {
				err = do(i, conn)
				conn.Close()
			}
			errs[i] = err
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// playOne runs a case and ends its schedules, which would otherwise continue for ever.
func playOne(conn *nats.Conn, c Case) error {
	p := &player{}
	if _, err := listen(conn); err != nil {
		return err
	}
	for i := range c {
		switch s := &c[i]; s.Verb {
		case look:
			time.Sleep(time.Duration(s.Batch) * time.Millisecond) // events in this time are part of the case
		case pull:
			p.pull(ours, direct(conn), s)
		case ack:
			if n := len(p.pulled[ours]); n > 0 {
				request(direct(conn), &nats.Msg{Subject: p.pulled[ours][s.Nth%n].Reply, Data: s.payload()})
			}
		default:
			request(direct(conn), message(s))
		}
	}
	for _, name := range streams(direct(conn)) {
		for key, m := range kept(conn) {
			message, _ := m.(object)["message"].(object)
			hdrs, _ := message["hdrs"].(string)
			block, err := base64.StdEncoding.DecodeString(hdrs)
			if err != nil {
				return fmt.Errorf("headers of %s: %w", key, err)
			}
			if bytes.Contains(block, []byte("Nats-Schedule: ")) {
				request(direct(conn), &nats.Msg{Subject: "$JS.API.STREAM.MSG.DELETE." + name, Data: fmt.Appendf(nil, `{"seq":%v,"no_erase":true}`, message["seq"])})
			}
		}
	}
	return nil
}

// passing are fields that describe the running server rather than the stored data.
var passing = []string{"ts", "last_active", "num_waiting", "push_bound", "pause_remaining", "idle_reason", "oldest_unacked", "active", "lag", "pinned_ts", "pinned_client_id", "consumer_count", "error"}

// kept returns what an account has in files.
func kept(conn *nats.Conn) object {
	all := object{}
	get := func(subject, body string) any {
		m, err := conn.Request(subject, []byte(body), 10*time.Second)
		if err != nil {
			return err.Error()
		}
		var v any
		if err := json.Unmarshal(m.Data, &v); err != nil {
			return err.Error()
		}
		return lasting(v)
	}
	for _, name := range streams(direct(conn)) {
		info := get("$JS.API.STREAM.INFO."+name, `{"deleted_details":true,"subjects_filter":">"}`)
		if config, ok := info.(object)["config"].(object); ok && config["storage"] == "memory" {
			continue
		}
		all[name] = info
		for _, c := range consumers(get("$JS.API.CONSUMER.LIST."+name, "")) {
			all[fmt.Sprint(name, " consumer ", c["name"])] = c
		}
		first, last := bounds(object{"body": info})
		for seq := first; seq <= last && seq < first+keptMax; seq++ {
			all[fmt.Sprintf("%s %d", name, seq)] = get("$JS.API.STREAM.MSG.GET."+name, fmt.Sprintf(`{"seq":%d}`, seq))
		}
	}
	return all
}

// consumers omits those of mirrors and sources, which start again after a restart.
func consumers(answer any) (list []object) {
	all, _ := answer.(object)["consumers"].([]any)
	for _, c := range all {
		if name, _ := c.(object)["name"].(string); !strings.HasPrefix(name, "JS_") {
			list = append(list, c.(object))
		}
	}
	return list
}

func lasting(v any) any {
	switch v := v.(type) {
	case object:
		for _, name := range passing {
			delete(v, name)
		}
		for _, inner := range v {
			lasting(inner)
		}
	case []any:
		for _, inner := range v {
			lasting(inner)
		}
	}
	return v
}

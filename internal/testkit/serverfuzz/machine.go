package serverfuzz

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/testkit/simnet"
	"dunlin/server"
)

const (
	clientPort = 4222
	mqttPort   = 1883
	leafPort   = 7422
)

// machine runs one server.
type machine struct {
	w      *world
	name   string
	addr   netip.Addr
	config string // its accounts, and how it is joined with the others
	edge   bool   // it is a leaf node of the others, with streams of its own
	disk   *disk.Mem
	host   *simnet.Host
	server *server.Server
}

const commonConfig = `
server_name: %s
listen: "%s:4222"
max_payload: %d
max_control_line: %d
max_pending: 24MB
jetstream {store_dir: %q, max_mem: 1GB, max_file: 1GB, domain: %s}
mqtt {listen: "%[2]s:1883"}
system_account: SYS
`

// hubAccounts are A and B, which get the odd input, and the account of the bystander.
const hubAccounts = `
accounts {
	A {
		jetstream {max_mem: 6MB, max_file: 12MB, max_streams: 16, max_consumers: 32}
		users: [
			{user: a, password: a}
			{user: limited, password: limited, permissions: {
				publish: {allow: ["a.>", "b.>", "m.>", "svc.>", "in.>", "$JS.>"], deny: "*.2"}
				subscribe: {deny: ["*.2", "a.> q"]}
				allow_responses: true
			}}
		]
		mappings {
			"m.*": "a.{{wildcard(1)}}.{{partition(3,1)}}"
			"m.1.*": "x.{{split(1,s)}}"
			"m.2.>": [{destination: "a.>", weight: 60}, {destination: "pub.>", weight: 30}]
		}
		exports: [
			{stream: "pub.>"}, {stream: "dlv.>"}, {service: "$JS.API.>", response_type: stream}, {service: "$JS.FC.>"}, {service: "$JS.ACK.>"}
		]
		imports: [{service: {account: B, subject: "a.>"}, to: "svc.>", share: true}]
		trace_dest: "r.trace"
	}
	B {
		jetstream {max_mem: 2MB, max_file: 4MB, max_streams: 8, max_consumers: 32}
		users: [{user: b, password: b}]
		exports: [{service: "a.>", latency: {sampling: 100, subject: "r.latency"}, allow_trace: true}]
		imports: [
			{stream: {account: A, subject: "pub.>"}, prefix: "x", allow_trace: true}
			{stream: {account: A, subject: "dlv.>"}}
			{service: {account: A, subject: "$JS.API.>"}, to: "ext.API.>"}
		]
	}
	BYSTANDER {jetstream: enabled, users: [{user: bystander, password: bystander}]}
	SYS {users: [{user: sys, password: sys}]}
}
leafnodes {listen: "%s:7422", compression: off}
`

const edgeAccounts = `
accounts {
	A {jetstream {max_mem: 2MB, max_file: 4MB, max_streams: 8}, users: [{user: a, password: a}]}
	SYS {users: [{user: sys, password: sys}]}
}
leafnodes {remotes: [{url: "nats-leaf://a:a@%s:7422", account: A, compression: off}]}
`

// addMachines gives the world one server, a cluster, or a cluster with a gateway and a leaf node.
func (w *world) addMachines(d dice) {
	add := func(name string) *machine {
		m := &machine{w: w, name: name, addr: netip.AddrFrom4([4]byte{127, 0, 0, byte(len(w.machines) + 1)}), disk: disk.NewMem()}
		m.config = fmt.Sprintf(hubAccounts, m.addr)
		w.machines = append(w.machines, m)
		return m
	}
	const cluster = `cluster {name: %s, listen: "%s:6222", routes: [%s], compression: off, pool_size: 1}` + "\n"
	const gateway = `gateway {name: %s, listen: "%s:7222", gateways: [{name: C, url: "nats://127.0.0.1:7222"}, {name: D, url: "nats://127.0.0.4:7222"}]}` + "\n"
	shape := w.seed % 4
	if w.replicas = 3; shape == 0 {
		w.replicas = 1
	}
	for i := range w.replicas {
		m := add(fmt.Sprint("n", i+1))
		if shape > 0 {
			m.config += fmt.Sprintf(cluster, "C", m.addr, `"nats://127.0.0.1:6222", "nats://127.0.0.2:6222", "nats://127.0.0.3:6222"`)
		}
		if shape == 3 {
			m.config += fmt.Sprintf(gateway, "C", m.addr)
		}
	}
	if shape == 3 {
		m := add("far")
		m.config += fmt.Sprintf(cluster, "D", m.addr, `"nats://127.0.0.4:6222"`) + fmt.Sprintf(gateway, "D", m.addr)
	}
	if shape == 3 || d.oneIn(3) {
		m := add("edge")
		m.edge, m.config = true, fmt.Sprintf(edgeAccounts, w.machines[0].addr)
	}
}

func (m *machine) start() {
	w, domain := m.w, "hub"
	if m.edge {
		domain = "edge"
	}
	file := filepath.Join(w.dir, "server.conf")
	w.must(os.WriteFile(file, append(fmt.Appendf(nil, commonConfig, m.name, m.addr, w.payloadMax, w.lineMax, w.dir, domain), m.config...), 0o600))
	opts, err := server.LoadOptions(file)
	w.must(err)
	m.host = w.net.Host(m.addr)
	fs, log := m.disk, slog.New(logHandler{slog.DiscardHandler, m})
	m.server, err = server.New(opts, server.WithLogger(log), server.Simulated(watchedHost{m.host, m}, func(o *jetstream.Options) {
		o.FS, o.Dir, o.SegmentBytes = fs, "js", 64<<10
		o.Journal = journal.Options{FileSize: 512 << 10, Total: 16 << 20, Long: 2 << 20, Batch: 128 << 10, Part: 32 << 10}
	}))
	w.must(err)
	if err := m.server.Start(); err != nil {
		w.fail("%s does not start: %v", m.name, err)
	}
}

// watchedHost notices when a connection that its server has dialed is closed. Servers dial only each other.
type watchedHost struct {
	*simnet.Host
	m *machine
}

func (h watchedHost) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := h.Host.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return &watchedConn{Conn: c, m: h.m}, nil
}

type watchedConn struct {
	net.Conn
	m      *machine
	closed atomic.Bool
}

func (c *watchedConn) Close() error {
	if !c.closed.Swap(true) && c.m.w.formed.Load() {
		c.m.w.note("%s closes its connection to %s", c.m.name, c.RemoteAddr())
		c.m.w.lostPort.Store(int32(c.RemoteAddr().(*net.TCPAddr).Port))
	}
	return c.Conn.Close()
}

// expectedError matches errors that are the fault of a client: those of a connection, and those about what it has
// written to the streams of MQTT.
var expectedError = regexp.MustCompile(`^\S+ - [a-z]id:\d|^MQTT: a stored session cannot be used`)

// logHandler adds a server's log to the history, and looks for failures in it.
type logHandler struct {
	slog.Handler
	m *machine
}

func (h logHandler) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }
func (h logHandler) WithAttrs([]slog.Attr) slog.Handler               { return h }

func (h logHandler) Handle(_ context.Context, r slog.Record) error {
	w, text := h.m.w, r.Message
	r.Attrs(func(a slog.Attr) bool {
		text += " " + a.String()
		return true
	})
	if strings.Contains(strings.ToLower(text), "panic") {
		w.fail("a server has logged a panic: %s", text)
	}
	if !w.formed.Load() {
		if r.Level >= slog.LevelError {
			w.note("%s logs %s", h.m.name, readable(text))
		}
		return nil
	}
	w.note("%s logs %s %s", h.m.name, r.Level, readable(text))
	if r.Level >= slog.LevelError && !expectedError.MatchString(text) {
		w.fail("a server has logged an error: %s", readable(text))
	}
	return nil
}

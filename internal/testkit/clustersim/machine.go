package clustersim

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/simnet"
	"dunlin/internal/testkit/streamtest"
	"dunlin/server"
)

// storeDir is where the streams are on a machine's disk.
const storeDir = "js"

// machine has an address and a disk, and may run a server.
type machine struct {
	w    *world
	name string
	addr netip.Addr
	disk *disk.Mem

	running   atomic.Pointer[process] // nil while the server is down
	syncDelay atomic.Int64
}

// process is a running server, with a client of each account.
type process struct {
	*server.Server
	host     *simnet.Host
	app, sys *nats.Conn
}

func (m *machine) String() string { return m.name }

const configuration = `
server_name: %s
listen: "%s:4222"
lame_duck_grace_period: 1s
jetstream {store_dir: %q}
cluster {name: C, listen: "%[2]s:6222", routes: [%[4]s], compression: off}
accounts {
	APP {jetstream: enabled, users: [{user: app, password: app}]}
	SYS {users: [{user: sys, password: sys}]}
}
system_account: SYS
`

func (m *machine) options() *server.Options {
	var routes []string
	for _, other := range m.w.machines {
		routes = append(routes, fmt.Sprintf(`"nats-route://%s:6222"`, other.addr))
	}
	file := filepath.Join(m.w.dir, "server.conf")
	m.w.must(os.WriteFile(file, fmt.Appendf(nil, configuration, m.name, m.addr, m.w.dir, strings.Join(routes, ",")), 0o600))
	opts, err := server.LoadOptions(file)
	m.w.must(err)
	return opts
}

func (m *machine) start() {
	w, p := m.w, &process{host: m.w.net.Host(m.addr)}
	m.syncDelay.Store(int64(w.syncTime))
	fs := streamtest.SlowDisk(m.disk, &m.syncDelay)
	var err error
	p.Server, err = server.New(m.options(), server.WithLogger(slog.New(logHandler{slog.DiscardHandler, w, m.name})), server.Simulated(p.host, func(o *jetstream.Options) {
		o.FS, o.Dir, o.Journal, o.SegmentBytes = fs, storeDir, w.journal, 64<<10
	}))
	w.must(err)
	if err := p.Start(); err != nil {
		w.fatal("%s does not start: %v", m, err)
	}
	m.running.Store(&process{Server: p.Server, host: p.host, app: m.connect(p.host, "app"), sys: m.connect(p.host, "sys")})
}

func (m *machine) connect(host *simnet.Host, user string) *nats.Conn {
	nc, err := nats.Connect(m.addr.String(), nats.UserInfo(user, user), nats.NoReconnect(), nats.SetCustomDialer(dialer{host}),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	m.w.must(err)
	return nc
}

type dialer struct{ host *simnet.Host }

func (d dialer) Dial(_, address string) (net.Conn, error) {
	return d.host.Dial(context.Background(), address)
}

// kill ends the server like kill -9.
func (m *machine) kill() {
	m.end(func(p *process) {
		p.host.Kill()
		m.disk = m.disk.Kill()
	})
}

// powerOff loses what the disk has not synced.
func (m *machine) powerOff() {
	m.end(func(p *process) {
		p.host.PowerOff()
		m.disk = m.disk.Restart(m.w.random.Uint64())
	})
}

// stop ends the server as in a rolling restart.
func (m *machine) stop() {
	m.end(func(p *process) {
		p.app.Close()
		p.sys.Close()
		p.LameDuckShutdown()
		p.host.Kill()
		m.disk = m.disk.Kill()
	})
}

func (m *machine) end(how func(*process)) {
	p := m.running.Swap(nil)
	if p == nil {
		return
	}
	how(p)
	m.syncDelay.Store(0)
	p.app.Close()
	p.sys.Close()
	m.w.background.Go(p.Shutdown) // it reaches neither the network nor the disk any more
}

// mendDisk ends all faults of the disk.
func (m *machine) mendDisk() {
	m.disk.SetSpace(-1)
	m.disk.Script(nil)
	m.syncDelay.Store(int64(m.w.syncTime))
}

// logHandler adds a server's log to the history of the run.
type logHandler struct {
	slog.Handler
	w    *world
	name string
}

func (h logHandler) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }

func (h logHandler) Handle(_ context.Context, r slog.Record) error {
	h.w.record(h.name + "   " + r.Message)
	return nil
}

// request sends a request, and waits for its response for that long.
func request(ctx context.Context, nc *nats.Conn, m *nats.Msg, patience time.Duration) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, patience) // the pool of timers in nats.go cannot be used in several bubbles
	defer cancel()
	return nc.RequestMsgWithContext(ctx, m)
}

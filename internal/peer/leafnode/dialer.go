package leafnode

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
)

// outcome is the result of an attempt to connect.
type outcome uint8

const (
	unreachable outcome = iota // the hub did not answer, or not like a hub
	refused                    // the hub or this server has refused the connection
	barred                     // the same, for a reason that will not change soon
	served                     // the hub had accepted it
)

// Waits between attempts. A link should be used within seconds of coming back, so attempts without an answer are never
// far apart. Attempts that were refused are, because each costs the hub a login.
const (
	refusedWaitMax = 30 * time.Second
	barredWait     = 30 * time.Second // as in nats-server
	barredWaitMax  = 5 * time.Minute
)

// retries decides how long to wait before the next attempt.
type retries struct{ refused, barred int }

// after returns the wait after an attempt with this outcome. reconnect is the shortest one. Up to a quarter is added at
// random, otherwise all leaf nodes of a hub would return at the same time.
func (r *retries) after(o outcome, reconnect time.Duration) time.Duration {
	wait := reconnect
	switch o {
	case served:
		*r = retries{}
	case refused:
		wait = min(reconnect<<min(r.refused, 16), max(refusedWaitMax, reconnect))
		r.refused++
	case barred:
		wait = min(barredWait<<min(r.barred, 4), barredWaitMax)
		r.barred++
	}
	return wait + time.Duration(rand.Int64N(int64(wait)/4+1))
}

// targets are the addresses of a hub's servers, in the order in which they are tried.
type targets struct {
	own   []*url.URL // of the configuration
	heard []*url.URL // announced by the hub
	next  int
}

// announcedMax limits how many addresses a hub can announce.
const announcedMax = 256

// take returns the next address.
func (t *targets) take() *url.URL {
	n := len(t.own) + len(t.heard)
	at := t.next % n
	t.next = at + 1
	if at < len(t.own) {
		return t.own[at]
	}
	return t.heard[at-len(t.own)]
}

// announced replaces the addresses that the hub has announced. The scheme and credentials are those of the URL by which
// it was reached.
func (t *targets) announced(hosts []string, by *url.URL, inOrder bool) {
	var list []*url.URL
	for _, host := range hosts {
		name, port, err := net.SplitHostPort(host)
		if err != nil || name == "" || port == "" || port == "0" || len(list) == announcedMax {
			continue
		}
		if same := func(u *url.URL) bool { return u.Host == host }; slices.ContainsFunc(t.own, same) || slices.ContainsFunc(list, same) {
			continue
		}
		u := *by
		u.Host = host
		list = append(list, &u)
	}
	if !inOrder {
		rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	}
	t.heard = list
}

// dialer keeps connecting to one remote.
type dialer struct {
	remote atomic.Pointer[Remote]
	nodes  *Nodes
	cancel context.CancelFunc
	state  atomic.Pointer[DialState]
}

// DialState is the state of a dialer, for monitoring.
type DialState struct {
	Up       bool
	Since    time.Time
	Error    string // why the last connection ended or failed; "" if there was none
	Attempts int    // since it was last connected
}

// run dials until ctx ends. It is the reader of the connection, while there is one.
func (d *dialer) run(ctx context.Context) {
	r := d.remote.Load()
	to := &targets{own: slices.Clone(r.URLs)}
	if !r.InOrder {
		rand.Shuffle(len(to.own), func(i, j int) { to.own[i], to.own[j] = to.own[j], to.own[i] })
	}
	var pause retries
	lost, migrated := time.Now(), false
	for attempt := 0; ctx.Err() == nil; attempt++ {
		how := d.connect(ctx, to, attempt)
		if how == served {
			attempt, lost, migrated = -1, time.Now(), false
		}
		if r.Migrate && !migrated && how != served && time.Since(lost) >= r.MigrateDelay && ctx.Err() == nil {
			migrated = true
			d.nodes.group.Go("migrate", func(context.Context) { d.nodes.server.HubLost() })
		}
		task.Sleep(ctx, pause.after(how, d.nodes.cfg.Load().Reconnect))
	}
}

// HubAway reports whether a hub has been unreachable for so long that other servers of the cluster should lead the
// streams.
func (n *Nodes) HubAway() bool {
	n.mu.Lock()
	dialers := n.dialers
	n.mu.Unlock()
	return slices.ContainsFunc(dialers, func(d *dialer) bool {
		r, state := d.remote.Load(), d.state.Load()
		return r.Migrate && state != nil && !state.Up && time.Since(state.Since) >= r.MigrateDelay
	})
}

// down records why there is no connection.
func (d *dialer) down(attempt int, why string) {
	state := &DialState{Since: time.Now(), Error: why, Attempts: attempt + 1}
	if before := d.state.Load(); before != nil && !before.Up {
		state.Since = before.Since
	}
	d.state.Store(state)
}

// connect makes one connection and serves it until it ends.
func (d *dialer) connect(ctx context.Context, to *targets, attempt int) outcome {
	r, at := d.remote.Load(), to.take()
	nc, web, err := d.reach(ctx, r, at)
	if err != nil {
		d.down(attempt, err.Error())
		if every := d.nodes.reports(); attempt%every == 0 && ctx.Err() == nil {
			d.nodes.log.Error(fmt.Sprintf("Error trying to connect as leafnode to remote server %q (attempt %d): %v", at.Host, attempt+1, err))
		}
		return unreachable
	}
	c := d.nodes.newConn(nc, web, r)
	c.dialer, c.at, c.targets = d, at, to
	c.account = d.nodes.server.Account(r.Account)
	stop := context.AfterFunc(ctx, func() { c.Close(sysapi.ClientClosed) })
	defer stop()
	if !d.nodes.begun(c) {
		c.Close(sysapi.ServerShutdown)
		c.Shut()
		return unreachable
	}
	defer func() {
		c.end()
		d.down(attempt, c.why())
	}()
	if c.account == nil {
		c.Say(slog.LevelError, "The account of the remote does not exist", "account", r.Account)
		c.Close(sysapi.MissingAccount)
		return refused
	}
	if v := c.account.Leaves; r.Hub && v.Center == nil || r.Isolate && !r.Hub && v.Here == nil {
		c.Say(slog.LevelError, "This remote with hub or isolate_leafnode_interest came with a reload; it needs a restart of the server")
		c.Close(sysapi.ClientClosed)
		return barred
	}
	c.isolated = r.Isolate
	c.Say(slog.LevelInfo, "Leafnode connection created for account: "+c.account.Name)
	if c.greetHub() {
		c.Serve(c)
	}
	switch {
	case c.barred.Load():
		return barred
	case c.known && !c.denied.Load():
		return served
	case c.denied.Load():
		return refused
	}
	return unreachable
}

// reach connects to a server of the hub, and asks it to switch to WebSocket if the URL says so; otherwise web is nil.
func (d *dialer) reach(ctx context.Context, r *Remote, at *url.URL) (nc net.Conn, web *conn.WebSocket, err error) {
	if nc, err = d.dial(ctx, r, at.Host); err != nil || !overWebSocket(at) {
		return nc, nil, err
	}
	if web, err = r.askWeb(ctx, nc, at, d.nodes.cfg.Load().PinnedCerts); err != nil {
		return nil, nil, err
	}
	return nc, web, nil
}

// dial opens a connection to a server of the hub.
func (d *dialer) dial(ctx context.Context, r *Remote, addr string) (net.Conn, error) {
	if r.Proxy != nil {
		return r.Proxy.dial(ctx, addr)
	}
	dialing, cancel := context.WithTimeout(ctx, r.DialTimeout)
	defer cancel()
	return d.nodes.dial(dialing, addr)
}

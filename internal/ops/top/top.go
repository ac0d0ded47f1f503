package top

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/output"
	"dunlin/internal/ops/remote"
	"dunlin/internal/proto/sysapi"
)

// sortOrders are the sort orders for connections. Each has the value to sort by, and the sort keys of /connz that
// return the candidates.
var sortOrders = map[string]struct {
	by    func(*connectionRow) float64
	sorts []string
}{
	"bytes":   {func(c *connectionRow) float64 { return c.BytesIn + c.BytesOut }, []string{"bytes_from", "bytes_to"}},
	"msgs":    {func(c *connectionRow) float64 { return c.MsgsIn + c.MsgsOut }, []string{"msgs_from", "msgs_to"}},
	"pending": {func(c *connectionRow) float64 { return float64(c.Pending) }, []string{"pending"}},
	"subs":    {func(c *connectionRow) float64 { return float64(c.Subscriptions) }, []string{"subs"}},
	"rtt":     {func(c *connectionRow) float64 { return float64(c.rtt) }, []string{"rtt"}},
}

// Options are the flags of dunlin top.
type Options struct {
	Sort  string // the order of connections: a key of sortOrders
	Limit int    // of connections
	Every time.Duration
	JSON  bool
}

// Check reports a flag that is out of range.
func (o *Options) Check() error {
	if sortOrders[o.Sort].by == nil {
		return fmt.Errorf("cannot sort connections by %q, only by bytes, msgs, pending, subs or rtt", o.Sort)
	}
	if o.Every < 100*time.Millisecond || o.Limit < 0 {
		return errors.New("--every must be at least 100ms, and -n at least 0")
	}
	return nil
}

// Run keeps updating a terminal, or writes once to anything else.
func Run(ctx context.Context, monitor *remote.Monitor, o *Options, stdout *os.File) error {
	live := logging.IsTerminal(stdout) && !o.JSON
	var before *sample
	for {
		now, err := takeSample(ctx, monitor, o)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && (before == nil || !live):
			return err
		case err != nil: // the server may be back soon
			fmt.Fprintf(stdout, "\r\x1b[K%s", output.Printable(err.Error()))
		case live:
			fmt.Fprint(stdout, "\x1b[H\x1b[2J", now.viewSince(before).formatText(o, output.InkFor(stdout)))
		case before != nil:
			return now.viewSince(before).print(o, stdout)
		}
		if err == nil {
			before = now
		}
		task.Sleep(ctx, o.Every)
	}
}

// sample is what the servers report at one moment.
type sample struct {
	at          time.Time
	silent      []string
	servers     []serverSample
	connections map[connectionID]clientSample
}

type connectionID struct {
	server string
	cid    uint64
}

type serverSample struct {
	ID, Name, Cluster string
	Varz              sysapi.Varz
	Healthz           struct{ Status, Error string }
	Connz             struct{ Connections []clientSample }
}

type clientSample struct {
	Cid      uint64
	Name     string
	IP       string
	Port     int
	Account  string
	User     string `json:"authorized_user"`
	InMsgs   int64  `json:"in_msgs"`
	OutMsgs  int64  `json:"out_msgs"`
	InBytes  int64  `json:"in_bytes"`
	OutBytes int64  `json:"out_bytes"`
	Pending  int64  `json:"pending_bytes"`
	Subs     int    `json:"subscriptions"`
	RTT      string
	server   string
}

func takeSample(ctx context.Context, monitor *remote.Monitor, o *Options) (*sample, error) {
	var all struct {
		Silent  []string
		Servers []serverSample
	}
	if err := monitor.Get(ctx, "top", "ui/data/overview", nil, &all); err != nil {
		return nil, err
	}
	s := &sample{at: time.Now(), silent: all.Silent, servers: all.Servers, connections: map[connectionID]clientSample{}}
	for _, sort := range sortOrders[o.Sort].sorts {
		var page struct{ Servers []serverSample } // a new one each time: decoding keeps the fields that a response lacks
		if err := monitor.Get(ctx, "top", "ui/data/connections", url.Values{"sort": {sort}}, &page); err != nil {
			return nil, err
		}
		for _, server := range page.Servers {
			for _, c := range server.Connz.Connections {
				c.server = server.Name
				s.connections[connectionID{server.ID, c.Cid}] = c
			}
		}
	}
	return s, nil
}

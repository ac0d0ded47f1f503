package bench

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

// Load is common to all scenarios.
type Load struct {
	Clients  int
	Size     int           // of a payload, in bytes
	Messages int64         // ends a scenario; 0 for no limit
	Duration time.Duration // ends a scenario; 0 for no limit
	Rate     int           // messages per second and client, 0 for as many as possible
	Replicas int           // of streams
}

// Server is what is measured: one server, or several of one cluster.
type Server struct {
	URLs        string // separated by commas
	Credentials string // a file, "" for none
	TLS         *tls.Config
}

// Bench runs scenarios on one server, or on two that are compared.
type Bench struct {
	Load    Load
	Servers []Server
	Rounds  int // of each scenario and server
	// Progress is called now and then with how much of a scenario is done, from 0 to 1, and its messages per second.
	Progress func(scenario string, done, rate float64)
}

// Figures are the results of one server in a scenario.
type Figures struct {
	Messages uint64        // that arrived
	Bytes    uint64        // of payload
	Time     time.Duration // from the first message to the last
	Latency  *Histogram    // nil if it means nothing
}

// Rate is in messages a second.
func (f *Figures) Rate() float64 {
	if f.Time <= 0 {
		return 0
	}
	return float64(f.Messages) / f.Time.Seconds()
}

// Result is the result of a scenario.
type Result struct {
	Scenario string
	Servers  []*Figures // as in Bench
	// Ratio is the rate of the first server divided by that of the second one: the median of all rounds. 0 means
	// unknown.
	Ratio float64
}

// Play measures one scenario. If the context ends it early, the result holds the figures so far, or is nil if there are
// none.
func (b *Bench) Play(ctx context.Context, s *Scenario) (*Result, error) {
	r := &Result{Scenario: s.Name}
	for range b.Servers {
		r.Servers = append(r.Servers, new(Figures))
	}
	var ratios []float64
	for round := range b.Rounds {
		rates := make([]float64, len(b.Servers))
		for turn := range b.Servers {
			at := (turn + round) % len(b.Servers) // take turns at being the first one
			if ctx.Err() != nil {
				break
			}
			f, err := b.play(ctx, s, &b.Servers[at])
			if err != nil {
				return nil, fmt.Errorf("%s: %w", s.Name, err)
			}
			rates[at] = f.Rate()
			r.Servers[at].add(f)
		}
		if len(rates) == 2 && rates[0] > 0 && rates[1] > 0 {
			ratios = append(ratios, rates[0]/rates[1])
		}
	}
	if !slices.ContainsFunc(r.Servers, func(f *Figures) bool { return f.Messages > 0 }) {
		return nil, nil
	}
	if slices.Sort(ratios); len(ratios) > 0 {
		r.Ratio = (ratios[(len(ratios)-1)/2] + ratios[len(ratios)/2]) / 2
	}
	return r, nil
}

func (f *Figures) add(more *Figures) {
	f.Messages += more.Messages
	f.Bytes += more.Bytes
	f.Time += more.Time
	if f.Latency == nil {
		f.Latency = more.Latency
	} else if more.Latency != nil {
		f.Latency.add(more.Latency)
	}
}

// connect opens a connection that does not reconnect, because the figures would be worthless.
func (s *Server) connect(failed func(error)) (*nats.Conn, error) {
	options := []nats.Option{
		nats.Name("dunlin bench"), nats.NoReconnect(), nats.Timeout(connectWait),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { failed(explain(err)) }),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			failed(fmt.Errorf("the server closed a connection: %w", cmp.Or(err, nats.ErrConnectionClosed)))
		}),
	}
	if s.Credentials != "" {
		options = append(options, nats.UserCredentials(s.Credentials))
	}
	c, err := s.dial(options)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to %s: %w", s.Address(), explain(err))
	}
	return c, nil
}

// dial uses the user's certificates if the server has TLS. Of two servers that are compared, only one may have it.
func (s *Server) dial(options []nats.Option) (*nats.Conn, error) {
	if s.TLS != nil && (s.TLS.RootCAs != nil || len(s.TLS.Certificates) > 0) {
		if c, err := nats.Connect(s.URLs, append(options, nats.Secure(s.TLS))...); !errors.Is(err, nats.ErrSecureConnWanted) {
			return c, err
		}
	}
	return nats.Connect(s.URLs, options...)
}

// advice says what to do about errors that have a common cause.
var advice = []struct {
	is   error
	text string
}{
	{nats.ErrNoServers, "is a server running there? --server names another one"},
	{nats.ErrAuthorization, "log in with nats://user:password@host:4222 or --creds"},
	{nats.ErrPermissionViolation, "the user must be allowed to publish and subscribe to dunlin.bench.>, _INBOX.> and, for streams, $JS.> and $KV.>"},
	{nats.ErrMaxPayload, "choose a smaller --size"},
	{nats.ErrNoResponders, "start the server with -js, and log in as a user whose account has JetStream, or play other scenarios"},
}

func explain(err error) error {
	for _, a := range advice {
		if errors.Is(err, a.is) {
			return fmt.Errorf("%w; %s", err, a.text)
		}
	}
	return err
}

package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"

	"github.com/nats-io/nats.go"
)

const (
	connectWait = 5 * time.Second
	cleanWait   = 10 * time.Second
	endWait     = 3 * time.Second // for the last messages after an interruption
	prepareMax  = time.Minute
	silenceMax  = 15 * time.Second // without a message, after which the run fails
	look        = 100 * time.Millisecond
)

// play is one run of a scenario on one server.
type play struct {
	*Load
	server  *Server
	subject string                  // prefix of the subjects of this run
	name    string                  // of its stream or bucket
	made    string                  // the stream to delete
	user    context.Context         // ends when the user interrupts
	ctx     context.Context         // ends when the run cannot continue
	fail    context.CancelCauseFunc // the first error counts
	tasks   *task.Group
	conns   []*nats.Conn

	started atomic.Bool
	begin   time.Time
	took    time.Duration
	taken   atomic.Int64 // messages that clients have begun to send
	arrived atomic.Uint64

	mu      sync.Mutex
	latency *Histogram
}

func (b *Bench) play(ctx context.Context, s *Scenario, server *Server) (*Figures, error) {
	id := rand.Text()
	p := &play{Load: &b.Load, server: server, subject: "dunlin.bench." + id, name: "dunlin-bench-" + id, tasks: task.NewGroup("bench")}
	p.user = ctx
	p.ctx, p.fail = context.WithCancelCause(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, p.interrupt)()
	watching := task.NewGroup("progress")
	watching.Go("progress", func(end context.Context) { p.watch(end, s.Name, b.Progress) })
	err := s.play(p)
	p.fail(err) // also ends everything that is still running
	p.tasks.Close()
	watching.Close()
	if ctx.Err() != nil { // the figures so far are still useful
		err = nil
	} else if cause := context.Cause(p.ctx); cause != context.Canceled {
		err = cause
	}
	for _, c := range p.conns {
		c.Close()
	}
	if s.Streams {
		err = errors.Join(err, p.clean())
	}
	if err != nil {
		return nil, err
	}
	n := p.arrived.Load()
	return &Figures{Messages: n, Bytes: n * uint64(p.Size), Time: p.took, Latency: p.latency}, nil
}

// interrupt ends the preparations. The measurement ends on its own, so that its last messages count.
func (p *play) interrupt() {
	if p.started.Load() {
		task.Sleep(p.ctx, endWait)
	}
	p.fail(context.Canceled)
}

// connect opens a connection for this run.
func (p *play) connect() (*nats.Conn, error) {
	c, err := p.server.connect(p.fail)
	if err != nil {
		return nil, err
	}
	p.conns = append(p.conns, c)
	if most := c.MaxPayload(); int64(p.Size) > most {
		return nil, fmt.Errorf("%s accepts messages of at most %d bytes; choose a smaller --size", p.server.Address(), most)
	}
	return c, nil
}

// start begins to measure, and returns when all goroutines have ended.
func (p *play) start(clients []func()) {
	p.begin = time.Now()
	p.started.Store(true)
	for _, run := range clients {
		p.tasks.Go("client", func(context.Context) { run() })
	}
	p.tasks.Wait()
	p.took = time.Since(p.begin)
}

// take returns how many of n messages a client may send now; 0 is the end.
func (p *play) take(n int64) int64 {
	if p.user.Err() != nil || p.ctx.Err() != nil || p.Duration > 0 && time.Since(p.begin) >= p.Duration {
		return 0
	}
	if p.Messages > 0 {
		n = min(n, p.Messages-p.taken.Add(n)+n)
	}
	return max(n, 0)
}

// due waits until it is time for a client's message i, and returns that time. The latency of a delayed message includes
// the delay, so a server that stalls for a while does not look better than it is.
func (p *play) due(i int64) time.Time {
	now := time.Now()
	if p.Rate == 0 {
		return now
	}
	at := p.begin.Add(time.Duration(float64(i) / float64(p.Rate) * float64(time.Second)))
	if wait := at.Sub(now); wait > 0 {
		select {
		case <-time.After(wait):
		case <-p.user.Done():
		case <-p.ctx.Done():
		}
	}
	return at
}

// record adds latencies that a client has measured.
func (p *play) record(h *Histogram) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.latency == nil {
		p.latency = new(Histogram)
	}
	p.latency.add(h)
}

// watch reports progress, and ends a run that has stalled.
func (p *play) watch(end context.Context, scenario string, progress func(string, float64, float64)) {
	before, begin, moved := uint64(0), time.Now(), time.Now()
	prepare := time.AfterFunc(prepareMax, func() {
		if !p.started.Load() {
			p.fail(fmt.Errorf("the server is not ready for the scenario within %s; is it overloaded?", prepareMax))
		}
	})
	defer prepare.Stop()
	for range task.Ticks(end, look) {
		now := p.arrived.Load()
		if !p.started.Load() {
			begin, moved = time.Now(), time.Now()
			continue
		}
		if now != before {
			before, moved = now, time.Now()
		} else if time.Since(moved) > silenceMax+time.Second/time.Duration(max(p.Rate, 1)) {
			p.fail(fmt.Errorf("no message has arrived for %s; is the server overloaded?", silenceMax))
		}
		passed := time.Since(begin)
		done := 0.0
		if p.Duration > 0 {
			done = passed.Seconds() / p.Duration.Seconds()
		}
		if p.Messages > 0 {
			done = max(done, float64(now)/float64(p.Messages))
		}
		progress(scenario, min(done, 1), float64(now)/max(passed.Seconds(), look.Seconds()))
	}
}

// Address is the address of the server, without the passwords in its URLs.
func (s *Server) Address() string {
	var names []string
	for _, text := range strings.Split(s.URLs, ",") {
		name := text[strings.LastIndex(text, "@")+1:]
		if u, err := url.Parse(text); err == nil && u.Host != "" {
			name = u.Host
		}
		names = append(names, strings.TrimSpace(name))
	}
	return strings.Join(names, ", ")
}

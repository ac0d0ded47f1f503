package dev

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
)

const (
	// payloadBytes is the size of the demo's messages.
	payloadBytes = 64
	// tick is how often a publisher with a fixed rate sends.
	tick = 10 * time.Millisecond
	// burst is how many messages a publisher without a rate sends before it checks whether to stop.
	burst = 256
	// interval is how often the live line is updated.
	interval = time.Second
)

// Target is a node for the demo.
type Target struct {
	Name    string
	Address string // host:port for clients
}

// Demo produces traffic to watch: each node has a publisher, and a subscriber to the messages of all publishers. If a
// node sends more than it receives, the difference came from other nodes. With streams, a publisher on the first node
// waits for the acknowledgements of a stream.
type Demo struct {
	screen *Screen
	rate   int
	nodes  []*demoNode
}

type demoNode struct {
	Target
	sent                  atomic.Uint64
	publisher, subscriber *client
	storer                *storer // of the first node; nil without streams
}

// StartDemo connects to all nodes, and runs in group until that is cancelled. Each publisher sends rate messages a
// second, or as many as possible if rate is 0. Another one publishes to a stream with this many replicas; 0: the nodes
// have no streams. If StartDemo fails, nothing is left running.
func StartDemo(group *task.Group, screen *Screen, nodes []Target, rate, replicas int) error {
	d := &Demo{screen: screen, rate: rate}
	for i, target := range nodes {
		n := &demoNode{Target: target}
		d.nodes = append(d.nodes, n)
		err := n.connect()
		if err == nil && i == 0 && replicas > 0 {
			n.storer, err = newStorer(target, replicas)
		}
		if err != nil {
			for _, n := range d.nodes {
				n.close()
			}
			return fmt.Errorf("demo on %s: %w", target.Name, err)
		}
	}
	for _, n := range d.nodes {
		group.Go("end of demo", func(ctx context.Context) {
			<-ctx.Done()
			n.close()
		})
		group.Go("subscriber", func(ctx context.Context) { d.ended(ctx, "subscriber", n, n.subscriber.Wait()) })
		group.Go("publisher", func(ctx context.Context) { d.ended(ctx, "publisher", n, d.publish(ctx, n)) })
		if s := n.storer; s != nil {
			group.Go("publisher to a stream", func(ctx context.Context) { d.ended(ctx, "publisher to a stream", n, s.publish(ctx, d.rate)) })
		}
	}
	group.Go("figures", d.report)
	return nil
}

func (n *demoNode) connect() (err error) {
	if n.subscriber, err = dial(n.Address, "demo subscriber on "+n.Name); err != nil {
		return err
	}
	if err := n.subscriber.countMessages("demo.>"); err != nil {
		return err
	}
	n.publisher, err = dial(n.Address, "demo publisher on "+n.Name)
	return err
}

func (n *demoNode) close() {
	all := []*client{n.publisher, n.subscriber}
	if n.storer != nil {
		all = append(all, n.storer.client)
	}
	for _, c := range all {
		if c != nil {
			c.Close()
		}
	}
}

func (d *Demo) say(format string, args ...any) {
	// If writing to the screen fails, nobody is watching it.
	_, _ = fmt.Fprintf(d.screen, "demo | "+format+"\n", args...)
}

// ended logs why a part of the demo ended unexpectedly.
func (d *Demo) ended(ctx context.Context, part string, n *demoNode, err error) {
	if ctx.Err() == nil {
		d.say("the %s on %s has failed: %v", part, n.Name, err)
	}
}

// publish sends the messages of a node until ctx is done.
func (d *Demo) publish(ctx context.Context, n *demoNode) error {
	send := func(count int) error {
		n.sent.Add(uint64(count))
		return n.publisher.publishMany("demo."+n.Name, "", count)
	}
	if d.rate <= 0 {
		for ctx.Err() == nil {
			if err := send(burst); err != nil {
				return err
			}
		}
		return ctx.Err()
	}
	began, sent := time.Now(), 0
	for range task.Ticks(ctx, tick) {
		due := int(time.Since(began).Seconds()*float64(d.rate)) - sent
		if most := max(d.rate/10, 1); due > most {
			// After the machine was suspended, there is nothing to catch up on.
			began, sent, due = time.Now(), -most, most
		}
		if err := send(due); err != nil {
			return err
		}
		sent += due
	}
	return ctx.Err()
}

// report updates the live line.
func (d *Demo) report(ctx context.Context) {
	ticks := time.NewTicker(interval)
	defer ticks.Stop()
	before, at := d.counts(), time.Now()
	for {
		select {
		case <-ctx.Done():
			// The owner of the screen continues to use it.
			if err := d.screen.Status(""); err != nil {
				d.say("%v", err)
			}
			return
		case now := <-ticks.C:
			counts := d.counts()
			if err := d.screen.Status(d.line(before, counts, now.Sub(at))); err != nil {
				return // nobody is watching
			}
			before, at = counts, now
		}
	}
}

// counts returns how many messages the clients of each node have sent and received, and how many are stored.
func (d *Demo) counts() [][3]uint64 {
	out := make([][3]uint64, 0, len(d.nodes))
	for _, n := range d.nodes {
		all := [3]uint64{n.sent.Load(), n.subscriber.received.Load()}
		if n.storer != nil {
			all[2] = n.storer.received.Load()
		}
		out = append(out, all)
	}
	return out
}

func (d *Demo) line(before, now [][3]uint64, passed time.Duration) string {
	var b strings.Builder
	b.WriteString("messages a second")
	for i, n := range d.nodes {
		in := float64(now[i][0]-before[i][0]) / passed.Seconds()
		out := float64(now[i][1]-before[i][1]) / passed.Seconds()
		fmt.Fprintf(&b, " | %s in %s out %s", n.Name, amount(in), amount(out))
	}
	if d.nodes[0].storer != nil {
		fmt.Fprintf(&b, " | stored %s", amount(float64(now[0][2]-before[0][2])/passed.Seconds()))
	}
	return b.String()
}

// amount formats a number in six columns: 987, 12.3k, 4.56M.
func amount(v float64) string {
	switch {
	case v < 999.5:
		return fmt.Sprintf("%5.0f ", v)
	case v < 99_950:
		return fmt.Sprintf("%5.1fk", v/1e3)
	case v < 999_500:
		return fmt.Sprintf("%5.0fk", v/1e3)
	}
	return fmt.Sprintf("%5.2fM", v/1e6)
}

package route

import (
	"fmt"
	"log/slog"
	"time"

	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Consume implements conn.Consumer.
func (c *Conn) Consume(buf []byte) (used, need int, ok bool) {
	c.reading.Lock()
	defer c.reading.Unlock()
	c.Begin(time.Now().UnixNano())
	c.cfg = c.config.Load()
	if c.revised.Swap(false) {
		c.dropRefused()
	}
	if c.cfg.Trace {
		c.Trace("<<-", buf)
	}
	before := c.stage
	for used < len(buf) && !c.Stopped {
		op, n, err := c.parser.Next(buf[used:])
		if err != nil {
			c.broken(err, buf[used:])
			break
		}
		if n == 0 {
			break
		}
		used += n
		c.do(op)
		if c.stage == switching && before == begun {
			c.Settle()
			return used, 0, false // what follows is compressed
		}
	}
	c.Settle() // collected messages point into buf
	return used, c.parser.Need, !c.Stopped
}

// dropMoved forgets accounts that now have their own connections, on which the other server has announced its interest.
// It may only be called after Settle.
func (c *Conn) dropMoved() {
	for _, name := range c.peer.moved(c) {
		c.Drop(name)
	}
}

func (c *Conn) broken(err error, at []byte) {
	c.Settle()
	if c.dial == nil && !c.sawConnect && err != error(wire.ErrControlLine) {
		c.Intruder()
		return
	}
	c.Broken(err, at)
}

func (c *Conn) do(op routewire.Op) {
	if c.dial == nil && !c.sawConnect && op != routewire.OpConnect && op != routewire.OpNone {
		c.Intruder()
		return
	}
	if !c.confirmed && c.stage == known && !c.confirm(op) {
		return
	}
	switch op {
	case routewire.OpMsg:
		c.message()
	case routewire.OpUnfit:
		c.Unfit("an incoming message", c.parser.Msg.Subject)
	case routewire.OpInterest, routewire.OpNoInterest:
		c.interest(op == routewire.OpInterest)
	case routewire.OpPing:
		if c.Settle(); !c.putOff() {
			c.Reply([]byte("PONG\r\n"))
		}
	case routewire.OpPong:
		c.Settle() // earlier interest must be in force
		c.pong()
	case routewire.OpInfo:
		c.Settle()
		c.info(c.parser.Arg)
	case routewire.OpConnect:
		c.connected(c.parser.Arg)
	case routewire.OpErr:
		text := string(c.parser.Arg)
		c.Say(slog.LevelError, "Route Error '"+text+"'")
		c.host.Failed(c, text)
		c.Fail(sysapi.ParseError, "")
	default: // nothing to do
	}
}

// confirm reports whether op may be handled on a connection that the other side had not confirmed so far.
func (c *Conn) confirm(op routewire.Op) bool {
	switch op {
	case routewire.OpPong, routewire.OpInterest, routewire.OpNoInterest, routewire.OpMsg:
		c.confirmed = true
		if c.dial != nil {
			c.host.Confirmed(c)
			c.introduceNow()
		}
		c.Stopped = c.Stopped || c.ClosedFor() != sysapi.NotClosed
	}
	return !c.Stopped
}

// in returns the account of the operation, nil if there are too many that only other servers name.
func (c *Conn) in() *link.Account {
	if c.stage != known {
		c.Violation("Messages or interest before INFO")
		return nil
	}
	return c.Named(c.parser.Account)
}

// message delivers one message here.
func (c *Conn) message() {
	m := &c.parser.Msg
	if c.replicates {
		c.frame(m)
		return
	}
	c.Received(m)
	c.noteAnswer(m)
	in := c.in()
	if in == nil {
		return // the account is not kept
	}
	if c.cfg.Import != nil && !c.cfg.Import.CanSubscribe(m.Subject, nil) {
		return // it matches a wildcard, and the other server ignores the permissions in INFO
	}
	in.FromLeaf(c.parser.Origin)
	c.Publish(in, m, c.parser.Queues, c.parser.Alone)
}

// frame passes on what the other server has sent for replication.
func (c *Conn) frame(m *wire.Msg) {
	l := c.frames.Load()
	if l == nil {
		return // this server has stopped replicating
	}
	if err := l.Receive(string(m.Subject), m.Body); err != nil {
		c.Violation("Replication: " + err.Error())
	}
}

// interest adds or removes interest of the other server.
func (c *Conn) interest(wants bool) {
	p := &c.parser
	in := c.in()
	if in == nil {
		return // on a connection for replication there is no account
	}
	if wants { // interest may still end after a reload has removed its account
		if in.Demand(); in.Unknown() {
			c.unknownAccount(in.Name)
		}
	}
	if !subject.Wellformed(p.Subject) {
		if wants {
			c.Reply(wire.AppendErr(nil, "Invalid Subscription"))
		}
		return
	}
	if wants && c.cfg.Export != nil && !c.cfg.Export.CanSubscribe(p.Subject, p.Queue) {
		return
	}
	if c.heardOrigins != nil {
		c.heardOrigins.replace(c, in, wants)
	}
	c.Wants(in, p.Origin, p.Subject, p.Queue, p.Weight, wants)
}

// unknownMax limits how many unknown accounts are remembered.
const unknownMax = 100

// unknownAccount logs once that interest in an account has no effect yet.
func (c *Conn) unknownAccount(name string) {
	if c.Stopped || c.unknown[name] || len(c.unknown) >= unknownMax {
		return
	}
	if c.unknown == nil {
		c.unknown = make(map[string]bool)
	}
	c.unknown[name] = true
	c.Say(slog.LevelError, fmt.Sprintf("Unknown account %q for remote subject %q", name, c.parser.Subject))
}

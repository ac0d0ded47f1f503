package conn

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"dunlin/internal/base/bufpool"
	"dunlin/internal/base/netx"
	"dunlin/internal/base/task"
	"dunlin/internal/proto/sysapi"
)

const (
	readMax = 128 << 10 // of one read
	// readWide is the size of a read if its messages go to few connections, which saves system calls and wake-ups. With
	// many receivers, their queues together would no longer fit into the cache.
	readWide = 256 << 10
	readMin  = 512 // the buffer of an idle connection that cannot do without one
)

// Consumer processes what was read.
type Consumer interface {
	// Consume is given all unprocessed bytes. It returns how many it has processed, and how many it has to be given to
	// continue (0: any number). If ok is false, the connection has ended. It must not keep buf.
	Consume(buf []byte) (n, need int, ok bool)
	// EndBatch is called when there is nothing more to read for now, or when so much has been processed that the
	// receivers should not have to wait any longer: it writes the results.
	EndBatch()
}

// Reader is the Consumer of a whole connection.
type Reader interface {
	Consumer
	// Label names the connection in the log.
	Label() string
	// Abandon is the last call after a panic, which has closed the connection. It drops the input that was not carried
	// out, and flushes the queues that others expect this reader to flush.
	Abandon()
}

// batchReads is the maximum number of reads per batch. A read returns only one or two large messages, and each write
// would contain as few; but if a peer's bytes trickle in, the first of them must not be delayed for long.
const batchReads = 8

// inbound is the buffer of the reading side.
type inbound struct {
	buf   []byte
	err   error
	reads int // since the last EndBatch
	bytes int // since then
	gather
}

// ahead limits the buffer for a long payload to this many times what has arrived. A peer that announces one and stops
// takes up little memory, and a payload that trickles in is copied only a few times.
const ahead = 10

// fit makes room for reading want bytes, or for what is missing of need, as far as the received bytes justify it.
func (in *inbound) fit(want, need int) {
	if in.buf == nil {
		in.buf = bufpool.Get(want)
		return
	}
	free := cap(in.buf) - len(in.buf)
	if cap(in.buf) >= want && free > 0 && (cap(in.buf) >= need || free >= cap(in.buf)/8) {
		return
	}
	bigger := bufpool.Get(max(want, min(need, ahead*len(in.buf)), 2*len(in.buf)))
	bigger = append(bigger, in.buf...)
	bufpool.Put(in.buf)
	in.buf = bigger
}

// park releases what an idle connection does not need.
func (in *inbound) park() {
	most := 4
	if cap(in.buf) > readMax {
		most = 2 * ahead // otherwise fit would release it at the next bytes
	}
	switch {
	case len(in.buf) == 0:
		bufpool.Put(in.buf)
		in.buf = nil
	case len(in.buf)*most <= cap(in.buf) && cap(in.buf) > readMin:
		small := append(bufpool.Get(len(in.buf)), in.buf...)
		bufpool.Put(in.buf)
		in.buf = small
	}
}

// feed lets r consume the buffer, and moves the rest to the front.
func (in *inbound) feed(r Consumer) (need int, ok bool) {
	in.reads++
	n, need, ok := r.Consume(in.buf)
	in.bytes += n
	if n > 0 {
		in.buf = in.buf[:copy(in.buf, in.buf[n:])]
	}
	return need, ok
}

// endBatch lets r write the results of the bytes consumed so far.
func (in *inbound) endBatch(r Consumer) {
	if in.reads > 0 {
		in.ended()
		in.write(r)
	}
}

// write lets r write. The buffer is released first: r may let other readers run before it writes, or wait for a slow
// consumer, and each of them would need a buffer of its own. The rest of a long message stays, to avoid copying it back
// and forth.
func (in *inbound) write(r Consumer) {
	in.reads, in.bytes = 0, 0
	if len(in.buf) <= readMin {
		in.park()
	}
	r.EndBatch()
}

// ErrResting is returned by ReadLoop after Rest: the connection is idle, and another ReadLoop may continue later.
var ErrResting = errors.New("the connection is resting")

// ReadWide sets whether messages that are read now go to few connections. Only the reader may call it.
func (c *Conn) ReadWide(wide bool) { c.wide = wide }

func (c *Conn) readSize() int {
	if c.portion > 0 {
		return c.portion
	}
	if c.wide {
		return readWide
	}
	return readMax
}

// Rest asks the reader to leave if the connection is idle: no operation has been read partially, and there is nothing
// to read. Any goroutine may call it.
func (c *Conn) Rest() {
	if c.raw == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closing {
		// If this fails, the socket is gone, which the reader will notice.
		_ = c.nc.SetReadDeadline(time.Unix(1, 0))
	}
}

// Park lets p report id when there is something to read again. It may only be called after ReadLoop has returned
// ErrResting.
func (c *Conn) Park(p *netx.Parker, id uint64) error { return p.Park(c.raw, id) }

// rests decides whether an interrupted reader may leave. After the greeting, only Rest and Close set a read deadline.
// Close marks the connection as closing first, and its deadline is never reset.
func (c *Conn) rests(in *inbound, err error) (leave, goOn bool) {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return false, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing && time.Now().UnixNano() < c.listens { // the deadline is that of an earlier Rest
		return false, c.nc.SetReadDeadline(time.Unix(0, c.listens)) == nil
	}
	if c.closing || c.nc.SetReadDeadline(time.Time{}) != nil {
		return false, false
	}
	return len(in.buf) == 0, len(in.buf) > 0
}

// ReadLoop reads until either side ends the connection, and returns why it stopped (nil if r or a panic ended it). first
// was read before.
func (c *Conn) ReadLoop(r Reader, first []byte) (err error) {
	in := &inbound{}
	defer func() { // after a panic, r must not be given anything else
		panicked := c.group.Recovered(recover(), task.Connection, r.Label)
		in.left()
		if panicked { // the buffers do not return to the pool: something may still refer to them
			c.Close(sysapi.InternalError)
			r.Abandon()
			err = nil
			return
		}
		bufpool.Put(in.buf)
		if c.unpacker != nil {
			bufpool.Put(c.unpacker.in.buf)
		}
		if c.frames != nil && err != ErrResting {
			c.frames.in.Close()
		}
	}()
	if len(first) > 0 {
		in.fit(len(first), 0)
		in.buf = append(in.buf, first...)
	}
	if c.unpacker == nil {
		err = c.read(r, in)
		in.endBatch(r)
		if c.unpacker == nil || err != nil {
			return err
		}
	}
	u := c.unpacker
	u.to = r
	err = c.read(u, in)
	if err == nil {
		err = u.err
	}
	in.endBatch(u)
	return err
}

// read is ReadLoop for one consumer, which is first given what in already contains.
func (c *Conn) read(r Consumer, in *inbound) error {
	need := 0
	if len(in.buf) > 0 {
		var ok bool
		if need, ok = in.feed(r); !ok {
			return nil
		}
		in.endBatch(r)
	}
	if c.raw == nil {
		return c.readBlocking(r, in, need)
	}
	return c.readRaw(r, in, need)
}

// take reads what is available, without waiting.
func (c *Conn) take(fd uintptr, p []byte) (int, error) {
	if c.frames != nil {
		return c.frames.open(fd, p)
	}
	return c.takeBelow(fd, p)
}

// takeBelow is take below the WebSocket layer.
func (c *Conn) takeBelow(fd uintptr, p []byte) (int, error) {
	if c.sealed == nil {
		return netx.Read(fd, p)
	}
	n, err := c.sealed.open(fd, p)
	c.answer()
	return n, err
}

// answer sends what TLS has written on its own while it was reading.
func (c *Conn) answer() {
	if c.sealed == nil || !c.sealed.waiting() {
		return
	}
	c.Flush()
	if c.sealed.unheard() {
		c.CutOff()
	}
}

// readRaw reads directly from the descriptor, and parks without a buffer.
func (c *Conn) readRaw(r Consumer, in *inbound, need int) error {
	in.park()
	left := lastReads
	step := func(fd uintptr) bool {
		for {
			in.fit(c.readSize(), need)
			free := in.buf[len(in.buf):cap(in.buf)]
			if c.portion > 0 && need == 0 {
				free = free[:min(len(free), c.portion)]
			}
			n, err := c.take(fd, free)
			if err != nil {
				if err == netx.ErrWouldBlock {
					in.brought(0)
					if in.wants(in.bytes+len(in.buf), c.readSize()) {
						in.wait()
						continue
					}
					in.endBatch(r)
					in.park() // even without a batch
					return false
				}
				in.err = err
				return true
			}
			if c.Over() { // checked after the read: what arrives after the final bytes were sent is not carried out
				if left--; !c.unheard() || left < 0 {
					return true
				}
			}
			in.brought(n)
			in.buf = in.buf[:len(in.buf)+n]
			if len(in.buf) >= need {
				var ok bool
				if need, ok = in.feed(r); !ok {
					return true
				}
			} else {
				c.filled(in)
			}
			// A message that a full read has cut off counts, otherwise every batch would have two reads, and outgrow
			// the chunk from which it is written.
			if in.bytes+len(in.buf) >= c.readSize() || in.reads >= batchReads {
				in.endBatch(r)
			}
			// A short read has emptied the socket, but must not be the last one: the end of the connection may follow
			// the data. The poller reports both at once, and only once, so a reader that parks without having seen an
			// empty socket would wait for that end for ever. This costs one system call per wake-up, and whatever has
			// arrived in the meantime leaves with the same write.
		}
	}
	for {
		err := c.raw.ReadLoop(step)
		if in.err != nil || err == nil {
			return in.err
		}
		if leave, goOn := c.rests(in, err); leave {
			return ErrResting
		} else if !goOn {
			if c.unheard() {
				c.raw.Now(step)
			}
			return err
		}
	}
}

// lastReads is how many reads are used for what a peer sent before it left.
const lastReads = 64

// unheard reports whether the connection has ended because the peer no longer accepts data. What it sent before it left
// is carried out: it may have sent that and left at once, without reading what was on its way.
func (c *Conn) unheard() bool { return c.ClosedFor() == sysapi.WriteError }

// filled records a read that has only added to a large payload: earlier messages do not wait for the rest of it, and
// the other end is alive.
func (c *Conn) filled(in *inbound) {
	in.reads++
	c.Heard(time.Now().UnixNano())
}

// readBlocking is for connections that cannot report whether they are readable. It waits with a small buffer, and
// switches to a larger one for as long as that is filled.
func (c *Conn) readBlocking(r Consumer, in *inbound, need int) error {
	from := io.Reader(c.nc)
	switch {
	case c.frames != nil:
		from = c.frames
	case c.sealed != nil:
		from = c.sealed.tls
	}
	for want := readMin; ; {
		if len(in.buf) == 0 && cap(in.buf) != want {
			bufpool.Put(in.buf)
			in.buf = nil
		}
		in.fit(want, need)
		free := in.buf[len(in.buf):cap(in.buf)]
		n, err := from.Read(free)
		in.buf = in.buf[:len(in.buf)+n]
		if c.Over() {
			return nil // what arrives after the final bytes were sent is not carried out
		}
		if n > 0 && len(in.buf) >= need {
			var ok bool
			if need, ok = in.feed(r); !ok {
				return nil
			}
			in.endBatch(r)
		} else if n > 0 {
			c.filled(in)
		}
		if err != nil {
			return err
		}
		if want = readMin; n == len(free) {
			want = min(4*len(free), readMax, c.readSize())
		}
		c.answer()
	}
}

// Over reports whether nothing that is read matters any more: the final bytes were sent, or are queued.
func (c *Conn) Over() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closing && c.listens == 0
}

// Ended reports whether the connection has ended on this side.
func (c *Conn) Ended() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended
}

// First reads the very first bytes of a connection into p, before ReadLoop. A zero timeout means no limit.
func (c *Conn) First(p []byte, timeout time.Duration) (int, error) {
	if timeout > 0 {
		if !c.readDeadline(time.Now().Add(timeout)) {
			return 0, net.ErrClosed
		}
		defer c.readDeadline(time.Time{})
	}
	n, err := c.nc.Read(p)
	if c.Over() {
		return 0, net.ErrClosed
	}
	if n > 0 {
		err = nil
	}
	return n, err
}

// readDeadline sets a read deadline unless the connection is closing. In that case there already is one, which wakes
// the reader and is never reset.
func (c *Conn) readDeadline(d time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.closing && c.nc.SetReadDeadline(d) == nil
}

// Quiet reports whether err only means that one of the two sides has closed the connection.
func Quiet(err error) bool {
	return err == nil || errors.Is(err, io.EOF) || isClosed(err) || errors.Is(err, os.ErrDeadlineExceeded)
}

// PeerLeft reports whether err means that the peer has left, properly or not, and not that it has sent something
// invalid.
func PeerLeft(err error) bool {
	var broken syscall.Errno // an error of the system about a connection
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, &broken)
}

func isClosed(err error) bool {
	return errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, os.ErrClosed)
}

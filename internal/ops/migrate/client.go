package migrate

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/proto/wire"
)

const (
	// lineMax limits a control line from the server; INFO is the longest.
	lineMax = 64 << 10
	// messageMax limits the size of a message. API responses may be longer than what clients may publish.
	messageMax = 64 << 20

	dialWait   = 10 * time.Second // including the greeting
	writeWait  = 30 * time.Second
	answerWait = time.Minute
	// silenceMax is how long a server may send nothing, not even the answer to a PING.
	silenceMax = 30 * time.Second
)

// Client is a connection to a server.
type Client struct {
	Info wire.Info

	to    string // for errors
	conn  net.Conn
	read  *bufio.Reader
	inbox string // prefix of the subjects for replies
	last  atomic.Uint64

	writing sync.Mutex
	write   *bufio.Writer

	other atomic.Pointer[Client] // receives messages of this one: see flushes

	mu    sync.Mutex
	subs  map[string]func(*Msg) // by sid
	err   error                 // why the connection has ended
	ended chan struct{}         // closed at that moment
}

// Msg is a message received by a subscription. Header and Body are valid until the subscription's function returns.
type Msg struct {
	Subject, Reply string
	Header, Body   []byte
}

// line reads a control line. Its slices are valid until the next read.
func (c *Client) line() (verb string, args []byte, err error) {
	line, err := c.read.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		err = fmt.Errorf("the server sends a line of more than %d bytes", lineMax)
	}
	first, args, _ := bytes.Cut(bytes.TrimSpace(line), []byte(" "))
	return string(bytes.ToUpper(first)), args, err
}

// receive reads until the connection ends.
func (c *Client) receive() {
	buf := new(bytes.Buffer)
	err := error(nil)
	for err == nil {
		if err = c.await(); err == nil {
			err = c.take(buf)
		}
	}
	c.end(err)
}

// await waits until the server sends something. Before it gives up, it sends a PING.
func (c *Client) await() error {
	if to := c.other.Load(); to != nil && c.read.Buffered() == 0 {
		if err := to.send(); err != nil {
			to.end(err)
		}
	}
	for asked := false; c.read.Buffered() == 0; asked = true {
		if err := c.conn.SetReadDeadline(time.Now().Add(silenceMax)); err != nil {
			return err
		}
		_, err := c.read.Peek(1)
		if errors.Is(err, os.ErrDeadlineExceeded) && !asked {
			err = c.send([]byte("PING\r\n"))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// take reads one operation.
func (c *Client) take(buf *bytes.Buffer) error {
	verb, args, err := c.line()
	if err != nil {
		return err
	}
	switch verb {
	case "MSG", "HMSG":
		return c.message(buf, string(args), verb == "HMSG")
	case "PING":
		return c.send([]byte("PONG\r\n"))
	case "-ERR":
		return fmt.Errorf("the server reports %s", args)
	case "PONG", "INFO", "+OK":
		return nil
	}
	return fmt.Errorf("the server sends %.20q, which a client does not know", verb)
}

// message reads the rest of a message whose line is "subject sid [reply] [header size] size".
func (c *Client) message(buf *bytes.Buffer, args string, headers bool) error {
	words, sizes := strings.Fields(args), 1
	if headers {
		sizes = 2
	}
	if n := len(words) - sizes; n != 2 && n != 3 {
		return fmt.Errorf("the server sends a message with %d words in front", len(words))
	}
	size, err := strconv.Atoi(words[len(words)-1])
	header := 0
	if headers && err == nil {
		header, err = strconv.Atoi(words[len(words)-2])
	}
	if err != nil || header < 0 || size < header || size > messageMax {
		return fmt.Errorf("the server sends a message of %.40q bytes; expected at most %d", words[len(words)-sizes:], messageMax)
	}
	buf.Reset()
	if _, err := io.CopyN(buf, c.read, int64(size)+2); err != nil {
		return err
	}
	m := Msg{Subject: words[0], Header: buf.Bytes()[:header:header], Body: buf.Bytes()[header:size]}
	if len(words)-sizes == 3 {
		m.Reply = words[2]
	}
	c.mu.Lock()
	handle := c.subs[words[1]]
	c.mu.Unlock()
	if handle != nil {
		handle(&m)
	}
	return nil
}

func (c *Client) end(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = fmt.Errorf("the connection to %s has ended: %w", c.to, err)
		close(c.ended)
		_ = c.conn.Close() // it is useless now
	}
}

// Close ends the connection.
func (c *Client) Close() { c.end(net.ErrClosed) }

// send writes parts, and everything that was forwarded before.
func (c *Client) send(parts ...[]byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	return errors.Join(c.append(parts), c.write.Flush())
}

func (c *Client) append(parts [][]byte) error {
	err := c.conn.SetWriteDeadline(time.Now().Add(writeWait))
	for _, part := range parts {
		_, _ = c.write.Write(part) // the next Flush returns the error
	}
	return err
}

// Publish sends a message.
func (c *Client) Publish(subject, reply string, header, body []byte) error {
	return c.send(operation(subject, reply, header, body), header, body, lineEnd)
}

// forward queues a message from another client, which will flush this one.
func (c *Client) forward(subject, reply string, m *Msg) {
	c.writing.Lock()
	err := c.append([][]byte{operation(subject, reply, m.Header, m.Body), m.Header, m.Body, lineEnd})
	c.writing.Unlock()
	if err != nil {
		c.end(err)
	}
}

// flushes makes c flush the client to which it forwards messages, whenever c has read everything that is available.
func (c *Client) flushes(to *Client) { c.other.Store(to) }

var lineEnd = []byte("\r\n")

// operation is the line that precedes a message.
func operation(subject, reply string, header, body []byte) []byte {
	line := make([]byte, 0, 128)
	if len(header) > 0 {
		line = append(line, 'H')
	}
	line = append(append(append(line, "PUB "...), subject...), ' ')
	if reply != "" {
		line = append(append(line, reply...), ' ')
	}
	if len(header) > 0 {
		line = append(strconv.AppendInt(line, int64(len(header)), 10), ' ')
	}
	return append(strconv.AppendInt(line, int64(len(header)+len(body)), 10), lineEnd...)
}

// Subscribe calls handle for each message to a subject, until the returned function is called.
func (c *Client) Subscribe(subject string, handle func(*Msg)) (stop func(), err error) {
	sid := strconv.FormatUint(c.last.Add(1), 10)
	c.mu.Lock()
	c.subs[sid] = handle
	c.mu.Unlock()
	stop = func() {
		c.mu.Lock()
		delete(c.subs, sid)
		c.mu.Unlock()
		_ = c.send([]byte("UNSUB " + sid + "\r\n")) // if it fails, there are no subscriptions left
	}
	return stop, c.send([]byte("SUB " + subject + " " + sid + "\r\n"))
}

// reply returns a new subject for replies.
func (c *Client) reply() string { return c.inbox + strconv.FormatUint(c.last.Add(1), 10) }

var errNobody = errors.New("there is no answer")

// Request returns the first reply to a message. It waits for answerWait, unless the context has a deadline.
func (c *Client) Request(ctx context.Context, subject string, body []byte) ([]byte, error) {
	if ctx.Err() != nil { // the request would take effect although its caller reports a failure
		return nil, context.Cause(ctx)
	}
	type answer struct {
		body []byte
		err  error
	}
	answers, reply := make(chan answer, 1), c.reply()
	stop, err := c.Subscribe(reply, func(m *Msg) {
		a := answer{body: bytes.Clone(m.Body)}
		if bytes.HasPrefix(m.Header, []byte("NATS/1.0 503")) {
			a.err = errNobody
		}
		select {
		case answers <- a:
		default: // not the first one
		}
	})
	if err != nil {
		return nil, err
	}
	defer stop()
	if err := c.Publish(subject, reply, nil, body); err != nil {
		return nil, err
	}
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, answerWait, fmt.Errorf("%s does not answer within %s", c.to, answerWait))
		defer cancel()
	}
	select {
	case a := <-answers:
		return a.body, a.err
	case <-c.ended:
		return nil, c.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

package migrate

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"dunlin/internal/ops/remote"
	"dunlin/internal/proto/subject"
)

// messageMax limits the size of a message. API responses may be longer than what clients may publish.
const messageMax = 64 << 20

// tap sits between nats.go and its socket, and carries the messages of the relay past the library. nats.go keeps a
// header as a map: it would reorder the fields of stored messages, drop a header that it cannot parse, and cannot
// publish the status lines of flow control. All other operations pass through unchanged.
type tap struct {
	net.Conn
	in   *bufio.Reader
	op   bytes.Buffer        // what nats.go has yet to read of the current operation
	peer atomic.Pointer[tap] // the other side, which is flushed whenever this one has read everything

	writing sync.Mutex
	out     *bufio.Writer // a failed write ends the remote.Conn, which reports it

	handlers sync.Map // func(*rawMsg) by subscription ID
	lastID   atomic.Uint64
}

// rawMsg is a message as it was on the wire. Its content is valid until the handler returns.
type rawMsg struct {
	subject, reply string
	content        []byte // header and payload
	headerSize     int
}

func newTap(conn net.Conn) *tap {
	return &tap{Conn: conn, in: bufio.NewReaderSize(conn, remote.LineMax), out: bufio.NewWriterSize(conn, 64<<10)}
}

// Read returns the operations that are meant for nats.go, and calls the relay's handlers for the others.
func (t *tap) Read(p []byte) (int, error) {
	for t.op.Len() == 0 {
		if peer := t.peer.Load(); peer != nil && t.in.Buffered() == 0 {
			_, _ = peer.Write(nil)
		}
		if err := t.readOperation(); err != nil {
			return 0, err
		}
	}
	return t.op.Read(p)
}

// readOperation reads one operation into t.op. A message is "[H]MSG subject sid [reply] [header size] size".
func (t *tap) readOperation() error {
	line, err := t.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return fmt.Errorf("the server sends a line of more than %d bytes", remote.LineMax)
	} else if err != nil {
		return err
	}
	t.op.Write(line)
	// Other white space can be part of a subject, and so can a CR in nats-server.
	words := strings.FieldsFunc(strings.TrimRight(string(line), "\r\n"), func(r rune) bool { return r == ' ' || r == '\t' })
	if len(words) > 0 && strings.EqualFold(words[0], "MSG") {
		words = slices.Insert(words, len(words)-1, "0")
	} else if len(words) == 0 || !strings.EqualFold(words[0], "HMSG") {
		return nil
	}
	n := len(words)
	if n != 5 && n != 6 {
		return fmt.Errorf("the server sends the malformed line %.80q", line)
	}
	headerSize, err1 := strconv.Atoi(words[n-2])
	size, err2 := strconv.Atoi(words[n-1])
	if err1 != nil || err2 != nil || headerSize < 0 || size < headerSize || size > messageMax {
		return fmt.Errorf("the server sends a message of %.40q bytes; expected at most %d", words[n-2:], messageMax)
	}
	if _, err := io.CopyN(&t.op, t.in, int64(size)+2); err != nil {
		return err
	}
	content, ended := bytes.CutSuffix(t.op.Bytes()[len(line):], []byte("\r\n"))
	if !ended {
		return errors.New("the server sends a message that is longer than it says")
	}
	if handle, ok := t.handlers.Load(words[2]); ok {
		m := rawMsg{subject: string(subject.Escape([]byte(words[1]))), content: content, headerSize: headerSize}
		if n == 6 {
			m.reply = words[3]
		}
		handle.(func(*rawMsg))(&m)
		t.op.Reset()
	}
	return nil
}

// Write sends p after the messages that were forwarded before. nats.go writes only whole operations.
func (t *tap) Write(p []byte) (int, error) {
	t.writing.Lock()
	defer t.writing.Unlock()
	n, _ := t.out.Write(p) // Flush returns the same error
	return n, t.out.Flush()
}

// forward queues a message that the peer has received; the peer flushes it.
func (t *tap) forward(subject, reply string, m *rawMsg) {
	t.writing.Lock()
	defer t.writing.Unlock()
	if reply != "" {
		subject += " " + reply
	}
	if m.headerSize > 0 {
		fmt.Fprintf(t.out, "HPUB %s %d %d\r\n", subject, m.headerSize, len(m.content))
	} else {
		fmt.Fprintf(t.out, "PUB %s %d\r\n", subject, len(m.content))
	}
	_, _ = t.out.Write(m.content)
	_, _ = t.out.WriteString("\r\n")
}

// subscribe calls handle for each message to a subject, until the returned function is called.
func (t *tap) subscribe(subject string, handle func(*rawMsg)) (unsubscribe func()) {
	id := fmt.Sprint("relay", t.lastID.Add(1)) // the IDs of nats.go are numbers
	t.handlers.Store(id, handle)
	fmt.Fprintf(t, "SUB %s %s\r\n", subject, id)
	return func() {
		t.handlers.Store(id, func(*rawMsg) {}) // for messages that are on their way
		fmt.Fprintf(t, "UNSUB %s\r\n", id)
	}
}

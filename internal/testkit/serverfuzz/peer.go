package serverfuzz

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"
)

// peer is a connection to a server: a client, a leaf node or an MQTT device.
type peer struct {
	w     *world
	name  string
	conn  net.Conn
	ended chan struct{}
	leaf  bool
	plain bool // it sends nothing odd, and what it sends is not in the history

	mqttVersion byte
	packetMax   int  // that the device has asked for; 0: no limit
	diligent    bool // the device acknowledges every message

	mu       sync.Mutex
	requests int
	awaited  string // the reply subject of the last request
	response chan []byte
	caller   string   // the reply subject of the last call to fakeAPI
	replies  []string // the last reply subjects of messages that it has received
}

// repliesKept is the length of peer.replies.
const repliesKept = 16

// dial connects p, and starts a goroutine that calls read until it returns false.
func (w *world) dial(p *peer, m *machine, port uint16, read func(*peer, *bufio.Reader) bool) {
	conn, err := w.net.Host(m.addr).Dial(context.Background(), netip.AddrPortFrom(m.addr, port).String())
	if err != nil {
		w.fail("a server accepts no connections: %s: %v", m.name, err)
	}
	p.w, p.name, p.conn, p.ended = w, p.name+"@"+m.name, conn, make(chan struct{})
	w.readers.Go(func() {
		for in := bufio.NewReader(conn); read(p, in); {
		}
		if w.formed.Load() && p.plain {
			w.fail("a well-behaved client was disconnected: %s", p.name)
		}
		p.close()
		close(p.ended)
	})
}

func (w *world) connectPlainly(m *machine, user string) *peer {
	p := &peer{name: user, plain: true}
	w.dial(p, m, clientPort, (*peer).readOperation)
	p.sendf(`CONNECT {"verbose":false,"headers":true,"user":%q,"pass":%[1]q}`, user)
	p.subscribe(p.inbox()+"*", "", "inbox")
	return p
}

func (p *peer) alive() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

func (p *peer) close() { _ = p.conn.Close() } // it cannot fail

// write ignores errors: a server may disconnect a peer for what it has sent, and the reader notices that.
func (p *peer) write(data []byte) { _, _ = p.conn.Write(data) }

// send is write with a line in the history.
func (p *peer) send(data []byte) {
	if !p.plain {
		p.w.note("  %s sends %s", p.name, readable(bytes.TrimSuffix(data, []byte("\r\n"))))
	}
	p.write(data)
}

func (p *peer) sendf(format string, args ...any) { p.send(fmt.Appendf(nil, format+"\r\n", args...)) }

func (p *peer) subscribe(subject, queue, sid string) {
	switch {
	case !p.leaf:
		p.sendf("SUB %s %s", strings.TrimSuffix(subject+" "+queue, " "), sid)
	case queue == "":
		p.sendf("LS+ %s", subject)
	default:
		p.sendf("LS+ %s %s %s", subject, queue, sid) // it serves as the weight
	}
}

func (p *peer) publish(subject, reply string, header, body []byte) {
	p.send(p.encode(subject, reply, header, body))
}

func (p *peer) encode(subject, reply string, header, body []byte) []byte {
	verb, headerVerb := "PUB", "HPUB"
	if p.leaf {
		verb, headerVerb = "LMSG", "HMSG"
	}
	if reply != "" {
		subject += " " + reply
	}
	if header == nil {
		return fmt.Appendf(nil, "%s %s %d\r\n%s\r\n", verb, subject, len(body), body)
	}
	return fmt.Appendf(nil, "%s %s %d %d\r\n%s%s\r\n", headerVerb, subject, len(header), len(header)+len(body), header, body)
}

// inbox begins the reply subjects of the peer.
func (p *peer) inbox() string {
	if p.plain {
		return "_INBOX." + p.name + "."
	}
	return "in." + p.name + "."
}

// expect returns a new reply subject, and a channel for the body of the first message to it.
func (p *peer) expect() (string, <-chan []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests++
	p.awaited, p.response = fmt.Sprint(p.inbox(), p.requests), make(chan []byte, 1)
	return p.awaited, p.response
}

// request returns nil if there is no response in time.
func (p *peer) request(subject string, header, body []byte, limit time.Duration) []byte {
	reply, response := p.expect()
	p.publish(subject, reply, header, body)
	got := p.w.await(limit, response, p.ended)
	if !p.plain && got != nil {
		p.w.note("  %s gets %s", p.name, readable(got[:min(len(got), 200)]))
	}
	return got
}

// receive takes note of a well-formed message.
func (p *peer) receive(subject, sid, reply string, size int, body []byte) {
	switch {
	case len(body) > p.w.payloadMax && bytes.HasPrefix(body, []byte(willFiller)):
		p.w.fail("a will is larger than max_payload: %s got %d bytes", p.name, len(body))
	case p.plain && sid == "private" && !bytes.HasPrefix(body, []byte(bystanderBody)):
		p.w.fail("the bystander has got a message of another account: %s %s", readable(subject), readable(body))
	case !p.plain && bytes.HasPrefix(body, []byte(bystanderBody)):
		p.w.fail("a message of the bystander has left its account: %s got it", p.name)
	case p.plain && sid == "all":
		p.w.flood.add(len(subject) + size)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if subject == p.awaited {
		p.response <- body
		p.awaited = ""
	}
	if strings.HasPrefix(subject, fakeAPI+".CONSUMER.CREATE.") {
		p.caller = reply
	}
	if reply != "" && !p.plain && !strings.HasPrefix(reply, "_INBOX.a@") && !strings.HasPrefix(reply, "_INBOX.b@") {
		p.replies = append(p.replies[max(0, len(p.replies)-repliesKept+1):], reply)
	}
}

// recentReply returns the reply subject of a message that the peer has received, or "".
func (p *peer) recentReply(d dice) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := d.IntN(repliesKept); len(p.replies) > 0 {
		return p.replies[n%len(p.replies)]
	}
	return ""
}

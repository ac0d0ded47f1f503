package testkit

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"dunlin/server"
)

// StartMQTT starts a server with streams and an MQTT port. If change is not nil, it may change the options first.
func StartMQTT(t *testing.T, change func(o *server.Options)) *Server {
	o := &server.Options{MQTT: server.MQTT{Host: "127.0.0.1", Port: -1}, JetStream: true, StoreDir: t.TempDir(), HTTPPort: -1}
	if change != nil {
		change(o)
	}
	return Start(t, o)
}

// MQTT is a client for the raw protocol. If an operation fails, so does the test.
type MQTT struct {
	net.Conn
	t  testing.TB
	in *bufio.Reader
}

// OpenMQTT connects to addr without sending anything.
func OpenMQTT(t testing.TB, addr net.Addr) *MQTT {
	t.Helper()
	nc, err := net.DialTimeout("tcp", addr.String(), Patience)
	if err != nil {
		t.Fatalf("connecting: %v", err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	return MQTTOn(t, nc)
}

// MQTTOn returns a client for an existing connection.
func MQTTOn(t testing.TB, nc net.Conn) *MQTT { return &MQTT{Conn: nc, t: t, in: bufio.NewReader(nc)} }

// JoinMQTT connects with version 3.1.1 and a clean session.
func JoinMQTT(t testing.TB, addr net.Addr, id string) *MQTT {
	t.Helper()
	m := OpenMQTT(t, addr)
	m.Send(0x10, "MQTT", 4, 2, 0, 0, id)
	m.Want(0x20, 0, 0)
	return m
}

// Pack returns the body of a packet. Strings are preceded by their length, an int is one byte, and a []byte is
// unchanged.
func Pack(parts ...any) (b []byte) {
	for _, p := range parts {
		switch p := p.(type) {
		case string:
			b = append(binary.BigEndian.AppendUint16(b, uint16(len(p))), p...)
		case int:
			b = append(b, byte(p))
		case []byte:
			b = append(b, p...)
		default:
			panic(fmt.Sprintf("%T in a packet", p))
		}
	}
	return b
}

// Packet returns a complete packet: the first byte, the length, and Pack(parts).
func Packet(head int, parts ...any) []byte {
	body := Pack(parts...)
	return append(binary.AppendUvarint([]byte{byte(head)}, uint64(len(body))), body...)
}

// Send sends a packet.
func (m *MQTT) Send(head int, parts ...any) {
	m.t.Helper()
	if _, err := m.Write(Packet(head, parts...)); err != nil {
		m.t.Fatalf("sending: %v", err)
	}
}

// Read returns the next packet.
func (m *MQTT) Read() []byte {
	m.t.Helper()
	p, err := m.read()
	if err != nil {
		m.t.Fatalf("no packet came: %v", err)
	}
	return p
}

func (m *MQTT) read() ([]byte, error) {
	if err := m.SetReadDeadline(time.Now().Add(Patience)); err != nil {
		return nil, err
	}
	head, err := m.in.ReadByte()
	if err != nil {
		return nil, err
	}
	n, err := binary.ReadUvarint(m.in)
	if err != nil {
		return nil, err
	}
	body := make([]byte, n)
	_, err = io.ReadFull(m.in, body)
	return append(binary.AppendUvarint([]byte{head}, n), body...), err
}

// Want reads a packet and compares it.
func (m *MQTT) Want(head int, parts ...any) {
	m.t.Helper()
	if got, want := m.Read(), Packet(head, parts...); string(got) != string(want) {
		m.t.Fatalf("got the packet\n%s, expected\n%s", shown(got), shown(want))
	}
}

// Acked is Want for a connection that may end. It returns false in that case.
func (m *MQTT) Acked(head int, parts ...any) bool {
	m.t.Helper()
	got, err := m.read()
	var late net.Error
	if errors.As(err, &late) && late.Timeout() {
		m.t.Fatalf("no packet came, and the connection is open: %v", err)
	}
	if want := Packet(head, parts...); err == nil && string(got) != string(want) {
		m.t.Fatalf("got the packet\n%s, expected\n%s", shown(got), shown(want))
	}
	return err == nil
}

func shown(p []byte) string {
	return fmt.Sprintf("% x  %s", p, strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '.'
		}
		return r
	}, string(p)))
}

// Closed expects the server to close the connection without sending another packet.
func (m *MQTT) Closed() {
	m.t.Helper()
	p, err := m.read()
	var late net.Error
	if err == nil || errors.As(err, &late) && late.Timeout() {
		m.t.Fatalf("the connection is open; got %s", shown(p))
	}
}

// Sync waits until the server has processed everything sent so far.
func (m *MQTT) Sync() {
	m.t.Helper()
	m.Send(0xc0)
	m.Want(0xd0)
}

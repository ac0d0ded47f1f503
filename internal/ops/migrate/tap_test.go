package migrate

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"

	"dunlin/internal/ops/remote"
)

// script is a connection that reads what a server has sent, and records what is written.
type script struct {
	net.Conn
	in  io.Reader
	out bytes.Buffer
}

func (s *script) Read(p []byte) (int, error)  { return s.in.Read(p) }
func (s *script) Write(p []byte) (int, error) { return s.out.Write(p) }

// split reads in through a tap whose first subscription forwards to another tap. It returns what nats.go gets, and what
// the other server gets.
func split(in io.Reader) (passed, forwarded string, err error) {
	other := new(script)
	from, to := newTap(&script{in: in}), newTap(other)
	from.peer.Store(to)
	from.subscribe("a", func(m *rawMsg) { to.forward(m.subject, m.reply, m) })
	text, err := io.ReadAll(from)
	_, _ = to.Write(nil)
	return string(text), other.out.String(), err
}

func TestTapSplitsOperations(t *testing.T) {
	const own = "INFO {}\r\n+OK\r\nping\r\nPONG\n\r\n-ERR 'Slow Consumer'\r\nMSG a 1 r 0\r\n\r\nHMSG a 1 12 17\r\nNATS/1.0\r\n\r\nhello\r\n" +
		"MSG a 1 18\r\nMSG a relay1 0\r\n\r\n\r\n" // a payload that looks like an operation
	for input, want := range map[string]string{
		"MSG a relay1 5\r\nhello\r\n":                            "PUB a 5\r\nhello\r\n",
		"MSG a\u00a0b\rc relay1 0\r\n\r\n":                       "PUB a\u00a0b%0Dc 0\r\n\r\n",
		"msg a relay1 r 0\r\n\r\n":                               "PUB a r 0\r\n\r\n",
		"HMSG a relay1 12 17\r\nNATS/1.0\r\n\r\nhello\r\n":       "HPUB a 12 17\r\nNATS/1.0\r\n\r\nhello\r\n",
		"HMSG a relay1 r 21 21\r\nNATS/1.0 100 Flow\r\n\r\n\r\n": "HPUB a r 21 21\r\nNATS/1.0 100 Flow\r\n\r\n\r\n",
	} {
		passed, forwarded, err := split(strings.NewReader(own + input + own))
		if err != nil || passed != own+own || forwarded != want {
			t.Errorf("%q: %v; passed %q, forwarded %q", input, err, passed, forwarded)
		}
	}
}

func TestTapRefusesMalformedOperations(t *testing.T) {
	for input, want := range map[string]string{
		"MSG a relay1 5\r\nhellooo\r\n": "longer than it says", "MSG a 1 -5\r\n": "message of", "MSG\r\n": "malformed", "HMSG a 1 5\r\n": "malformed",
		"MSG a 1 99999999999999999999\r\n": "message of", "MSG a 1 67108865\r\n": "message of", "HMSG a 1 6 5\r\n": "message of",
		"INFO " + strings.Repeat("x", remote.LineMax) + "\r\n": "line of more than",
		"INFO": "<nil>", "": "<nil>", "MSG a relay1 5\r\nhel": "<nil>", // the end of the connection
	} {
		passed, forwarded, err := split(strings.NewReader(input))
		if !strings.Contains(fmt.Sprint(err), want) || passed+forwarded != "" {
			t.Errorf("%.40q: %v, want %s; passed %q, forwarded %q", input, err, want, passed, forwarded)
		}
	}
}

// FuzzTap: whatever a server sends, and however it is split, the operations are the same and nothing panics.
func FuzzTap(f *testing.F) {
	f.Add([]byte("INFO {}\r\nPING\r\nMSG a 1 5\r\nhello\r\nHMSG a relay1 q 2 3\r\nabc\r\n-ERR 'x'\r\n"))
	f.Add([]byte("MSG a 1 -1\r\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		whole := fmt.Sprint(split(bytes.NewReader(data)))
		if single := fmt.Sprint(split(iotest.OneByteReader(bytes.NewReader(data)))); whole != single {
			t.Errorf("in one piece %q; byte by byte %q", whole, single)
		}
	})
}

package conformance

import (
	"flag"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// relay forwards connections to a port, and can be interrupted.
type relay struct {
	net.Listener
	target string
	mu     sync.Mutex
	down   bool
	conns  []net.Conn
}

// through creates a relay to a port.
func through(t *testing.T, port int) *relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	r := &relay{Listener: l, target: fmt.Sprint("127.0.0.1:", port)}
	var all sync.WaitGroup
	all.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { r.serve(in) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		r.set(true)
		all.Wait()
	})
	return r
}

func (r *relay) port() int { return r.Addr().(*net.TCPAddr).Port }

// set interrupts the relay, or restores it.
func (r *relay) set(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = down
	for _, c := range r.conns {
		_ = c.Close()
	}
	r.conns = nil
}

func (r *relay) serve(in net.Conn) {
	defer func() { _ = in.Close() }()
	out, err := net.Dial("tcp", r.target)
	if err != nil {
		return
	}
	defer func() { _ = out.Close() }()
	r.mu.Lock()
	down := r.down
	r.conns = append(r.conns, in, out)
	r.mu.Unlock()
	if down {
		return
	}
	var both sync.WaitGroup
	for _, way := range [][2]net.Conn{{in, out}, {out, in}} {
		both.Go(func() {
			_, _ = io.Copy(way[0], way[1]) // ends with either side
			_, _ = way[0].Close(), way[1].Close()
		})
	}
	both.Wait()
}

var cuts = flag.Int("cuts", 10, "how often TestLeafCopies cuts the path to the hub")

// TestLeafCopies: streams on either side of a leaf node connection have mirrors and are sources on the other. However
// often the connection is interrupted, the copies finally have every message once, in order.
func TestLeafCopies(t *testing.T) {
	long(t, "it cuts the link ten times under load")
	over(t, pairs(), func(t *testing.T, kinds composition) {
		hub, port := serveHub(t, kinds[0], "jetstream { store_dir: js, domain: hub }", "")
		path := through(t, port)
		leaf := serveLeaf(t, kinds[2], "server_name: edge\njetstream { store_dir: js, domain: edge }", fmt.Sprintf("{ url: \"nats-leaf://127.0.0.1:%d\" }", path.port()))
		sides := map[string]*served{"hub": hub, "edge": leaf}
		streams := map[string]jetstream.JetStream{}
		for domain, s := range sides {
			js, err := jetstream.New(dial(t, s))
			must(t, err)
			streams[domain] = js
			_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S" + domain, Subjects: []string{domain + ".*"}})
			must(t, err)
		}
		for domain, other := range map[string]string{"hub": "edge", "edge": "hub"} {
			_, err := streams[domain].CreateStream(t.Context(), jetstream.StreamConfig{Name: "MIRROR", Mirror: &jetstream.StreamSource{Name: "S" + other, Domain: other}})
			must(t, err)
			_, err = streams[domain].CreateStream(t.Context(), jetstream.StreamConfig{Name: "SOURCED", Sources: []*jetstream.StreamSource{{Name: "S" + other, Domain: other}}})
			must(t, err)
		}
		const each = 50
		for i := range *cuts {
			for n := range each {
				for domain, js := range streams {
					_, err := js.Publish(t.Context(), domain+".x", fmt.Append(nil, i*each+n))
					must(t, err)
				}
				if n == each/2 {
					path.set(true)
				}
			}
			path.set(false)
			if i%2 == 0 { // otherwise it is interrupted again, whether they have connected or not
				known(t, streams["hub"].Conn(), streams["edge"].Conn())
			}
		}
		for domain, other := range map[string]string{"hub": "edge", "edge": "hub"} {
			for _, name := range []string{"MIRROR", "SOURCED"} {
				s, err := streams[domain].Stream(t.Context(), name)
				must(t, err)
				// If nats-server's request for a consumer is lost in a cut, it sends the next one after 40 seconds.
				within(t, 40*time.Second+formed, fmt.Sprintf("%s of %s has all messages of %s", name, domain, other), func() bool {
					info, err := s.Info(t.Context())
					return err == nil && info.State.Msgs >= uint64(*cuts*each)
				})
				for seq := range uint64(*cuts * each) {
					m, err := s.GetMsg(t.Context(), seq+1)
					must(t, err)
					if string(m.Data) != fmt.Sprint(seq) || m.Subject != other+".x" {
						t.Fatalf("message %d of %s at %s is %q of %s", seq+1, name, domain, m.Data, m.Subject)
					}
				}
			}
		}
	})
}

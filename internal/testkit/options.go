package testkit

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"dunlin/server"
)

// StartStreams returns a server with streams in dir, and a client.
func StartStreams(t *testing.T, dir string) (*Server, jetstream.JetStream) {
	t.Helper()
	s := Start(t, &server.Options{JetStream: true, StoreDir: dir, HTTPPort: -1})
	return s, JetStream(t, s)
}

// StartFromConfig starts a server from the text of a configuration file.
func StartFromConfig(t *testing.T, name, conf string) *Server {
	t.Helper()
	file := filepath.Join(t.TempDir(), "server.conf")
	conf = fmt.Sprintf("server_name: %s\nserver_tags: [%[1]s]\nlisten: \"127.0.0.1:-1\"\n%s", name, conf)
	if err := os.WriteFile(file, []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	opts, err := server.LoadOptions(file)
	if err != nil {
		t.Fatal(err)
	}
	return Start(t, opts)
}

// JetStreamBlock returns the configuration for streams in a temporary directory.
func JetStreamBlock(t *testing.T) string {
	return fmt.Sprintf("jetstream { store_dir: %q }\n", t.TempDir())
}

// WebSocketOptions returns the options of a server with a WebSocket port without TLS.
func WebSocketOptions(change ...func(*server.WebSocket)) *server.Options {
	o := &server.Options{WebSocket: server.WebSocket{Port: -1, NoTLS: true}}
	for _, fn := range change {
		fn(&o.WebSocket)
	}
	return o
}

// Reload applies a changed copy of opts, and returns the copy.
func Reload(t *testing.T, s *Server, opts *server.Options, change func(o *server.Options)) *server.Options {
	t.Helper()
	next := Local(opts)
	change(next)
	if err := s.ReloadOptions(next); err != nil {
		t.Fatalf("reload: %v", err)
	}
	return next
}

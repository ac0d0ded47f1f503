package server_test

import (
	"fmt"
	"net"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestStreamsOutOfFiles: clients use all files that the process may open. A stream whose segment has no file yet
// continues, and writes the file when possible.
func TestStreamsOutOfFiles(t *testing.T) {
	testkit.NothingLeft(t)
	const files, msgs = 64, 100
	s := startChild(t, childOrder{Files: files, Options: server.Options{JetStream: true, StoreDir: t.TempDir()}})
	nc := testkit.Must[*nats.Conn](t)(nats.Connect("nats://" + s.addr))
	defer nc.Close()
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
	ctx := t.Context()
	stream := testkit.Must[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}))
	var crowd []net.Conn
	for range files {
		crowd = append(crowd, testkit.Must[net.Conn](t)(net.DialTimeout("tcp", s.addr, testkit.Patience)))
	}
	testkit.Eventually(t, "the server has no file left", func() bool { return s.logged("Cannot accept a client") > 0 })
	for i := range msgs { // more than can wait in memory
		testkit.Must[*jetstream.PubAck](t)(js.Publish(ctx, "s", fmt.Appendf(make([]byte, 16<<10), "%d", i)))
	}
	for _, nc := range crowd {
		_ = nc.Close()
	}
	for i := range msgs {
		m := testkit.Must[*jetstream.RawStreamMsg](t)(stream.GetMsg(ctx, uint64(i+1)))
		if got := string(m.Data[16<<10:]); got != fmt.Sprint(i) {
			t.Fatalf("message %d is %q", i, got)
		}
	}
}

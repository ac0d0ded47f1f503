package server_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/servertest"
)

// TestClientsReadWhatTheyWrite: on each server of a cluster, clients write values to a bucket with three replicas and
// read them at once, while its leader changes.
func TestClientsReadWhatTheyWrite(t *testing.T) {
	t.Parallel()
	ctx, servers := t.Context(), servertest.RunCluster(t, nil)
	connect := func(i int) (*nats.Conn, jetstream.JetStream) {
		nc := testkit.Must[*nats.Conn](t)(nats.Connect(servers[i].ClientURL()))
		t.Cleanup(nc.Close)
		return nc, testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
	}
	nc, js := connect(0)
	testkit.Must[jetstream.KeyValue](t)(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", Replicas: 3}))
	var clients sync.WaitGroup
	for i := range 9 {
		_, js := connect(i % 3)
		bucket := testkit.Must[jetstream.KeyValue](t)(js.KeyValue(ctx, "B"))
		clients.Go(func() {
			key := fmt.Sprint("key", i)
			read := 0
			defer func() {
				if read < 50 {
					t.Errorf("client %d could only write %d values", i, read)
				}
			}()
			for n := range 100 {
				revision, err := bucket.Put(ctx, key, fmt.Append(nil, n))
				if err != nil {
					continue // the leader has just changed
				}
				read++
				if e, err := bucket.Get(ctx, key); err != nil || e.Revision() != revision {
					t.Errorf("client %d reads %v, %v after it has written revision %d", i, e, err, revision)
				}
			}
		})
	}
	for range 3 {
		_, _ = nc.Request("$JS.API.STREAM.LEADER.STEPDOWN.KV_B", nil, nats.DefaultTimeout) // there may be no leader at this moment
	}
	clients.Wait()
}

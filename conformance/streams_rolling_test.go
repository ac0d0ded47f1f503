package conformance

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// TestReplicatedStreamsUpgrade: three servers of the last release share a stream and a key-value bucket. Each in turn
// is replaced by today's version once the previous one is healthy, and one of them is temporarily downgraded. Clients
// publish, read, acknowledge and write keys in the meantime. Nothing that was acknowledged is lost or duplicated, and a
// retry succeeds after an error.
func TestReplicatedStreamsUpgrade(t *testing.T) {
	afterRelease(t, lastStreams)
	t.Parallel()
	c := serveCluster(t, "ooo", setup{node: withStreams, seedAll: true})
	streamsAt(t, c, 0)
	c.healthy()
	j := newJobs(t, c.nodes[0], 3)
	var all sync.WaitGroup
	defer all.Wait()
	defer j.stop()
	for n := range 3 {
		all.Go(func() { j.publish(n) })
		all.Go(j.work)
	}
	keys := j.newKeys(3)
	all.Go(keys.write)
	j.goOn()
	for _, step := range []struct {
		node int
		to   byte
	}{{0, 'd'}, {1, 'd'}, {1, 'o'}, {1, 'd'}, {2, 'd'}} {
		c.nodes[step.node].Stop()
		keys.goOn() // a majority is left
		c.replace(step.node, step.to)
		c.healthy()
		j.goOn()
		keys.goOn()
	}
	j.finish(formed)
	j.stop()
	all.Wait()
	j.check()
	keys.check()
}

// healthy waits until every server reports that the next one may be restarted.
func (c *cluster) healthy() {
	c.t.Helper()
	for i, n := range c.nodes {
		within(c.t, time.Minute, fmt.Sprintf("node %d is healthy", i), func() bool {
			answer, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/healthz", n.HTTP))
			return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
		})
	}
}

// keys writes increasing numbers to a key. Each write names the previous revision.
type keys struct {
	j  *jobs
	kv jetstream.KeyValue

	mu       sync.Mutex
	value    int
	revision uint64
}

func (j *jobs) newKeys(replicas int) *keys {
	j.t.Helper()
	kv, err := j.js.CreateKeyValue(j.ctx, jetstream.KeyValueConfig{Bucket: "KEYS", Replicas: replicas})
	must(j.t, err)
	return &keys{j: j, kv: kv}
}

// write writes the next number. Without a response, it checks whether the value has changed.
func (k *keys) write() {
	for k.j.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(k.j.ctx, time.Second)
		revision, err := k.kv.Update(ctx, "key", []byte(strconv.Itoa(k.value+1)), k.revision)
		if err != nil {
			var e jetstream.KeyValueEntry
			if e, err = k.kv.Get(ctx, "key"); err == nil {
				revision = e.Revision()
				if got := string(e.Value()); revision > k.revision && got != strconv.Itoa(k.value+1) {
					k.j.t.Errorf("the key has the value %s in revision %d, after %d in %d", got, revision, k.value, k.revision)
				}
			}
		}
		cancel()
		if err == nil && revision > k.revision {
			k.mu.Lock()
			k.value, k.revision = k.value+1, revision
			k.mu.Unlock()
		}
	}
}

// goOn waits until the key has changed a few times.
func (k *keys) goOn() {
	k.j.t.Helper()
	count := func() int {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.value
	}
	before := count()
	within(k.j.t, formed, "the key changes", func() bool { return count() > before+20 })
}

// check compares the key with what the writer was told.
func (k *keys) check() {
	e, err := k.kv.Get(k.j.t.Context(), "key")
	must(k.j.t, err)
	if e.Revision() < k.revision || e.Revision() == k.revision && string(e.Value()) != strconv.Itoa(k.value) {
		k.j.t.Errorf("the key has the value %s in revision %d, and was acknowledged as %d in %d", e.Value(), e.Revision(), k.value, k.revision)
	}
}

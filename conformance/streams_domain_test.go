package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// beside starts a cluster in which servers of both kinds have JetStream. Dunlin's use a separate domain.
func beside(t *testing.T, kinds composition) *cluster {
	t.Helper()
	return serveCluster(t, kinds, setup{
		nats: withStreams, dunlin: "jetstream { store_dir: js, max_mem: 64MB, max_file: 256MB, domain: new }", seedAll: true,
	})
}

// inDomain returns a client of a node once it can reach the streams of a domain.
func inDomain(t *testing.T, c *cluster, node int, domain string) jetstream.JetStream {
	t.Helper()
	if domain == "" {
		return streamsAt(t, c, node)
	}
	js, err := jetstream.NewWithDomain(c.dial(node), domain)
	must(t, err)
	within(t, formed, "the servers of the domain have a leader", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		info, err := js.AccountInfo(ctx)
		return err == nil && info.Domain == domain
	})
	return js
}

// TestStreamsBesideStreams: clients of every server use streams on both kinds of servers. The streams have the same
// names.
func TestStreamsBesideStreams(t *testing.T) {
	long(t, "it starts two clusters of six servers")
	if *real || *update {
		t.Skip("it is about streams of Dunlin")
	}
	over(t, []composition{"nnnddd", "nnn/ddd"}, func(t *testing.T, kinds composition) {
		c := beside(t, kinds)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		for prefix, domain := range map[string]string{"s": "", "d": "new"} {
			for _, node := range []int{0, 3} {
				js, name := inDomain(t, c, node, domain), string("ND"[node/3])
				usesStream(t, ctx, js, jetstream.StreamConfig{Name: name, Subjects: []string{prefix + name + ".>"}, Replicas: 3})
				usesValues(t, ctx, js)
				must(t, js.DeleteKeyValue(ctx, "B"))
				must(t, js.DeleteObjectStore(ctx, "O"))
			}
		}
	})
}

// TestStreamsMoveInCluster moves a stream from nats-server to Dunlin, with a mirror over a leaf node connection, while
// clients publish, read and acknowledge.
func TestStreamsMoveInCluster(t *testing.T) {
	long(t, "it migrates a cluster under load")
	t.Parallel()
	if *real || *update {
		t.Skip("it is about streams of Dunlin")
	}
	c := beside(t, "nnnddd")
	placesThree(t, streamsAt(t, c, 0))
	moved := inDomain(t, c, 3, "new")
	placesThree(t, moved)
	j := newJobs(t, c.nodes[0], 1)
	var publishers, workers sync.WaitGroup
	moving, move := context.WithCancel(j.ctx)
	defer move()
	for n := range 3 {
		publishers.Go(func() { j.publish(n) })
		workers.Go(func() { j.workUntil(moving, j.js) })
	}
	j.goOn()

	old, mirror := filepath.Join(t.TempDir(), "old.json"), filepath.Join(t.TempDir(), "mirror.json")
	var config map[string]any
	must(t, json.Unmarshal([]byte(natsCLI(t, c.nodes[0], 0, "stream", "info", "JOBS", "--json")), &struct{ Config *map[string]any }{&config}))
	save := func(file string) {
		text, err := json.Marshal(config)
		must(t, err)
		must(t, os.WriteFile(file, text, 0o600))
	}
	config["num_replicas"] = 3
	save(old)
	delete(config, "subjects")
	config["mirror"] = map[string]any{"name": "JOBS", "external": map[string]any{"api": "$JS.API"}}
	save(mirror)
	natsCLI(t, c.nodes[3], 0, "--js-domain=new", "stream", "add", "--config", mirror)
	last := func(js jetstream.JetStream) uint64 {
		s, err := js.Stream(j.ctx, "JOBS")
		must(t, err)
		return s.CachedInfo().State.LastSeq
	}
	within(t, formed, "the mirror has nearly all messages", func() bool { return last(moved)+100 > last(j.js) })
	j.goOn()

	natsCLI(t, c.nodes[0], 0, "stream", "edit", "JOBS", "--subjects=moved.JOBS", "-f")
	within(t, formed, "the mirror has all messages", func() bool { return last(moved) == last(j.js) })
	first := last(moved) + 1
	natsCLI(t, c.nodes[3], 0, "--js-domain=new", "stream", "edit", "JOBS", "--config", old, "-f")

	within(t, formed, "all old messages are done", j.done)
	move()
	workers.Wait()
	natsCLI(t, c.nodes[3], 0, "--js-domain=new", "consumer", "add", "JOBS", "w", "--pull", "--ack=explicit", fmt.Sprint("--deliver=", first), "--defaults")
	j.js = moved
	natsCLI(t, c.nodes[0], 0, "stream", "rm", "JOBS", "-f")
	for range 3 {
		workers.Go(j.work)
	}
	j.goOn()
	j.finish(formed)
	j.stop()
	publishers.Wait()
	workers.Wait()
	j.check()
}

// TestStreamsStayBeside: calls without a domain go to nats-server, even while Dunlin restarts and nats-server is not
// running. After nats-server has been removed for good, a reload makes Dunlin answer them.
func TestStreamsStayBeside(t *testing.T) {
	t.Parallel()
	if *real || *update {
		t.Skip("it is about streams of Dunlin")
	}
	c := beside(t, "nnnddd")
	inDomain(t, c, 3, "new")
	inDomain(t, c, 5, "")
	for _, n := range c.nodes[:3] {
		n.Stop()
	}
	c.nodes[3].Stop()
	c.replace(3, 'd')
	info := func(js jetstream.JetStream) error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.AccountInfo(ctx)
		return err
	}
	inDomain(t, c, 3, "new")
	plain, err := jetstream.New(c.dial(3))
	must(t, err)
	if err := info(plain); err == nil {
		t.Error("Dunlin answers for a nats-server that is away")
	}
	for _, n := range c.nodes[3:] {
		must(t, n.Signal(syscall.SIGHUP))
	}
	within(t, formed, "Dunlin answers calls without a domain", func() bool { return info(plain) == nil })
	inDomain(t, c, 4, "new")
}

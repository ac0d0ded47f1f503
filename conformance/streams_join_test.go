package conformance

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go/jetstream"
)

// TestStreamsJoinCluster: a single server of the last release has a stream. It becomes one of three servers of today's
// version, the stream gets two more replicas, and then the first server is lost. In the meantime, clients publish, read
// and acknowledge.
func TestStreamsJoinCluster(t *testing.T) {
	afterRelease(t, lastStreams)
	t.Parallel()
	first := serveBy(t, have(t, lastStreams), fmt.Sprintf("jetstream { store_dir: %q }", t.TempDir()))
	j := newJobs(t, first, 1)
	var all sync.WaitGroup
	for n := range 3 {
		all.Go(func() { j.publish(n) })
		all.Go(j.work)
	}
	j.goOn()
	first.Stop()

	var ports []int
	var routes []string
	for range 3 {
		port, err := target.FreePort()
		must(t, err)
		ports, routes = append(ports, port), append(routes, fmt.Sprintf(`"nats-route://127.0.0.1:%d"`, port))
	}
	join := func(i int) string {
		return fmt.Sprintf("cluster {\n name: C\n listen: \"127.0.0.1:%d\"\n routes: [%s]\n}\n", ports[i], strings.Join(routes, ", "))
	}
	first.binary = have(t, binary)
	first.config.Text += join(0)
	first.start()
	for i := 1; i < 3; i++ {
		serveBy(t, have(t, binary), fmt.Sprintf("server_name: S%d\njetstream { store_dir: %q }\n%s", i+1, t.TempDir(), join(i)))
	}
	j.goOn()
	within(t, formed, "the stream has three replicas", func() bool {
		ctx, cancel := context.WithTimeout(j.ctx, 5*time.Second)
		defer cancel()
		s, err := j.js.UpdateStream(ctx, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.>"}, Replicas: 3})
		if err != nil {
			return false
		}
		current := 0
		for _, r := range s.CachedInfo().Cluster.Replicas {
			if r.Current {
				current++
			}
		}
		return current == 2
	})
	j.goOn()
	must(t, first.Signal(syscall.SIGKILL))
	<-first.Ended()
	j.goOn()
	j.finish(time.Minute)
	j.stop()
	all.Wait()
	j.check()
}

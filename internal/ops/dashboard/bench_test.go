//go:build unix

package dashboard_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"runtime/metrics"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/server"
	"dunlin/servertest"
)

const (
	costServers     = 5
	costConnections = 10_000
	costStreams     = 1_000
)

// BenchmarkDashboardCost measures what an open page costs each of five servers with 10,000 connections and 1,000
// streams: the share of a core, and the memory allocated for a response, which is the maximum that it can need. All
// servers are in this process.
func BenchmarkDashboardCost(b *testing.B) {
	servers := costly(b)
	base := "http://" + servers[0].MonitorAddr().String()
	for _, page := range []struct {
		name, path string
		every      time.Duration
	}{
		{"overview", "/ui/data/overview", 5 * time.Second}, {"map", "/ui/data/map", 3 * time.Second},
		{"connections", "/ui/data/connections?sort=msgs_to", 5 * time.Second},
		{"streams", "/ui/data/streams", 10 * time.Second}, {"audit", "/auditz", time.Minute},
	} {
		b.Run(page.name, func(b *testing.B) {
			before, used := allocated(), processor(b)
			size := int64(0)
			for b.Loop() {
				answer, err := http.Get(base + page.path)
				if err != nil {
					b.Fatal(err)
				}
				size, err = io.Copy(io.Discard, answer.Body)
				if answer.Body.Close(); err != nil || answer.StatusCode != http.StatusOK {
					b.Fatal(answer.Status, err)
				}
			}
			one := (processor(b) - used) / time.Duration(b.N)
			b.ReportMetric(100*one.Seconds()/page.every.Seconds()/costServers, "%core/server")
			b.ReportMetric(float64(allocated()-before)/float64(b.N)/costServers/1e6, "MB/server")
			b.ReportMetric(float64(size)/1e3, "kB/answer")
		})
	}
}

// processor returns the processor time used by this process.
func processor(b *testing.B) time.Duration {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		b.Fatal(err)
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// allocated returns the total number of bytes that this process has allocated on the heap.
func allocated() uint64 {
	s := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

// costly starts the servers of the benchmark.
func costly(b *testing.B) []*server.Server {
	b.Helper()
	var servers []*server.Server
	for i := range costServers {
		o := &server.Options{ServerName: fmt.Sprint("n", i+1), JetStream: true, StoreDir: b.TempDir(), HTTPHost: "127.0.0.1", HTTPPort: -1, PingInterval: time.Hour}
		o.Cluster = server.Cluster{Name: "bench", Host: "127.0.0.1", Port: -1}
		for _, s := range servers {
			o.Cluster.Routes = append(o.Cluster.Routes, &url.URL{Scheme: "nats", Host: s.ClusterAddr().String()})
		}
		servers = append(servers, servertest.Run(b, o))
	}
	ctx, cancel := context.WithTimeout(b.Context(), 5*time.Minute)
	defer cancel()
	nc, err := nats.Connect(servers[0].Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		b.Fatal(err)
	}
	for i := range costStreams {
		config := jetstream.StreamConfig{Name: fmt.Sprint("S", i), Subjects: []string{fmt.Sprint("s.", i)}, Storage: jetstream.MemoryStorage}
		for _, err = js.CreateStream(ctx, config); err != nil && ctx.Err() == nil && i == 0; { // until there is a leader
			_, err = js.CreateStream(ctx, config)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	var all sync.WaitGroup
	for _, s := range servers {
		all.Go(func() {
			for range costConnections / costServers {
				c, err := s.InProcessConn() // which does not need a file
				if err != nil {
					b.Error(err)
					return
				}
				b.Cleanup(func() { c.Close() })
				in := bufio.NewReaderSize(c, 2048)
				_, err = fmt.Fprint(c, "CONNECT {\"verbose\":false,\"name\":\"idle\"}\r\nSUB idle 1\r\nPING\r\n")
				for line := ""; err == nil && !strings.HasPrefix(line, "PONG"); {
					line, err = in.ReadString('\n')
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	return servers
}

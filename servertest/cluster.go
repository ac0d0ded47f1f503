package servertest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"dunlin/server"
)

const (
	clusterSize = 3
	clusterMax  = 30 * time.Second // for the servers to elect a leader
	clusterLook = 10 * time.Millisecond
)

// RunCluster starts a cluster of three servers, n1 to n3, and shuts it down when the test ends. The servers use opts,
// which may be nil, but each has its own ports, name and folder. When it returns, the cluster is ready for streams with
// up to three replicas. To test how clients handle a failure, stop one of the servers.
func RunCluster(t testing.TB, opts *server.Options) []*server.Server {
	t.Helper()
	opts = Local(opts)
	dir := opts.StoreDir
	if dir == "" {
		dir = t.TempDir()
	}
	var servers []*server.Server
	for i := range clusterSize {
		o := opts.Clone()
		o.ServerName = fmt.Sprint("n", i+1)
		o.JetStream, o.StoreDir = true, filepath.Join(dir, o.ServerName)
		o.HTTPHost, o.HTTPPort, o.HTTPBasePath = "127.0.0.1", -1, ""
		o.Cluster.Host, o.Cluster.Port = "127.0.0.1", -1
		o.Cluster.Name = cmp.Or(o.Cluster.Name, "test")
		for _, s := range servers {
			o.Cluster.Routes = append(o.Cluster.Routes, &url.URL{Scheme: "nats", Host: s.ClusterAddr().String()})
		}
		servers = append(servers, Run(t, o))
	}
	ctx, cancel := context.WithTimeout(t.Context(), clusterMax)
	defer cancel()
	look := time.NewTicker(clusterLook)
	defer look.Stop()
	for _, s := range servers {
		for !together(ctx, s) {
			select {
			case <-look.C:
			case <-ctx.Done():
				t.Fatalf("server %s does not share streams with the others after %s", s.Name(), clusterMax)
			}
		}
	}
	return servers
}

// together reports whether a server knows all other servers with JetStream, and their leader.
func together(ctx context.Context, s *server.Server) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.MonitorAddr().String()+"/jsz", nil)
	if err != nil {
		return false
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	var jsz struct {
		Meta struct {
			Leader string `json:"leader"`
			Size   int    `json:"cluster_size"`
		} `json:"meta_cluster"`
	}
	return json.NewDecoder(answer.Body).Decode(&jsz) == nil && jsz.Meta.Leader != "" && jsz.Meta.Size == clusterSize
}

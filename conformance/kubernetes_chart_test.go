package conformance

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// What the official NATS Helm chart expects of the server's container.
const (
	chartStartup   = "/healthz"
	chartReadiness = "/healthz?js-server-only=true"
	chartLiveness  = "/healthz?js-enabled-only=true"
	chartProgram   = "nats-server" // of the preStop hook

	// The chart writes JSON with unquoted variables and sizes. Only ports, directories and the grace period are the test's.
	chartConfig = `{
  "cluster": {"name": "nats", "no_advertise": true, "host": "127.0.0.1", "port": %d, "routes": [%s]},
  "http_port": %d,
  "jetstream": {"max_file_store": 10Gi, "max_memory_store": 0, "store_dir": %q},
  "lame_duck_duration": "30s",
  "lame_duck_grace_period": "10ms",
  "pid_file": %q,
  "host": "127.0.0.1",
  "port": %d,
  "server_name": $SERVER_NAME
}`
)

// chartValues has the chart's keys that values.yaml may use. The chart merges "merge" into objects of Kubernetes.
type chartValues struct {
	Config struct {
		Cluster struct {
			Enabled  bool
			Replicas int
		}
		JetStream struct{ Enabled bool }
	}
	Container struct {
		Image struct{ Repository, Tag string }
		Merge core.Container
	}
	PodTemplate struct {
		TopologySpreadConstraints map[string]core.TopologySpreadConstraint
		Merge                     core.PodTemplateSpec
	}
	StatefulSet struct{ Merge apps.StatefulSet }
}

func readChartValues(t *testing.T) (v chartValues) {
	t.Helper()
	text, err := os.ReadFile("../deploy/kubernetes/values.yaml")
	must(t, err)
	must(t, yaml.UnmarshalStrict(text, &v))
	return v
}

// TestChartImages: each image can write to the chart's volumes, and has the program of its hook.
func TestChartImages(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../deploy/Dockerfile")
	must(t, err)
	users, last := map[string]string{}, ""
	for line := range strings.Lines(string(text)) {
		switch words := strings.Fields(line); {
		case strings.HasPrefix(line, "FROM "):
			last = words[len(words)-1]
		case strings.HasPrefix(line, "USER "):
			users[last] = words[1]
		}
	}
	if users["helm"] != "0:0" {
		t.Errorf("the image for the chart's own values runs as %q, but its volumes belong to root", users["helm"])
	}
	pod := readChartValues(t).PodTemplate.Merge.Spec.SecurityContext
	if owner := fmt.Sprintf("%d:%d", *pod.RunAsUser, *pod.FSGroup); users[last] != owner {
		t.Errorf("the default image runs as %q, but values.yaml gives the volumes to %s", users[last], owner)
	}
	for _, want := range []string{"ln -s dunlin /out/bin/" + chartProgram, "COPY .* /out/bin/ /usr/local/bin/", "ENV PATH=/usr/local/bin"} {
		if !regexp.MustCompile(want).Match(text) {
			t.Errorf("the hook does not find %s: the Dockerfile lacks %q", chartProgram, want)
		}
	}
}

// chartPod is a server with the directories that the chart mounts.
type chartPod struct {
	kubernetesPod
	dir string
}

func chartPods(t *testing.T, count int) []*chartPod {
	t.Helper()
	var pods []*chartPod
	for _, p := range kubernetesPods(t, &manifests{set: apps.StatefulSet{Spec: apps.StatefulSetSpec{Replicas: new(int32(count))}}}) {
		p.name = "nats" + p.name
		pod := &chartPod{p, t.TempDir()}
		must(t, os.MkdirAll(pod.path("data/lost+found"), 0o700))
		must(t, os.Symlink(have(t, binary).Path, pod.path(chartProgram)))
		pods = append(pods, pod)
	}
	return pods
}

func (p *chartPod) path(name string) string { return filepath.Join(p.dir, name) }

func (p *chartPod) config(pods []*chartPod) string {
	var routes []string
	for _, other := range pods {
		routes = append(routes, fmt.Sprintf(`"nats://127.0.0.1:%d"`, other.cluster))
	}
	return fmt.Sprintf(chartConfig, p.cluster, strings.Join(routes, ", "), p.monitoring, p.path("data"), p.path("nats.pid"), p.client)
}

func (p *chartPod) run(t *testing.T, pods []*chartPod) {
	t.Helper()
	server, err := have(t, binary).Start(t.Context(), target.Config{
		Dir: p.dir, Text: p.config(pods), Port: p.client, HTTP: p.monitoring,
		Args: []string{"--config", p.path("server.conf")}, Env: []string{"SERVER_NAME=" + p.name},
	})
	must(t, err)
	p.Server = server
	t.Cleanup(server.Kill)
}

func (p *chartPod) passes(probe string) bool {
	resp, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d%s", p.monitoring, probe))
	return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
}

// reload does what the chart's reloader does. It accepts nothing but digits in the pid file.
func (p *chartPod) reload(t *testing.T, config string) {
	t.Helper()
	must(t, p.WriteConfig(config))
	text, err := os.ReadFile(p.path("nats.pid"))
	must(t, err)
	if string(text) != strconv.Itoa(p.Process()) {
		t.Fatalf("the pid file of process %d has %q", p.Process(), text)
	}
	must(t, p.Signal(syscall.SIGHUP))
	eventually(t, "the reload of "+p.name, func() bool { return strings.Contains(p.Log(), "Reloaded server configuration") })
}

// TestChartServers runs the servers as the chart does: it installs three, adds a fourth, and replaces a pod.
func TestChartServers(t *testing.T) {
	t.Parallel()
	values := readChartValues(t)
	all := chartPods(t, values.Config.Cluster.Replicas+1)
	pods := all[:values.Config.Cluster.Replicas]
	ready := func(p *chartPod) {
		t.Helper()
		waitLong(t, p.name+" has started", func() bool { return p.passes(chartStartup) })
		if !p.passes(chartReadiness) || !p.passes(chartLiveness) || !p.passes(values.Container.Merge.ReadinessProbe.HTTPGet.Path) {
			t.Fatalf("%s has started, and is not ready or alive:\n%s", p.name, p.Log())
		}
	}
	for _, p := range pods {
		p.run(t, pods)
	}
	for _, p := range pods {
		ready(p)
	}
	nc, err := nats.Connect(fmt.Sprintf("nats://127.0.0.1:%d", pods[1].client))
	must(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	must(t, err)
	createOrders(t, js)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	_, err = js.Publish(ctx, "orders.new", []byte("tea"), jetstream.WithRetryAttempts(20))
	must(t, err)

	for _, p := range pods { // one more replica changes the routes of all
		p.reload(t, p.config(all))
	}
	all[len(pods)].run(t, all)
	ready(all[len(pods)])

	first := pods[0]
	if out, err := exec.CommandContext(ctx, first.path(chartProgram), "-sl=ldm="+first.path("nats.pid")).CombinedOutput(); err != nil {
		t.Fatalf("preStop: %v\n%s", err, out)
	}
	eventually(t, "lame duck mode", func() bool { return strings.Contains(first.Log(), "Entering lame duck mode") })
	receive(t, first.Ended(), "the end of the server")
	if first.Status() != "exit 0" {
		t.Errorf("the server ended with %s:\n%s", first.Status(), first.Log())
	}
	first.run(t, all)
	ready(first)
	ack, err := js.Publish(ctx, "orders.new", []byte("milk"), jetstream.WithRetryAttempts(20))
	if err != nil || ack.Sequence != 2 {
		t.Errorf("the second message: %+v, %v", ack, err)
	}
}

// TestChartUpdateStopsAtForeignStreams: with values.yaml, a pod on the volume of a nats-server does not become ready.
func TestChartUpdateStopsAtForeignStreams(t *testing.T) {
	t.Parallel()
	pods := chartPods(t, 3)
	p := pods[0]
	must(t, os.MkdirAll(p.path("data/jetstream/$G/streams/ORDERS"), 0o700))
	must(t, os.WriteFile(p.path("data/jetstream/$G/streams/ORDERS/meta.inf"), []byte("{}"), 0o600))
	p.run(t, pods)
	eventually(t, "the warning", func() bool { return strings.Contains(p.Log(), "holds the streams of nats-server") })
	if p.passes(readChartValues(t).Container.Merge.ReadinessProbe.HTTPGet.Path) {
		t.Error("the pod is ready, so the update would replace the next nats-server")
	}
}

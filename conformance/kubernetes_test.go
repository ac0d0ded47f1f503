package conformance

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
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
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"
)

// manifests are the objects of deploy/kubernetes/dunlin.yaml.
type manifests struct {
	config       core.ConfigMap
	services     map[string]*core.Service
	disruption   policy.PodDisruptionBudget
	set          apps.StatefulSet
	pod          *core.PodSpec
	server       *core.Container
	portsByNames map[string]int32
}

// readManifests decodes the file into the types of Kubernetes. A field that they do not have is an error.
func readManifests(t *testing.T) *manifests {
	t.Helper()
	text, err := os.ReadFile("../deploy/kubernetes/dunlin.yaml")
	must(t, err)
	m := &manifests{services: map[string]*core.Service{}, portsByNames: map[string]int32{}}
	for i, document := range strings.Split(string(text), "\n---\n") {
		var kind meta.TypeMeta
		must(t, yaml.Unmarshal([]byte(document), &kind))
		var into any
		switch kind.APIVersion + " " + kind.Kind {
		case "v1 ConfigMap":
			into = &m.config
		case "v1 Service":
			s := &core.Service{}
			m.services[strconv.Itoa(i)], into = s, s
		case "policy/v1 PodDisruptionBudget":
			into = &m.disruption
		case "apps/v1 StatefulSet":
			into = &m.set
		default:
			t.Fatalf("document %d is a %s %s", i, kind.APIVersion, kind.Kind)
		}
		if err := yaml.UnmarshalStrict([]byte(document), into); err != nil {
			t.Errorf("%s: %v", kind.Kind, err)
		}
	}
	for _, key := range slices.Collect(maps.Keys(m.services)) {
		s := m.services[key]
		delete(m.services, key)
		m.services[s.Name] = s
	}
	m.pod = &m.set.Spec.Template.Spec
	if len(m.pod.Containers) != 1 || len(m.services) != 2 || *m.set.Spec.Replicas != 3 {
		t.Fatal("there are not one container, two services and three replicas")
	}
	m.server = &m.pod.Containers[0]
	for _, p := range m.server.Ports {
		m.portsByNames[p.Name] = p.ContainerPort
	}
	return m
}

// TestKubernetesManifests checks what the types cannot: that objects refer to each other, and what the pod may do.
func TestKubernetesManifests(t *testing.T) {
	t.Parallel()
	m := readManifests(t)
	labels := m.set.Spec.Template.Labels
	selects := func(what string, selector map[string]string) {
		t.Helper()
		for k, v := range selector {
			if labels[k] != v {
				t.Errorf("%s selects %s=%s, which pods do not have", what, k, v)
			}
		}
		if len(selector) == 0 {
			t.Errorf("%s selects all pods", what)
		}
	}
	selects("the StatefulSet", m.set.Spec.Selector.MatchLabels)
	selects("the PodDisruptionBudget", m.disruption.Spec.Selector.MatchLabels)
	selects("the anti-affinity", m.pod.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].LabelSelector.MatchLabels)
	for name, s := range m.services {
		selects("Service "+name, s.Spec.Selector)
		for _, p := range s.Spec.Ports {
			if m.portsByNames[p.TargetPort.StrVal] != p.Port {
				t.Errorf("Service %s: port %s leads to none of the container", name, p.Name)
			}
		}
	}
	for name := range m.portsByNames {
		if errs := validation.IsValidPortName(name); errs != nil {
			t.Errorf("port %s: %v", name, errs)
		}
	}
	for _, probe := range []*core.Probe{m.server.StartupProbe, m.server.ReadinessProbe, m.server.LivenessProbe} {
		port := probePort(probe)
		if m.portsByNames[port.StrVal] != 8222 {
			t.Errorf("a probe asks port %s", port.String())
		}
	}
	if m.services[m.set.Spec.ServiceName].Spec.ClusterIP != core.ClusterIPNone {
		t.Error("the Service of the StatefulSet is not headless, so its pods have no names")
	}
	volumes := map[string]bool{}
	for _, v := range m.pod.Volumes {
		volumes[v.Name] = v.ConfigMap != nil && v.ConfigMap.Name == m.config.Name
	}
	for _, c := range m.set.Spec.VolumeClaimTemplates {
		volumes[c.Name] = true
	}
	for _, mount := range m.server.VolumeMounts {
		if !volumes[mount.Name] {
			t.Errorf("volume %s is not there", mount.Name)
		}
	}
	_, text, _ := strings.Cut(m.config.Data["dunlin.conf"], `lame_duck_duration: "`)
	text, _, _ = strings.Cut(text, `"`)
	lame, err := time.ParseDuration(text)
	if grace := time.Duration(*m.pod.TerminationGracePeriodSeconds) * time.Second; err != nil || grace < lame+20*time.Second {
		t.Errorf("lame duck mode takes %s (%v), and the pod is killed after %s", lame, err, grace)
	}
	if a := m.set.Spec.Template.Annotations; a["prometheus.io/port"] != "8222" || a["prometheus.io/path"] != "/metrics" {
		t.Errorf("Prometheus looks elsewhere: %v", a)
	}
	if c := m.server.SecurityContext; !*m.pod.SecurityContext.RunAsNonRoot || *m.pod.SecurityContext.RunAsUser == 0 || !*c.ReadOnlyRootFilesystem || *c.AllowPrivilegeEscalation {
		t.Error("the container has more rights than it needs")
	}
}

func probePort(probe *core.Probe) intstr.IntOrString {
	if probe.TCPSocket != nil {
		return probe.TCPSocket.Port
	}
	return probe.HTTPGet.Port
}

// TestKubernetesServers starts the three servers as the pods do: by the container's command line, with its environment,
// and the configuration of the ConfigMap. Only addresses and folders are those of the test.
func TestKubernetesServers(t *testing.T) {
	t.Parallel()
	m := readManifests(t)
	file := path.Join(m.server.VolumeMounts[0].MountPath, "dunlin.conf")
	if m.server.Command != nil || !slices.Equal(m.server.Args, []string{"-c", file}) { // as target starts it
		t.Fatalf("the container runs %v %v", m.server.Command, m.server.Args)
	}
	pods := kubernetesPods(t, m)
	probe := func(p *kubernetesPod, probe *core.Probe) bool {
		if probe.TCPSocket != nil {
			conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", p.monitoring))
			return err == nil && conn.Close() == nil
		}
		resp, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d%s", p.monitoring, probe.HTTPGet.Path))
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	}
	for i := range pods { // each one before the next has started: clients can connect even if the others are away
		pods[i].start(t, m, pods)
		eventually(t, pods[i].name+" has started", func() bool { return probe(&pods[i], m.server.StartupProbe) })
		if !probe(&pods[i], m.server.ReadinessProbe) || !probe(&pods[i], m.server.LivenessProbe) {
			t.Errorf("%s has started, and is not ready or alive", pods[i].name)
		}
	}

	url := func(p *kubernetesPod) string { return fmt.Sprintf("nats://127.0.0.1:%d", p.client) }
	nc, err := nats.Connect(url(&pods[0])+","+url(&pods[1]), nats.UserInfo("app", "5e7"), nats.DontRandomize(), nats.ReconnectWait(10*time.Millisecond))
	must(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	must(t, err)
	createOrders(t, js)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	// A pod is deleted: preStop, then TERM. The client moves to another server, and the server ends by itself.
	hook := slices.Clone(m.server.Lifecycle.PreStop.Exec.Command)
	last := len(hook) - 1
	hook[last] = strings.Replace(hook[last], "=1", fmt.Sprintf("=%d", pods[0].Process()), 1) // where it is process 1
	if path.Base(hook[0]) != "dunlin" {
		t.Fatalf("preStop runs %v, which the image does not have", hook)
	}
	out, err := exec.CommandContext(ctx, have(t, binary).Path, hook[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("preStop: %v\n%s", err, out)
	}
	must(t, pods[0].Signal(syscall.SIGTERM))
	// The hook returns as soon as it has sent the signal.
	eventually(t, "lame duck mode", func() bool { return strings.Contains(pods[0].Log(), "Entering lame duck mode") })
	if probe(&pods[0], m.server.ReadinessProbe) {
		t.Error("a server in lame duck mode is ready for clients")
	}
	eventually(t, "the client is at another server", func() bool { return nc.ConnectedUrl() == url(&pods[1]) })
	receive(t, pods[0].Ended(), "the end of the server")
	if pods[0].Status() != "exit 0" {
		t.Errorf("the server ended with %s:\n%s", pods[0].Status(), pods[0].Log())
	}
	_, err = js.Publish(ctx, "orders.new", []byte("tea"), jetstream.WithRetryAttempts(20))
	must(t, err)
}

// createOrders creates a stream on three servers that have just started. Until they have elected a leader, a request may
// get no response, so each one has its own deadline.
func createOrders(t *testing.T, js jetstream.JetStream) (stream jetstream.Stream) {
	t.Helper()
	waitLong(t, "a stream on three servers", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		var err error
		if stream, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}, Replicas: 3}); err != nil {
			t.Logf("create the stream: %v", err)
		}
		return err == nil
	})
	return stream
}

type kubernetesPod struct {
	*target.Server
	name                        string
	client, cluster, monitoring int
}

// kubernetesPods names the servers and gives them ports; they do not run yet.
func kubernetesPods(t *testing.T, m *manifests) []kubernetesPod {
	t.Helper()
	pods := make([]kubernetesPod, *m.set.Spec.Replicas)
	for i := range pods {
		p := &pods[i]
		p.name = fmt.Sprintf("%s-%d", m.set.Name, i)
		for _, port := range []*int{&p.client, &p.cluster, &p.monitoring} {
			free, err := target.FreePort()
			must(t, err)
			*port = free
		}
	}
	return pods
}

func (p *kubernetesPod) start(t *testing.T, m *manifests, pods []kubernetesPod) {
	t.Helper()
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0)) // as on a new volume
	config := m.config.Data["dunlin.conf"]
	replace := func(old, with string) {
		t.Helper()
		if strings.Count(config, old) != 1 {
			t.Fatalf("%q is not there once in the configuration:\n%s", old, config)
		}
		config = strings.Replace(config, old, with, 1)
	}
	replace("0.0.0.0:4222", fmt.Sprintf("127.0.0.1:%d", p.client))
	replace("0.0.0.0:8222", fmt.Sprintf("127.0.0.1:%d", p.monitoring))
	replace("0.0.0.0:6222", fmt.Sprintf("127.0.0.1:%d", p.cluster))
	replace(`"`+m.server.VolumeMounts[1].MountPath+`"`, `"`+dir+`"`)
	for _, other := range pods {
		replace(fmt.Sprintf("%s.%s:6222", other.name, m.set.Spec.ServiceName), fmt.Sprintf("127.0.0.1:%d", other.cluster))
	}
	replace(`lame_duck_duration: "2m"`, `lame_duck_duration: "30s", lame_duck_grace_period: "10ms"`)
	var env []string
	for _, v := range m.server.Env {
		value := "5e7" // a password that could be a number
		if v.Name == "POD_NAME" {
			value = p.name
		} else if v.Value != "" {
			value = v.Value
		}
		env = append(env, v.Name+"="+value)
	}
	server, err := have(t, binary).Start(t.Context(), target.Config{Dir: dir, Text: config, Port: p.client, HTTP: p.monitoring, Env: env})
	must(t, err)
	p.Server = server
	t.Cleanup(server.Stop)
}

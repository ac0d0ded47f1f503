package conformance

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"dunlin/conformance/target"
)

// controlPlane is a Kubernetes cluster without nodes: its API server and its controllers. The test reports pods as
// ready, which the nodes would normally do.
type controlPlane struct {
	t          *testing.T
	url, token string
	client     *http.Client
	config     string // configuration file for kubectl
	env        []string
}

func startControlPlane(t *testing.T) *controlPlane {
	t.Helper()
	paths := map[string]string{}
	for _, name := range []string{"etcd", "kube-apiserver", "kube-controller-manager", "kubectl"} {
		path, err := target.Program(name)
		if err != nil {
			leaveOut(t, "deploy", "manifests on a Kubernetes API server", err.Error())
		}
		paths[name] = path
	}
	dir, certs, token := t.TempDir(), have(t, certificates).Dir, rand.Text()
	var urls [3]string
	for i := range urls {
		port, err := target.FreePort()
		must(t, err)
		urls[i] = fmt.Sprintf("127.0.0.1:%d", port)
	}
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		must(t, os.WriteFile(file, []byte(text), 0o600))
		return file
	}
	config := write("kubeconfig", fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: test,
contexts: [{name: test, context: {cluster: test, user: test}}],
clusters: [{name: test, cluster: {server: "https://%s", certificate-authority: %q}}],
users: [{name: test, user: {token: %s}}]}`, urls[2], certs+"/ca.pem", token))
	store, peers, key := "http://"+urls[0], "http://"+urls[1], certs+"/server-rsa.key"
	background(t, paths["etcd"], "--data-dir", filepath.Join(dir, "etcd"), "--listen-client-urls", store, "--advertise-client-urls", store,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers)
	address, port, _ := strings.Cut(urls[2], ":")
	background(t, paths["kube-apiserver"], "--etcd-servers", store, "--bind-address", address, "--advertise-address", address, "--secure-port", port,
		"--tls-cert-file", certs+"/server-rsa.pem", "--tls-private-key-file", key, "--token-auth-file", write("tokens", token+`,test,test,"system:masters"`),
		"--authorization-mode", "RBAC", "--service-cluster-ip-range", "10.96.0.0/16", "--endpoint-reconciler-type", "none",
		"--service-account-issuer", "https://"+urls[2], "--service-account-key-file", key, "--service-account-signing-key-file", key)
	c := &controlPlane{t: t, url: "https://" + urls[2], token: token, config: config,
		client: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: have(t, certificates).Pool}}}}
	t.Cleanup(c.client.CloseIdleConnections)
	c.env = append(os.Environ(), "KUBECONFIG="+config, "HOME="+dir, "PATH="+filepath.Dir(paths["kubectl"])+":"+os.Getenv("PATH"))
	c.wait("the API server is ready", func() bool { return c.ask("GET", "/readyz", nil, nil) == nil })
	background(t, paths["kube-controller-manager"], "--kubeconfig", config, "--leader-elect=false", "--secure-port", "0",
		"--service-account-private-key-file", key)
	return c
}

// background runs a program until the test ends. If the test fails, it shows the program's output.
func background(t *testing.T, program string, args ...string) {
	t.Helper()
	var log bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = &log, &log
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // it was killed
		if t.Failed() {
			text := log.String()
			t.Logf("%s:\n%s", filepath.Base(program), text[max(0, len(text)-4000):])
		}
	})
}

// waitLong polls a condition that may take external programs a while on a busy machine.
func waitLong(t *testing.T, what string, holds func() bool) {
	t.Helper()
	patience := time.NewTimer(time.Minute)
	defer patience.Stop()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for !holds() {
		select {
		case <-patience.C:
			t.Fatalf("%s: not within a minute", what)
		case <-tick.C:
		}
	}
}

func (c *controlPlane) wait(what string, holds func() bool) {
	c.t.Helper()
	waitLong(c.t, what, holds)
}

// ask sends a request to the API server, and decodes the response.
func (c *controlPlane) ask(method, path string, body, into any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(c.t.Context(), method, c.url+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+c.token)
	r.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		r.Header.Set("Content-Type", string(types.StrategicMergePatchType))
	}
	answer, err := c.client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if text, err = io.ReadAll(answer.Body); err != nil {
		return err
	}
	if answer.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s\n%s", method, path, answer.Status, text)
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(text, into)
}

func (c *controlPlane) get(path string, into any) {
	c.t.Helper()
	must(c.t, c.ask("GET", path, nil, into))
}

// shell runs commands like an operator, in the folder of the checkout. They must not fail or print warnings.
func (c *controlPlane) shell(script string) {
	c.t.Helper()
	var out, warnings bytes.Buffer
	cmd := exec.CommandContext(c.t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = "..", c.env, &out, &warnings
	if err := cmd.Run(); err != nil || warnings.Len() > 0 {
		c.t.Fatalf("%s\n%s%s%v", script, out.String(), warnings.String(), err)
	}
}

const namespace = "/api/v1/namespaces/default"

// uids returns the UIDs of the pods by name. They show whether a pod was replaced.
func (c *controlPlane) uids() map[string]types.UID {
	c.t.Helper()
	var pods core.PodList
	c.get(namespace+"/pods", &pods)
	uids := map[string]types.UID{}
	for _, p := range pods.Items {
		uids[p.Name] = p.UID
	}
	return uids
}

// ready reports that a pod has been ready since the given time.
func (c *controlPlane) ready(pod string, since time.Time) {
	c.t.Helper()
	must(c.t, c.ask("PATCH", namespace+"/pods/"+pod+"/status", map[string]any{"status": core.PodStatus{
		Phase: core.PodRunning, PodIP: "192.0.2.1", PodIPs: []core.PodIP{{IP: "192.0.2.1"}},
		Conditions: []core.PodCondition{{Type: core.PodReady, Status: core.ConditionTrue, LastTransitionTime: meta.NewTime(since)}},
	}}, nil))
}

// commandsOf returns the commands at the top of the manifests: for the passwords, and for the rest.
func commandsOf(t *testing.T) (secret, apply string) {
	t.Helper()
	text, err := os.ReadFile("../deploy/kubernetes/dunlin.yaml")
	must(t, err)
	_, rest, _ := strings.Cut(string(text), "# 2. ")
	_, rest, _ = strings.Cut(rest, "\n")
	secret, rest, _ = strings.Cut(rest, "# 3. ")
	apply, _, _ = strings.Cut(rest, "\n")
	return strings.ReplaceAll(secret, "# ", ""), apply
}

// longAgo is long enough ago to satisfy minReadySeconds.
var longAgo = time.Now().Add(-time.Hour)

// TestKubernetesCluster installs, upgrades, scales and removes Dunlin on a Kubernetes cluster as described in
// docs/operations.md.
func TestKubernetesCluster(t *testing.T) {
	long(t, "it needs a Kubernetes API server")
	t.Parallel()
	c := startControlPlane(t)
	c.wait("the default service account", func() bool { return c.ask("GET", namespace+"/serviceaccounts/default", nil, nil) == nil })
	// The namespace gives pods the fewest permissions.
	c.shell("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted pod-security.kubernetes.io/warn=restricted")
	secret, apply := commandsOf(t)
	c.shell(secret)
	c.shell(apply)
	c.wait("three pods, which start at the same time", func() bool { return len(c.uids()) == 3 })
	for name := range c.uids() {
		c.ready(name, longAgo)
	}
	c.shell("kubectl rollout status statefulset dunlin --timeout 1m")
	c.hasVolumes(3)
	c.discovered()
	c.disrupt()
	c.upgrade()

	c.shell("kubectl scale statefulset dunlin --replicas 4")
	c.wait("a fourth server", func() bool { return c.uids()["dunlin-3"] != "" })
	c.ready("dunlin-3", longAgo)
	c.shell("kubectl scale statefulset dunlin --replicas 3")
	c.wait("three servers again", func() bool { return c.uids()["dunlin-3"] == "" })
	c.hasVolumes(4)
	c.shell("kubectl delete pvc data-dunlin-3")

	c.shell("kubectl delete -f deploy/kubernetes/dunlin.yaml")
	c.wait("the end of all pods", func() bool { return len(c.uids()) == 0 })
	c.hasVolumes(3)
	c.shell("kubectl delete pvc -l app.kubernetes.io/name=dunlin")
	c.hasVolumes(0)
}

// hasVolumes checks the number of volumes, including those of servers that are not running.
func (c *controlPlane) hasVolumes(n int) {
	c.t.Helper()
	var claims core.PersistentVolumeClaimList
	if c.get(namespace+"/persistentvolumeclaims", &claims); len(claims.Items) != n {
		c.t.Errorf("%d volumes are claimed instead of %d", len(claims.Items), n)
	}
}

// disrupt drains nodes: one server may stop, and the next one only once it is back.
func (c *controlPlane) disrupt() {
	c.t.Helper()
	mayMove := func() bool {
		var budget policy.PodDisruptionBudget
		c.get("/apis/policy/v1/namespaces/default/poddisruptionbudgets/dunlin", &budget)
		return budget.Status.DisruptionsAllowed == 1
	}
	evict := func(pod string) error {
		return c.ask("POST", namespace+"/pods/"+pod+"/eviction", policy.Eviction{ObjectMeta: meta.ObjectMeta{Name: pod}}, nil)
	}
	c.wait("one server may move", mayMove)
	was := c.uids()
	if err := evict("dunlin-0"); err != nil {
		c.t.Errorf("the first server may not move: %v", err)
	}
	if err := evict("dunlin-1"); err == nil || !strings.Contains(err.Error(), "disruption budget") {
		c.t.Errorf("a second server moves at the same time: %v", err)
	}
	c.replaced(was, "dunlin-0")
	c.ready("dunlin-0", longAgo)
	c.wait("the next server may move", mayMove)
}

// replaced waits for a new pod with this name.
func (c *controlPlane) replaced(was map[string]types.UID, name string) {
	c.t.Helper()
	c.wait(name+" has been replaced", func() bool {
		uid := c.uids()[name]
		return uid != "" && uid != was[name]
	})
}

// upgrade changes the image. Servers restart one after another, each once the previous one has been ready for a minute.
func (c *controlPlane) upgrade() {
	c.t.Helper()
	was := c.uids()
	c.shell("sed 's/image: dunlin$/image: dunlin:2/' deploy/kubernetes/dunlin.yaml | kubectl apply -f -")
	names := []string{"dunlin-2", "dunlin-1", "dunlin-0"}
	for i, name := range names {
		c.replaced(was, name)
		c.ready(name, time.Now())
		c.wait("the controller has seen that "+name+" is ready", func() bool {
			var set apps.StatefulSet
			c.get("/apis/apps/v1/namespaces/default/statefulsets/dunlin", &set)
			return set.Status.ReadyReplicas == 3 && set.Status.UpdatedReplicas == int32(i+1)
		})
		now := c.uids()
		for _, next := range names[i+1:] {
			if now[next] != was[next] {
				c.t.Errorf("%s was restarted as soon as %s was ready (as by Kubernetes before 1.34)", next, name)
			}
		}
		c.ready(name, longAgo)
	}
	c.shell("kubectl rollout status statefulset dunlin --timeout 1m")
}

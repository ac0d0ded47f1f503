package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	query "github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"sigs.k8s.io/yaml"

	"dunlin/conformance/target"
)

func prometheusProgram(t *testing.T, name string) string {
	t.Helper()
	path, err := target.Program(name)
	if err != nil {
		leaveOut(t, "deploy", "alert rules and Grafana board", err.Error())
	}
	return path
}

// TestAlertRules runs the tests of the alert rules, and checks the example configuration.
func TestAlertRules(t *testing.T) {
	long(t, "it needs promtool")
	t.Parallel()
	promtool := prometheusProgram(t, "promtool")
	for _, args := range [][]string{{"check", "config", "prometheus.yml"}, {"test", "rules", "alerts_test.yml"}} {
		cmd := exec.Command(promtool, args...)
		cmd.Dir = "../deploy/prometheus"
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	rules, err := os.ReadFile("../deploy/prometheus/alerts.yml")
	must(t, err)
	tests, err := os.ReadFile("../deploy/prometheus/alerts_test.yml")
	must(t, err)
	names := regexp.MustCompile(`(?m)- alert: (\w+)$`).FindAllStringSubmatch(string(rules), -1)
	if len(names) == 0 {
		t.Error("there are no alerts")
	}
	for _, name := range names {
		if !strings.Contains(string(tests), `alertname="`+name[1]+`"`) {
			t.Errorf("alerts_test.yml does not let %s fire", name[1])
		}
	}
}

// prometheus is a running Prometheus.
type prometheus struct {
	t       *testing.T
	address string
}

// startPrometheus starts Prometheus with a file from deploy/, whose job is changed for the test.
func startPrometheus(t *testing.T, file string, change func(p *prometheus, job map[string]any)) *prometheus {
	t.Helper()
	program := prometheusProgram(t, "prometheus")
	port, err := target.FreePort()
	must(t, err)
	p := &prometheus{t: t, address: fmt.Sprintf("127.0.0.1:%d", port)}
	text, err := os.ReadFile("../deploy/" + file)
	must(t, err)
	var config map[string]any
	must(t, yaml.Unmarshal(text, &config))
	change(p, config["scrape_configs"].([]any)[0].(map[string]any))
	rules, err := filepath.Abs("../deploy/prometheus/alerts.yml")
	must(t, err)
	config["rule_files"], config["global"] = []string{rules}, map[string]string{"scrape_interval": "500ms", "evaluation_interval": "500ms"}
	text, err = yaml.Marshal(config)
	must(t, err)
	dir := t.TempDir()
	changed := filepath.Join(dir, "prometheus.yml")
	must(t, os.WriteFile(changed, text, 0o600))
	background(t, program, "--config.file", changed, "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", p.address)
	return p
}

// discovered checks that Prometheus finds the pods in the Kubernetes cluster, with names that do not change.
func (c *controlPlane) discovered() {
	c.t.Helper()
	p := startPrometheus(c.t, "kubernetes/prometheus.yml", func(p *prometheus, job map[string]any) {
		job["kubernetes_sd_configs"].([]any)[0].(map[string]any)["kubeconfig_file"] = c.config
		// The pods are not running, so Prometheus scrapes itself instead, and keeps their addresses as a label.
		job["relabel_configs"] = append(job["relabel_configs"].([]any),
			map[string]any{"source_labels": []string{"__address__"}, "target_label": "pod"},
			map[string]any{"target_label": "__address__", "replacement": p.address})
	})
	var names []string
	c.wait("Prometheus finds three pods", func() bool {
		found, err := p.query(`up{job="dunlin"}`)
		names = nil
		for _, s := range found {
			names = append(names, s.Metric["instance"]+" "+s.Metric["pod"])
		}
		return err == nil && len(names) >= 3
	})
	slices.Sort(names)
	if !slices.Equal(names, []string{"default/dunlin-0 192.0.2.1:8222", "default/dunlin-1 192.0.2.1:8222", "default/dunlin-2 192.0.2.1:8222"}) {
		c.t.Errorf("Prometheus finds %q", names)
	}
}

type series struct {
	Metric map[string]string `json:"metric"`
}

// query returns the current series of an expression.
func (p *prometheus) query(expr string) ([]series, error) {
	resp, err := http.Get("http://" + p.address + "/api/v1/query?query=" + url.QueryEscape(expr))
	if err != nil {
		return nil, fmt.Errorf("query Prometheus: %w", err)
	}
	defer resp.Body.Close()
	var answer struct {
		Error string
		Data  struct{ Result []series }
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return nil, fmt.Errorf("query Prometheus: %w", err)
	}
	if answer.Error != "" {
		p.t.Fatalf("%s: %s", expr, answer.Error)
	}
	return answer.Data.Result, nil
}

// has waits until the expression has series.
func (p *prometheus) has(what, expr string) []series {
	p.t.Helper()
	var found []series
	waitLong(p.t, what+" has series: "+expr, func() bool {
		var err error
		found, err = p.query(expr)
		return err == nil && len(found) > 0
	})
	return found
}

// settles waits until the expression has one series for each of the instances, and no others. A scrape that takes longer
// than the short interval of these tests fails, and then an alert is pending until the next one.
func (p *prometheus) settles(what, expr string, instances ...string) {
	p.t.Helper()
	var found []series
	settled := false
	defer func() {
		if !settled {
			p.t.Logf("%s: %v", expr, found)
		}
	}()
	waitLong(p.t, what, func() bool {
		var err error
		found, err = p.query(expr)
		settled = err == nil && slices.EqualFunc(found, instances, func(s series, instance string) bool { return s.Metric["instance"] == instance })
		return settled
	})
}

// TestGrafanaSchema decodes the dashboard with Grafana's own types. Unknown and missing fields are errors.
func TestGrafanaSchema(t *testing.T) {
	t.Parallel()
	types := cog.NewRuntime()
	types.RegisterPanelcfgVariant(stat.VariantConfig())
	types.RegisterPanelcfgVariant(timeseries.VariantConfig())
	types.RegisterDataqueryVariant(query.VariantConfig())
	text, err := os.ReadFile("../deploy/grafana/dunlin.json")
	must(t, err)
	//lint:ignore SA1019 the newer types are for boards that Grafana 11 cannot read
	var board dashboard.Dashboard
	for _, err := range []error{board.UnmarshalJSONStrict(text), board.Validate()} {
		if err != nil && err.Error() != "" { // an empty list of errors is not nil
			t.Error(err)
		}
	}
	if len(board.Panels) < 10 {
		t.Errorf("the board has %d panels", len(board.Panels))
	}
}

// TestGrafanaBoard lets Prometheus scrape three servers with traffic. Every query of the dashboard must return series
// with the labels used in its legend. No alert fires until a server is stopped.
func TestGrafanaBoard(t *testing.T) {
	long(t, "it needs Prometheus")
	t.Parallel()
	prometheusProgram(t, "prometheus")
	m := readManifests(t)
	pods := kubernetesPods(t, m)
	var targets []string
	for i := range pods {
		pods[i].start(t, m, pods)
		targets = append(targets, fmt.Sprintf("127.0.0.1:%d", pods[i].monitoring))
	}
	makeTraffic(t, pods)
	p := startPrometheus(t, "prometheus/prometheus.yml", func(_ *prometheus, job map[string]any) {
		job["static_configs"] = []map[string]any{{"targets": targets}}
	})
	b := readBoard(t)
	for _, v := range b.Templating.List {
		if label, ok := strings.CutPrefix(v.Definition, "label_values("); ok {
			metric, label, _ := strings.Cut(strings.TrimSuffix(label, ")"), ", ")
			if found := p.has("variable "+v.Name, choose(metric)); found[0].Metric[label] == "" {
				t.Errorf("variable %s has no values", v.Name)
			}
		}
	}
	label := regexp.MustCompile(`{{(\w+)}}`)
	for _, panel := range b.Panels {
		for _, q := range panel.Targets {
			found := p.has(panel.Title, choose(q.Expr))
			for _, l := range label.FindAllStringSubmatch(q.Legend, -1) {
				if found[0].Metric[l[1]] == "" {
					t.Errorf("%s: the legend shows %s, which series do not have: %v", panel.Title, l[1], found[0].Metric)
				}
			}
		}
	}
	p.settles("healthy servers have no alerts", "ALERTS")
	pods[2].Stop()
	p.settles("only the stopped server is down", `ALERTS{alertname="DunlinServerDown"}`, targets[2])
	p.has("the alert", `ALERTS{alertname="DunlinServerLostOthers"}`)
}

// makeTraffic creates data for every panel: messages, a stream with a durable consumer that lags, and a client that has
// disconnected.
func makeTraffic(t *testing.T, pods []kubernetesPod) {
	t.Helper()
	connect := func() *nats.Conn {
		nc, err := nats.Connect(fmt.Sprintf("nats://127.0.0.1:%d", pods[0].client), nats.UserInfo("app", "5e7"))
		must(t, err)
		t.Cleanup(nc.Close)
		return nc
	}
	connect().Close()
	nc := connect()
	js, err := jetstream.New(nc)
	must(t, err)
	stream := createOrders(t, js)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy})
	must(t, err)
	for range 10 {
		_, err := js.Publish(ctx, "orders.new", []byte("tea"))
		must(t, err)
	}
	_, err = consumer.Next()
	must(t, err)
}

// choose fills in the variables of the dashboard like Grafana when "All" is selected.
func choose(expr string) string {
	return strings.NewReplacer("$job", ".*", "$instance", ".*", "$__rate_interval", "10s").Replace(expr)
}

// grafanaBoard contains the queries of the dashboard.
type grafanaBoard struct {
	Templating struct {
		List []struct{ Name, Definition string }
	}
	Panels []struct {
		Title   string
		Targets []struct {
			Expr   string
			Legend string `json:"legendFormat"`
		}
	}
}

func readBoard(t *testing.T) *grafanaBoard {
	t.Helper()
	text, err := os.ReadFile("../deploy/grafana/dunlin.json")
	must(t, err)
	b := &grafanaBoard{}
	must(t, json.Unmarshal(text, b))
	return b
}

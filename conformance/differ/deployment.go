package differ

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go"
)

const (
	// formWithin is how long servers may take to connect to each other and elect their leaders.
	formWithin = 90 * time.Second
	// domain is the JetStream domain in a topology with leaf nodes.
	domain = "main"
)

// deployment is a topology that runs with one of the two programs.
type deployment struct {
	topology *Topology
	binary   target.Binary
	tenants  []*tenant // the first one has no case, and is used to see whether the servers are ready
	streams  bool      // a case needs JetStream
	dir      string
	ports    map[string]ports
	servers  map[string]*target.Server
}

type ports struct{ client, http, route, gateway, leaf int }

// start returns when all servers are connected. Call stop even if it fails.
func (d *deployment) start(ctx context.Context) (err error) {
	if d.dir, err = os.MkdirTemp(scratch(), "differ"); err != nil {
		return fmt.Errorf("directory for servers: %w", err)
	}
	d.ports, d.servers = map[string]ports{}, map[string]*target.Server{}
	for _, n := range d.topology.nodes {
		var p ports
		for _, port := range []*int{&p.client, &p.http, &p.route, &p.gateway, &p.leaf} {
			if *port, err = target.FreePort(); err != nil {
				return err
			}
		}
		d.ports[n.name] = p
	}
	for _, n := range d.topology.nodes {
		dir := filepath.Join(d.dir, n.name)
		if err := os.Mkdir(dir, 0o700); err != nil {
			return fmt.Errorf("directory of a server: %w", err)
		}
		config, err := d.config(n, dir)
		if err != nil {
			return err
		}
		// With one thread, a server spends less time looking for work. Many of them share the machine.
		server, err := d.binary.Start(ctx, target.Config{Dir: dir, Text: string(encoded(config)) + "\n", Port: d.ports[n.name].client, Env: []string{"GOMAXPROCS=1", "GOGC=300"}})
		if err != nil {
			return err
		}
		d.servers[n.name] = server
	}
	if err := d.awaitReady(); err != nil {
		return fmt.Errorf("%s as %s: %w\n%s", d.binary.Name, d.topology.Name, err, d.logs())
	}
	return nil
}

// scratch returns a directory in memory if there is one, so that a busy disk cannot delay Dunlin's syncs.
func scratch() string {
	if info, err := os.Stat("/dev/shm"); err == nil && info.IsDir() {
		return "/dev/shm"
	}
	return os.TempDir()
}

func (d *deployment) stop() {
	for _, s := range d.servers {
		s.Kill()
	}
	_ = os.RemoveAll(d.dir) // the directory is temporary
}

func address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// config returns the configuration file of a server.
func (d *deployment) config(n node, dir string) (object, error) {
	t, own := d.topology, d.ports[n.name]
	config := object{"server_name": n.name, "listen": address(own.client), "http": address(own.http)}
	urls := func(cluster string, port func(ports) int) (list []string) {
		for _, name := range t.servers(func(other node) bool { return other.cluster == cluster && other != n }) {
			list = append(list, "nats://"+address(port(d.ports[name])))
		}
		return list
	}
	if n.cluster != "" {
		config["cluster"] = object{"name": n.cluster, "listen": address(own.route), "routes": urls(n.cluster, func(p ports) int { return p.route })}
	}
	if clusters := t.gateways(); clusters != nil && !n.isLeaf() {
		var others []any
		for _, name := range slices.DeleteFunc(clusters, func(name string) bool { return name == n.cluster }) {
			others = append(others, object{"name": name, "urls": urls(name, func(p ports) int { return p.gateway })})
		}
		config["gateway"] = object{"name": n.cluster, "listen": address(own.gateway), "gateways": others}
	}
	if n.isLeaf() {
		remotes, err := d.remotes(n, dir)
		if err != nil {
			return nil, err
		}
		config["leafnodes"] = object{"remotes": remotes}
	} else if t.hasLeaves() {
		config["leafnodes"] = object{"listen": address(own.leaf), "compression": "off"}
	}
	if d.streams {
		d.addStreams(config, n, dir)
	}
	d.addAccounts(config, n)
	return config, nil
}

func (d *deployment) addStreams(config object, n node, dir string) {
	if n.streams {
		streams := object{"store_dir": filepath.Join(dir, "streams"), "max_memory_store": 1 << 30, "max_file_store": 4 << 30}
		if d.topology.hasLeaves() {
			streams["domain"] = domain
		}
		config["jetstream"] = streams
		return
	}
	if d.topology.operator {
		return
	}
	defaults := object{}
	for _, a := range d.accounts() {
		if a.streams {
			defaults[a.id] = domain
		}
	}
	config["default_js_domain"] = defaults
}

func (d *deployment) addAccounts(config object, n node) {
	system := d.tenants[0].system
	accounts := object{system.id: system.definition(n)}
	for _, a := range d.accounts() {
		accounts[a.id] = a.definition(n)
	}
	config["system_account"] = system.id
	if !d.topology.operator {
		config["accounts"] = accounts
		return
	}
	config["operator"], config["resolver"], config["resolver_preload"] = d.tenants[0].operator, "MEMORY", accounts
}

// remotes connects each account of a leaf node with the same one on its hub.
func (d *deployment) remotes(n node, dir string) (remotes []any, err error) {
	for _, a := range d.accounts() {
		hub, user := address(d.ports[n.hub].leaf), a.users[linkUser]
		remote := object{"url": fmt.Sprintf("nats://%s:%s@%s", user.name, password, hub), "account": a.id, "compression": "off"}
		if d.topology.operator {
			file := filepath.Join(dir, a.name+".creds")
			if err := os.WriteFile(file, user.credentials, 0o600); err != nil {
				return nil, fmt.Errorf("credentials of a leaf node: %w", err)
			}
			remote["url"], remote["credentials"] = "nats://"+hub, file
		}
		for key, subjects := range a.denied {
			remote[key] = subjects
		}
		remotes = append(remotes, remote)
	}
	return remotes, nil
}

func (d *deployment) accounts() (all []*account) {
	for _, t := range d.tenants {
		all = append(all, t.accounts...)
	}
	return all
}

// awaitReady waits until every leaf node connection is there, every server reaches every other one, and each of them
// can create a stream with three replicas.
func (d *deployment) awaitReady() error {
	end := time.Now().Add(formWithin)
	for _, name := range d.topology.servers(node.isLeaf) {
		if !await(end, func() bool { return d.leafConnections(name) == len(d.accounts()) }) {
			return fmt.Errorf("%s has %d of %d connections to its hub", name, d.leafConnections(name), len(d.accounts()))
		}
	}
	b := &barrier{deployment: d, accounts: d.tenants[0].accounts, servers: d.topology.allServers(), patience: formWithin}
	defer b.close()
	if err := b.awaitInterest(); err != nil || !d.streams {
		return err
	}
	for _, post := range b.posts {
		name := d.topology.location(post.server)
		create := &nats.Msg{Subject: "$JS.API.STREAM.CREATE." + name, Data: encoded(object{"name": name, "num_replicas": 3, "storage": "memory"})}
		var last string
		created := func() bool {
			last = refusal(request(d.requester(post.conn, answerWithin), create))
			return last == "accepts"
		}
		if !await(end, created) {
			return fmt.Errorf("no stream can be created through %s: the server %s", post.server, last)
		}
	}
	return nil
}

// await checks a condition at growing intervals, and reports whether it became true in time.
func await(end time.Time, condition func() bool) bool {
	for pause := 5 * time.Millisecond; !condition(); pause = min(2*pause, 200*time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
		time.Sleep(pause)
	}
	return true
}

var monitoring = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// count returns a number from a monitoring page, or -1 if the server does not answer.
func (d *deployment) count(server, page, field string) int {
	response, err := monitoring.Get("http://" + address(d.ports[server].http) + page)
	if err != nil {
		return -1
	}
	defer response.Body.Close()
	var fields object
	if err := json.NewDecoder(response.Body).Decode(&fields); err != nil {
		return -1
	}
	number, _ := fields[field].(float64)
	return int(number)
}

func (d *deployment) leafConnections(server string) int {
	return d.count(server, "/leafz", "leafnodes")
}

// awaitClosed waits until a server lists a client as closed.
func (d *deployment) awaitClosed(server string, client uint64) error {
	page := fmt.Sprint("/connz?state=closed&cid=", client)
	if !await(time.Now().Add(formWithin), func() bool { return d.count(server, page, "num_connections") == 1 }) {
		return fmt.Errorf("%s does not notice that a client has left", server)
	}
	return nil
}

func (d *deployment) connect(u *user, server string) (*nats.Conn, error) {
	login := nats.UserInfo(u.name, password)
	if d.topology.operator {
		login = nats.UserCredentialBytes(u.credentials)
	}
	conn, err := nats.Connect("nats://"+address(d.ports[server].client), login, nats.NoReconnect(), nats.SyncQueueLen(inboxSize), nats.Timeout(30*time.Second),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", server, err)
	}
	return conn, nil
}

// requester names the domain in operator mode, where default_js_domain has no effect in nats-server.
func (d *deployment) requester(conn *nats.Conn, patience time.Duration) requester {
	if d.topology.operator && d.topology.hasLeaves() {
		return requester{conn, patience, domain}
	}
	return requester{Conn: conn, patience: patience}
}

// crashed returns an error if a server has panicked or ended.
func (d *deployment) crashed() error {
	for name, s := range d.servers {
		select {
		case <-s.Ended():
			return fmt.Errorf("%s %s ended: %s\n%s", d.binary.Name, name, s.Status(), tail(s.Log(), 20*logShownMax))
		default:
		}
	}
	return nil
}

// logShownMax is how many bytes of each server's log an error contains.
const logShownMax = 1000

func (d *deployment) logs() (text string) {
	for _, name := range d.topology.allServers() {
		text += fmt.Sprintf("the log of %s ends with:\n%s", name, tail(d.servers[name].Log(), logShownMax))
	}
	return text
}

func tail(text string, size int) string { return text[max(0, len(text)-size):] }

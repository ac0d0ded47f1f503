package mqttdiffer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"dunlin/conformance/target"
)

// The references, and the topologies of Dunlin.
const (
	natsServer = "nats-server"
	mosquitto  = "mosquitto"

	single  = "single"
	cluster = "cluster" // three servers and replicas
	leaf    = "leaf"    // a hub, and a leaf node that uses its streams
	domains = "domains" // a hub and a leaf node, each with its own streams and sessions
)

// deployment is a set of running servers.
type deployment struct {
	name  string
	dir   string
	nodes []node
}

type node struct {
	*target.Server
	mqtt int
}

// start starts a reference or a topology, and returns its player.
func start(ctx context.Context, name string, binary target.Binary) (*player, error) {
	dir, err := os.MkdirTemp("", "mqttdiffer")
	if err != nil {
		return nil, err
	}
	p := &player{deployment: &deployment{name: name, dir: dir}, arrivals: make(chan arrival, 256), done: make(chan struct{})}
	p.begin()
	if err = p.startServers(ctx, binary); err == nil {
		err = p.connectProbes()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w\n%s", name, err, p.logs()), p.stop())
	}
	return p, nil
}

func (d *deployment) startServers(ctx context.Context, binary target.Binary) (err error) {
	var ports [4][3]int // for clients, monitoring, MQTT and other servers
	for i := range 12 {
		if ports[i/3][i%3], err = target.FreePort(); err != nil {
			return err
		}
	}
	for i, text := range topology(d.name, ports[3]) {
		c := target.Config{Dir: filepath.Join(d.dir, fmt.Sprint(i)), Port: ports[0][i], HTTP: ports[1][i]}
		c.Text = fmt.Sprintf("server_name: s%d\nlisten: 127.0.0.1:%d\nhttp: 127.0.0.1:%d\nmqtt { listen: 127.0.0.1:%d }\n%s\n",
			i, c.Port, c.HTTP, ports[2][i], text)
		if d.name == mosquitto {
			c.Port, c.HTTP, c.Text = ports[2][i], 0, fmt.Sprintf("listener %d 127.0.0.1\n%s\n", ports[2][i], text)
		}
		if err := os.Mkdir(c.Dir, 0o700); err != nil {
			return err
		}
		server, err := binary.Start(ctx, c)
		if err != nil {
			return err
		}
		d.nodes = append(d.nodes, node{server, ports[2][i]})
	}
	return nil
}

// topology returns what is particular to the configuration of each server.
func topology(name string, ports [3]int) (texts []string) {
	streams := func(more string) string { return "jetstream { store_dir: data, sync_interval: 1h" + more + " }\n" }
	hub := fmt.Sprintf("leafnodes { listen: 127.0.0.1:%d }", ports[0])
	spoke := fmt.Sprintf(`leafnodes { remotes: [{url: "nats://127.0.0.1:%d"}] }`, ports[0])
	switch name {
	case mosquitto:
		return []string{"allow_anonymous true\nset_tcp_nodelay true\nallow_duplicate_messages true\nmax_inflight_messages 1000\nlog_type error"}
	case cluster:
		routes := fmt.Sprintf(`"nats://127.0.0.1:%d", "nats://127.0.0.1:%d", "nats://127.0.0.1:%d"`, ports[0], ports[1], ports[2])
		for _, port := range ports {
			texts = append(texts, streams("")+fmt.Sprintf("cluster { name: c, listen: 127.0.0.1:%d, routes: [%s] }", port, routes))
		}
		return texts
	case leaf:
		return []string{streams("") + hub, spoke}
	case domains:
		return []string{streams(", domain: hub") + hub, streams(", domain: edge") + spoke}
	}
	return []string{streams("")}
}

// serverOf returns the server to which a step connects.
func (d *deployment) serverOf(s step) int {
	switch {
	case d.name != domains:
		return s.server % len(d.nodes)
	case strings.Contains(members, s.client): // each side has its own groups
		return 1
	}
	return int(s.client[0]+1) % 2 // and its own sessions
}

func (d *deployment) logs() (all string) {
	for _, n := range d.nodes {
		all += n.Log()
	}
	return all
}

// stop ends the servers, and reports whether one has crashed.
func (p *player) stop() (err error) {
	close(p.done)
	for _, n := range p.nodes {
		n.Kill()
	}
	for _, c := range p.open {
		_ = c.conn.Close() // its server is gone
	}
	if target.Crashed(p.logs()) != "" {
		err = fmt.Errorf("a server of %s has crashed:\n%s", p.name, p.logs())
	}
	return errors.Join(err, os.RemoveAll(p.dir))
}

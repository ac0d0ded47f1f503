package clustersim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
)

// repairTime is how long the cluster may take to be healthy again when all faults are over.
const repairTime = 45 * time.Second

// call calls the API through any server.
func (w *world) call(name, body string, into any) error {
	return w.callAs(w.anyProcess(), func(p *process) *nats.Conn { return p.app }, name, body, into)
}

// callSystem does that in the system account.
func (w *world) callSystem(name, body string) error {
	return w.callAs(w.anyProcess(), func(p *process) *nats.Conn { return p.sys }, name, body, new(any))
}

// callThrough calls the API through one server.
func (w *world) callThrough(m *machine, name, body string, into any) error {
	return w.callAs(m.running.Load(), func(p *process) *nats.Conn { return p.app }, name, body, into)
}

func (w *world) callAs(p *process, client func(*process) *nats.Conn, name, body string, into any) error {
	if p == nil {
		return errDown
	}
	response, err := request(w.ctx, client(p), &nats.Msg{Subject: "$JS.API." + name, Data: []byte(body)}, 5*time.Second+10*w.roundTrip)
	if err == nil {
		err = decode(response, into)
	}
	if err != nil {
		return fmt.Errorf("%s %s through %s: %w", name, body, p.Name(), err)
	}
	return nil
}

// askToLead makes a server the leader of the stream, with a call through that server.
func (s *stream) askToLead(m *machine) error {
	return s.w.callThrough(m, "STREAM.LEADER.STEPDOWN."+s.name, fmt.Sprintf(`{"placement":{"preferred":%q}}`, m), new(any))
}

// mustCall repeats a call until it succeeds.
func (w *world) mustCall(name, body string) {
	w.until(repairTime, func() error { return w.call(name, body, new(any)) })
}

// health returns nil if /healthz is 200 on every server.
func (w *world) health() error {
	for _, m := range w.machines {
		p := m.running.Load()
		response, err := request(w.ctx, p.sys, &nats.Msg{Subject: "$SYS.REQ.SERVER." + p.ID() + ".HEALTHZ"}, 5*time.Second)
		var health struct{ Data sysapi.Healthz }
		if err == nil {
			err = json.Unmarshal(response.Data, &health)
		}
		if err != nil || health.Data.Status != sysapi.HealthOK {
			return fmt.Errorf("%s is not healthy: %s %v", m, health.Data.Error, err)
		}
	}
	return nil
}

// awaitHealth returns at a moment when all servers are healthy, and the operator knows where the streams are.
func (w *world) awaitHealth() {
	w.until(repairTime, func() error {
		if err := w.health(); err != nil {
			return err
		}
		failed := make(chan error, len(w.streams))
		for _, s := range w.streams {
			w.background.Go(func() { failed <- s.inspect() })
		}
		var err error
		for range w.streams {
			err = cmp.Or(<-failed, err)
		}
		return cmp.Or(err, w.health())
	})
	var places []string
	for _, s := range w.streams {
		places = append(places, fmt.Sprint(s.name, s.hosts))
	}
	w.note("healthy: %s", places)
}

// inspect finds out where the stream is, and checks that it has all its messages.
func (s *stream) inspect() error {
	var info jsapi.StreamInfo
	known := s.ledger.last()
	if err := s.w.call("STREAM.INFO."+s.name, "", &info); err != nil {
		return err
	}
	if state := info.State; state.LastSeq < known || s.keepsAll() && state.Msgs != state.LastSeq {
		s.check(fmt.Errorf("it had reached sequence %d, and now has %d messages up to %d", known, state.Msgs, state.LastSeq))
	}
	names := []string{info.Cluster.Leader}
	for _, r := range info.Cluster.Replicas {
		names = append(names, r.Name)
	}
	if s.moving = info.Cluster.Desired != nil; s.moving {
		for _, r := range info.Cluster.Desired.Replicas {
			names = append(names, r.Name)
		}
	}
	s.replicas, s.hosts = info.Config.Replicas, nil
	for _, name := range names {
		if at := slices.IndexFunc(s.w.machines, func(m *machine) bool { return m.name == name }); at >= 0 && !slices.Contains(s.hosts, s.w.machines[at]) {
			s.hosts = append(s.hosts, s.w.machines[at])
		}
	}
	if len(s.hosts) == 0 {
		return fmt.Errorf("stream %s has no server", s.name)
	}
	return nil
}

// awaitMoves waits until each stream is where it should be.
func (w *world) awaitMoves() {
	for _, s := range w.streams {
		w.until(repairTime, func() error {
			if !s.moving && len(s.hosts) == s.replicas {
				return nil
			}
			return cmp.Or(s.inspect(), fmt.Errorf("stream %s is on %s, and should have %d replicas", s.name, s.hosts, s.replicas))
		})
	}
}

package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

var spread = flag.Int("spread", 0, "how many clients TestClientsSpread has; 0 skips it")

const (
	// asClients in the environment makes the test binary be clients of the servers whose URLs it holds.
	asClients = "DUNLIN_TEST_AS_CLIENTS"
	// clientsMax is how many of them a process has: each needs a file.
	clientsMax = 10_000
	// connectingMax is how many of them connect at the same time. One after another they would need ten minutes on a busy
	// machine, because each answer waits behind the requests of the clients that are there already.
	connectingMax = 64
	// spreadMax is how long it may take until all servers have their share.
	spreadMax = time.Minute
)

// crowd is what a process with clients has seen.
type crowd struct {
	Requests, Moves int64
	Away            time.Duration // the longest time that a client took to reconnect
	Failed          string
}

// TestClientsSpread has two servers join three that have all clients, and one of them restart. Each has its share of the
// clients within a minute, and no request is lost.
func TestClientsSpread(t *testing.T) {
	if *spread == 0 {
		t.Skip("needs many clients and minutes: make spread")
	}
	conf := filepath.Join(t.TempDir(), "balance.conf")
	if err := os.WriteFile(conf, []byte("cluster { balance_clients: true }\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	servers := []*running{joins(t, "-c", conf, "-m", "-1")}
	join := func() *running { return joins(t, "-c", conf, "-m", "-1", "--routes", servers[0].ports.Cluster[0]) }
	servers = append(servers, join(), join())
	var crowds []func() crowd
	for left := *spread; left > 0; left -= clientsMax {
		crowds = append(crowds, gather(t, servers, min(left, clientsMax)))
	}
	t.Logf("%v clients", counts(t, servers))
	servers = append(servers, join(), join())
	evens(t, servers)
	servers[4].signal(syscall.SIGINT)
	servers[4].exit()
	servers[4] = join()
	evens(t, servers)
	for _, end := range crowds {
		c := end()
		if c.Failed != "" {
			t.Error(c.Failed)
		}
		t.Logf("%d requests were answered; clients reconnected %d times, within %v", c.Requests, c.Moves, c.Away.Round(time.Millisecond))
	}
}

// counts is how many clients each server has.
func counts(t *testing.T, servers []*running) (list []int) {
	t.Helper()
	for _, s := range servers {
		answer, err := http.Get(s.ports.Monitoring[0] + "/varz")
		if err != nil {
			t.Fatal(err)
		}
		var v struct{ Connections int }
		err = json.NewDecoder(answer.Body).Decode(&v)
		if err := errors.Join(err, answer.Body.Close()); err != nil {
			t.Fatal(err)
		}
		list = append(list, v.Connections)
	}
	return list
}

// evens waits until no server has a tenth more or less than its share.
func evens(t *testing.T, servers []*running) {
	t.Helper()
	began := time.Now()
	look := time.NewTicker(time.Second)
	defer look.Stop()
	for n := 0; ; n++ {
		list, share := counts(t, servers), *spread/len(servers)
		after := time.Since(began).Round(time.Second)
		if slices.Max(list)-share <= share/10 && share-slices.Min(list) <= share/10 {
			t.Logf("%v clients after %v: even", list, after)
			return
		}
		if after > spreadMax {
			t.Fatalf("%v clients after %v", list, after)
		}
		if n%5 == 0 {
			t.Logf("%v clients after %v", list, after)
		}
		<-look.C
	}
}

// gather starts a process with clients, and returns when they are connected. The function it returns ends them.
func gather(t *testing.T, servers []*running, clients int) (end func() crowd) {
	t.Helper()
	urls := make([]string, len(servers))
	for i, s := range servers {
		urls[i] = s.ports.NATS[0]
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), fmt.Sprint(asClients, "=", clients, " ", strings.Join(urls, " ")))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	var c crowd
	seen := json.NewDecoder(out)
	if err := seen.Decode(&c); err != nil || c.Failed != "" {
		t.Fatalf("the clients cannot connect: %v %s", err, c.Failed)
	}
	return func() (c crowd) {
		if err := errors.Join(in.Close(), seen.Decode(&c)); err != nil {
			t.Fatal(err)
		}
		return c
	}
}

// beClients is the process that gather starts. Of its clients, a hundredth sends requests all the time, and the others are idle;
// in the end each of them must still be reached.
func beClients(setting string) {
	var clients int
	fields := strings.Fields(setting)
	if _, err := fmt.Sscan(fields[0], &clients); err != nil {
		panic(err)
	}
	urls, out := fields[1:], json.NewEncoder(os.Stdout)
	var moves, requests, away atomic.Int64
	var failed atomic.Pointer[string]
	fail := func(err error) {
		if err != nil {
			text := err.Error()
			failed.CompareAndSwap(nil, &text)
		}
	}
	tell := func() {
		c := crowd{Requests: requests.Load(), Moves: moves.Load(), Away: time.Duration(away.Load())}
		if text := failed.Load(); text != nil {
			c.Failed = *text
		}
		if err := out.Encode(c); err != nil {
			panic(err)
		}
	}
	all, err := connectAll(urls, clients, &moves, &away)
	fail(err)
	tell()
	if err != nil {
		return
	}

	stop := make(chan struct{})
	var asking sync.WaitGroup
	ask := func(from, to int) error {
		_, err := all[from].Request(fmt.Sprint("client.", os.Getpid(), ".", to), nil, patience)
		requests.Add(1)
		if err != nil {
			return fmt.Errorf("a request from client %d to %d: %w", from, to, err)
		}
		return nil
	}
	for i := 0; i+1 < clients; i += 100 {
		asking.Add(1)
		go func() {
			defer asking.Done()
			tick := time.NewTicker(100 * time.Millisecond)
			defer tick.Stop()
			for {
				select {
				case <-stop:
					return
				case <-tick.C:
					fail(ask(i, i+1))
				}
			}
		}()
	}
	_, err = io.Copy(io.Discard, os.Stdin)
	fail(err)
	close(stop)
	asking.Wait()
	again := time.NewTicker(10 * time.Millisecond)
	defer again.Stop()
	late := time.Now().Add(patience)
	for i := range all {
		before := all[i].Stats().Reconnects
		err := ask(0, i)
		if errors.Is(err, nats.ErrTimeout) && all[i].Stats().Reconnects > before { // the request was on a route when it moved
			late = time.Now().Add(patience)
			err = ask(0, i)
		}
		for errors.Is(err, nats.ErrNoResponders) && time.Now().Before(late) { // an idle client may just be moving
			<-again.C
			err = ask(0, i)
		}
		fail(err)
	}
	tell()
}

// connectAll connects clients that answer requests.
func connectAll(urls []string, clients int, moves, away *atomic.Int64) ([]*nats.Conn, error) {
	all, failed := make([]*nats.Conn, clients), make(chan error, connectingMax)
	var next atomic.Int64
	for range connectingMax {
		go func() {
			for {
				i := int(next.Add(1)) - 1
				if i >= clients {
					failed <- nil
					return
				}
				nc, err := connectOne(urls, i, moves, away)
				if err == nil {
					_, err = nc.Subscribe(fmt.Sprint("client.", os.Getpid(), ".", i), func(m *nats.Msg) { _ = m.Respond(nil) })
				}
				if err == nil {
					err = nc.Flush()
				}
				if err != nil {
					failed <- fmt.Errorf("client %d: %w", i, err)
					return
				}
				all[i] = nc
			}
		}()
	}
	for range connectingMax {
		if err := <-failed; err != nil {
			return nil, err
		}
	}
	return all, nil
}

// connectOne connects the i-th client, and counts how often it moves and how long that takes at most, in ns.
func connectOne(urls []string, i int, moves, away *atomic.Int64) (*nats.Conn, error) {
	o := nats.GetDefaultOptions()
	o.Url, o.MaxReconnect, o.Timeout = urls[i%len(urls)], -1, patience
	o.Name = fmt.Sprint(os.Getpid(), "-", i) // they share one address and user
	if i%2 == 0 {
		o.Servers = urls
	}
	var left atomic.Int64
	o.DisconnectedErrCB = func(*nats.Conn, error) { left.Store(time.Now().UnixNano()) }
	o.ReconnectedCB = func(*nats.Conn) {
		moves.Add(1)
		for took, most := time.Now().UnixNano()-left.Load(), away.Load(); took > most && !away.CompareAndSwap(most, took); most = away.Load() {
		}
	}
	return o.Connect()
}

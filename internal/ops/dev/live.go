package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"dunlin/internal/base/figure"
	"dunlin/internal/base/task"
	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/output"
	"dunlin/internal/ops/process"
	"dunlin/internal/ops/remote"
	"dunlin/internal/proto/sysapi"
)

const (
	pollInterval = time.Second // how often the table is updated
	linesMax     = 100         // lines that may be typed ahead while a command runs
)

// liveCluster is a cluster that shows its nodes in a table and accepts commands while it runs.
type liveCluster struct {
	*cluster
	stdout *os.File
	mu     sync.Mutex
	rows   []nodeRow // one for each node
}

// nodeRow is what the table shows about a node.
type nodeRow struct {
	name, address, state string
	monitor              *remote.Monitor
	varz                 sysapi.Varz // the latest response; empty before the first one
	streamsLed           int
	in, out              float64 // messages per second
	silent               bool
}

const (
	stateRunning = "running"
	stateFrozen  = "frozen"
	stateStopped = "stopped"
)

// actions are the commands for one node. A prefix of the name is enough.
var actions = []struct {
	name, text string
	run        func(l *liveCluster, i int) error
}{
	{"stop", "stop a server", (*liveCluster).stopNode},
	{"freeze", "make a server hang: it keeps its connections, but does nothing", (*liveCluster).freezeNode},
	{"continue", "let a frozen server continue", (*liveCluster).thawNode},
	{"restart", "stop a server if it is running, then start it", (*liveCluster).restartNode},
	{"add", "add a server to the cluster", nil},
	{"quit", "stop all servers, like Ctrl-C", nil},
}

// runLive runs the cluster of dunlin dev, with each node in its own process, until the user ends it. stop cancels
// ctx and makes the next Ctrl-C end the program at once.
func runLive(ctx context.Context, stop func(), opts *Options, stdin, stdout *os.File) error {
	c := newCluster(opts, output.InkFor(stdout), NewScreen(stdout, true))
	l := &liveCluster{cluster: c, stdout: stdout}
	c.launch = func(node int) (Server, error) { return c.startProcess(node) }
	defer c.shutdown()
	defer stop()
	if err := c.start(); err != nil {
		return err
	}
	demo := task.NewGroup("demo")
	defer func() { demo.Close() }()
	if err := c.printAddresses(demo); err != nil {
		return err
	}
	for i := range c.nodes {
		l.addRow(i)
	}
	before, err := term.MakeRaw(int(stdin.Fd()))
	if err != nil {
		return err
	}
	restore := func() { _ = term.Restore(int(stdin.Fd()), before) }
	context.AfterFunc(ctx, restore) // otherwise Ctrl-C would be a key, not a signal
	typed := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{stdin, stdout}, "> ")
	table := task.NewGroup("table")
	defer func() { // before the servers log their shutdown
		demo.Close()
		table.Close()
		_ = c.screen.Prompt(nil)
		restore()
	}()
	if err := c.screen.Prompt(typed); err != nil {
		return err
	}
	table.Go("table", func(ctx context.Context) { l.updateTable(ctx, typed) })
	lines := make(chan string, linesMax)
	task.NewGroup("stdin").Go("reader", func(context.Context) { // ends with the program: nothing interrupts the read
		defer stop()
		for {
			line, err := typed.ReadLine()
			if err != nil {
				return // also on Ctrl-C and Ctrl-D
			}
			c.screen.Typed()
			select {
			case lines <- line:
			default: // a command takes a while, and Ctrl-C must still be read
			}
		}
	})
	for {
		select {
		case <-ctx.Done():
			return nil
		case line := <-lines:
			if ctx.Err() != nil || l.runCommand(line, &demo) {
				return nil
			}
		}
	}
}

// runCommand carries out what the user has typed, and reports whether that was a request to quit.
func (l *liveCluster) runCommand(line string, demo **task.Group) (quit bool) {
	words := strings.Fields(strings.ToLower(line))
	if len(words) == 0 {
		return false
	}
	var known strings.Builder
	for _, a := range actions {
		if !strings.HasPrefix(a.name, words[0]) {
			fmt.Fprintf(&known, "  %-10s%s\n", a.name, a.text)
			continue
		}
		if a.name == "quit" {
			return true
		}
		i := l.findNode(words[1:])
		if i < 0 && a.run != nil {
			l.showResult(a.name, fmt.Errorf("name one server, such as %s %s", a.name, l.name(0)))
			return false
		}
		restartDemo := l.opts.Demo && a.name != "freeze" && a.name != "continue" // the clients of the demo do not reconnect
		if restartDemo {
			(*demo).Close()
		}
		if a.run == nil {
			l.showResult(a.name, l.addNode())
		} else {
			l.showResult(a.name+" "+l.name(i), a.run(l, i))
		}
		if restartDemo {
			*demo = task.NewGroup("demo")
			l.showResult("demo", l.startDemo(*demo, func(i int) bool { return l.state(i) != stateRunning }))
		}
		return false
	}
	fmt.Fprintf(l.screen, "There is no command %s, only:\n%s", output.Printable(words[0]), known.String())
	return false
}

func (l *liveCluster) showResult(what string, err error) {
	if err != nil {
		fmt.Fprintf(l.screen, "%s: %v\n", what, err)
	}
	l.drawTable()
}

// findNode returns the node with this name or number, or -1.
func (l *liveCluster) findNode(words []string) int {
	if len(words) != 1 {
		return -1
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.IndexFunc(l.rows, func(r nodeRow) bool {
		return r.name == words[0] || strings.TrimLeft(r.name, "n0") == words[0]
	})
}

func (l *liveCluster) state(i int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rows[i].state
}

// setState changes the state of a node and shows it.
func (l *liveCluster) setState(i int, state string) {
	l.mu.Lock()
	l.rows[i].state, l.rows[i].varz, l.rows[i].in, l.rows[i].out = state, sysapi.Varz{}, 0, 0
	l.mu.Unlock()
	l.drawTable()
}

// addRow puts a node that has started into the table.
func (l *liveCluster) addRow(i int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	monitor := remote.NewMonitor(&url.URL{Scheme: "http", Host: l.address(l.ports[i].Monitor)}, nil, pollInterval/2)
	l.rows = append(l.rows, nodeRow{name: l.name(i), address: l.nodes[i].ClientURL(), state: stateRunning, monitor: monitor})
}

func (l *liveCluster) process(i int) *nodeProcess { return l.nodes[i].(*nodeProcess) }

func (l *liveCluster) stopNode(i int) error {
	if l.state(i) == stateStopped {
		return errors.New("it is stopped already")
	}
	if err := l.thawNode(i); err != nil {
		return err
	}
	l.setState(i, "stopping")
	l.process(i).Shutdown()
	l.setState(i, stateStopped)
	return nil
}

func (l *liveCluster) freezeNode(i int) error {
	if l.state(i) != stateRunning {
		return errors.New("it is not running")
	}
	err := process.Freeze(l.process(i).cmd.Process)
	if err == nil {
		l.setState(i, stateFrozen)
	}
	return err
}

func (l *liveCluster) thawNode(i int) error {
	if l.state(i) != stateFrozen {
		return nil
	}
	err := process.Thaw(l.process(i).cmd.Process)
	if err == nil {
		l.setState(i, stateRunning)
	}
	return err
}

func (l *liveCluster) restartNode(i int) error {
	if l.state(i) != stateStopped {
		if err := l.stopNode(i); err != nil {
			return err
		}
	}
	l.setState(i, "starting")
	node, err := l.launch(i)
	if err != nil {
		l.setState(i, stateStopped)
		return err
	}
	l.nodes[i] = node
	l.setState(i, stateRunning)
	return nil
}

// addNode adds a node. The original nodes must remain a majority: the next run starts only those, and
// its streams would wait for the added ones.
func (l *liveCluster) addNode() error {
	limit := min(2*l.opts.Nodes-1, NodesMax)
	switch i := len(l.nodes); {
	case l.opts.Clusters > 1 || l.opts.Leaf || l.opts.Nodes == 1:
		return errors.New("only a cluster of two or more servers can get another one: dunlin dev --nodes 3")
	case i >= limit:
		return fmt.Errorf("a cluster that has started with %d servers can get up to %d; start with more --nodes", l.opts.Nodes, limit)
	default:
		if err := l.startNode(i, l.preferredPorts(i)); err != nil {
			return err
		}
		l.addRow(i)
		return nil
	}
}

// updateTable keeps the table up to date.
func (l *liveCluster) updateTable(ctx context.Context, typed *term.Terminal) {
	for {
		if columns, lines := logging.Size(l.stdout); columns > 0 {
			_ = typed.SetSize(columns, lines) // if this fails, the terminal is gone
		}
		l.pollNodes(ctx)
		l.drawTable()
		if !task.Sleep(ctx, pollInterval) {
			return
		}
	}
}

// pollNodes asks all running nodes for their metrics.
func (l *liveCluster) pollNodes(ctx context.Context) {
	l.mu.Lock()
	rows := slices.Clone(l.rows)
	l.mu.Unlock()
	requests := task.NewGroup("poll")
	for i := range rows {
		r := &rows[i]
		if r.state != stateRunning {
			continue
		}
		requests.Go("node", func(context.Context) {
			var now sysapi.Varz
			var streams sysapi.Jsz
			err := r.monitor.Get(ctx, "dev", "varz", nil, &now)
			if err == nil && l.opts.Store != "" {
				err = r.monitor.Get(ctx, "dev", "jsz", url.Values{"raft": {"true"}}, &streams)
			}
			if r.silent = err != nil; r.silent {
				return
			}
			if before := r.varz; !before.Now.IsZero() {
				each := remote.Rates(now.Now.Sub(before.Now))
				r.in, r.out = each(now.InClientMsgs, before.InClientMsgs), each(now.OutClientMsgs, before.OutClientMsgs)
			}
			r.varz, r.streamsLed = now, streams.StreamsLeader
		})
	}
	requests.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, r := range rows {
		if l.rows[i].state == stateRunning && r.state == stateRunning {
			l.rows[i] = r
		}
	}
}

var stateColours = map[string]string{stateRunning: "32", stateFrozen: "36", stateStopped: "31"}

// drawTable shows as much of the table as fits on the terminal.
func (l *liveCluster) drawTable() {
	l.mu.Lock()
	defer l.mu.Unlock()
	cells := [][]string{{"server", "state", "clients", "msgs in/s", "msgs out/s", "streams led", "address"}}
	_, lines := logging.Size(l.stdout)
	room := max(lines-5, 1)
	for _, r := range l.rows[:min(room, len(l.rows))] {
		row := []string{r.name, r.state, "-", "-", "-", "-", r.address}
		if r.state == stateRunning && r.silent {
			row[1] = "no answer"
		} else if r.state == stateRunning {
			row[2], row[3], row[4] = fmt.Sprint(r.varz.Connections), figure.Short(r.in), figure.Short(r.out)
			if l.opts.Store != "" {
				row[5] = fmt.Sprint(r.streamsLed)
			}
		}
		cells = append(cells, row)
	}
	text := l.formatTable(cells)
	if more := len(l.rows) - room; more > 0 {
		text += fmt.Sprintf("... and %s\n", output.Count(more, "server"))
	}
	_ = l.screen.Table("\n" + text + "stop, freeze, continue or restart " + l.rows[0].name + "; add; quit\n") // if this fails, nobody is watching
}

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
	devLook  = time.Second // between two updates of the table
	linesMax = 100         // typed ahead while a command runs
)

// devLive is a cluster that shows its nodes in a table and accepts commands while it runs.
type devLive struct {
	*devCluster
	stdout *os.File
	mu     sync.Mutex
	rows   []devRow // one for each node
}

// devRow is what the table shows about a node.
type devRow struct {
	name, address, state string
	monitor              *remote.Monitor
	counts               sysapi.Varz // the latest; empty before the first answer
	led                  int
	in, out              float64 // messages per second
	silent               bool
}

const (
	devRuns   = "running"
	devFrozen = "frozen"
	devOff    = "stopped"
)

// devActions are the commands for one node. Their first letters are enough.
var devActions = []struct {
	name, text string
	run        func(l *devLive, i int) error
}{
	{"stop", "stop a server", (*devLive).stop},
	{"freeze", "make a server hang: it keeps its connections, but does nothing", (*devLive).freeze},
	{"continue", "let a frozen server continue", (*devLive).thaw},
	{"restart", "stop a server if it is running, then start it", (*devLive).restart},
	{"add", "add a server to the cluster", nil},
	{"quit", "stop all servers, like Ctrl-C", nil},
}

// runDevLive runs the cluster of dunlin dev, with each node in its own process, until the user ends it. stop cancels
// ctx and makes the next Ctrl-C end the program at once.
func runDevLive(ctx context.Context, stop func(), f *Options, stdin, stdout *os.File) error {
	c := newDevCluster(f, output.InkFor(stdout), NewScreen(stdout, true))
	l := &devLive{devCluster: c, stdout: stdout}
	c.launch = func(node int) (Server, error) { return c.startProcess(node) }
	defer c.shutdown()
	defer stop()
	if err := c.start(); err != nil {
		return err
	}
	demo := task.NewGroup("demo")
	defer func() { demo.Close() }()
	if err := c.show(demo); err != nil {
		return err
	}
	for i := range c.nodes {
		l.add(i)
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
	table.Go("table", func(ctx context.Context) { l.watch(ctx, typed) })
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
			if ctx.Err() != nil || l.obey(line, &demo) {
				return nil
			}
		}
	}
}

// obey carries out what the user typed, and reports whether that was a request to quit.
func (l *devLive) obey(line string, demo **task.Group) (quit bool) {
	words := strings.Fields(strings.ToLower(line))
	if len(words) == 0 {
		return false
	}
	var known strings.Builder
	for _, a := range devActions {
		if !strings.HasPrefix(a.name, words[0]) {
			fmt.Fprintf(&known, "  %-10s%s\n", a.name, a.text)
			continue
		}
		if a.name == "quit" {
			return true
		}
		i := l.find(words[1:])
		if i < 0 && a.run != nil {
			l.report(a.name, fmt.Errorf("name one server, such as %s %s", a.name, l.name(0)))
			return false
		}
		renew := l.flags.Demo && a.name != "freeze" && a.name != "continue" // its clients do not reconnect by themselves
		if renew {
			(*demo).Close()
		}
		if a.run == nil {
			l.report(a.name, l.grow())
		} else {
			l.report(a.name+" "+l.name(i), a.run(l, i))
		}
		if renew {
			*demo = task.NewGroup("demo")
			l.report("demo", l.startDemo(*demo, func(i int) bool { return l.state(i) != devRuns }))
		}
		return false
	}
	fmt.Fprintf(l.screen, "There is no command %s, only:\n%s", output.Printable(words[0]), known.String())
	return false
}

func (l *devLive) report(what string, err error) {
	if err != nil {
		fmt.Fprintf(l.screen, "%s: %v\n", what, err)
	}
	l.draw()
}

// find returns the node with this name or number, or -1.
func (l *devLive) find(words []string) int {
	if len(words) != 1 {
		return -1
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.IndexFunc(l.rows, func(r devRow) bool {
		return r.name == words[0] || strings.TrimLeft(r.name, "n0") == words[0]
	})
}

func (l *devLive) state(i int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rows[i].state
}

// set changes the state of a node and shows it.
func (l *devLive) set(i int, state string) {
	l.mu.Lock()
	l.rows[i].state, l.rows[i].counts, l.rows[i].in, l.rows[i].out = state, sysapi.Varz{}, 0, 0
	l.mu.Unlock()
	l.draw()
}

// add puts a node that has started into the table.
func (l *devLive) add(i int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	monitor := remote.NewMonitor(&url.URL{Scheme: "http", Host: l.address(l.ports[i].Monitor)}, nil, devLook/2)
	l.rows = append(l.rows, devRow{name: l.name(i), address: l.nodes[i].ClientURL(), state: devRuns, monitor: monitor})
}

func (l *devLive) process(i int) *devProcess { return l.nodes[i].(*devProcess) }

func (l *devLive) stop(i int) error {
	if l.state(i) == devOff {
		return errors.New("it is stopped already")
	}
	if err := l.thaw(i); err != nil {
		return err
	}
	l.set(i, "stopping")
	l.process(i).Shutdown()
	l.set(i, devOff)
	return nil
}

func (l *devLive) freeze(i int) error {
	if l.state(i) != devRuns {
		return errors.New("it is not running")
	}
	err := process.Freeze(l.process(i).cmd.Process)
	if err == nil {
		l.set(i, devFrozen)
	}
	return err
}

func (l *devLive) thaw(i int) error {
	if l.state(i) != devFrozen {
		return nil
	}
	err := process.Thaw(l.process(i).cmd.Process)
	if err == nil {
		l.set(i, devRuns)
	}
	return err
}

func (l *devLive) restart(i int) error {
	if l.state(i) != devOff {
		if err := l.stop(i); err != nil {
			return err
		}
	}
	l.set(i, "starting")
	node, err := l.launch(i)
	if err != nil {
		l.set(i, devOff)
		return err
	}
	l.nodes[i] = node
	l.set(i, devRuns)
	return nil
}

// grow adds a node. The nodes of the next start must be a majority, or streams would wait for the others.
func (l *devLive) grow() error {
	most := min(2*l.flags.Nodes-1, NodesMax)
	switch i := len(l.nodes); {
	case l.flags.Clusters > 1 || l.flags.Leaf || l.flags.Nodes == 1:
		return errors.New("only a cluster of two or more servers can get another one: dunlin dev --nodes 3")
	case i >= most:
		return fmt.Errorf("a cluster that has started with %d servers can get up to %d; start with more --nodes", l.flags.Nodes, most)
	default:
		if err := l.startNode(i, l.wanted(i)); err != nil {
			return err
		}
		l.add(i)
		return nil
	}
}

// watch keeps the table up to date.
func (l *devLive) watch(ctx context.Context, typed *term.Terminal) {
	for {
		if columns, lines := logging.Size(l.stdout); columns > 0 {
			_ = typed.SetSize(columns, lines) // if this fails, the terminal is gone
		}
		l.look(ctx)
		l.draw()
		select {
		case <-ctx.Done():
			return
		case <-time.After(devLook):
		}
	}
}

// look asks all running nodes for their figures.
func (l *devLive) look(ctx context.Context) {
	l.mu.Lock()
	rows := slices.Clone(l.rows)
	l.mu.Unlock()
	asked := task.NewGroup("look")
	for i := range rows {
		r := &rows[i]
		if r.state != devRuns {
			continue
		}
		asked.Go("node", func(context.Context) {
			var now sysapi.Varz
			var streams sysapi.Jsz
			err := r.monitor.Get(ctx, "dev", "varz", nil, &now)
			if err == nil && l.flags.Store != "" {
				err = r.monitor.Get(ctx, "dev", "jsz", url.Values{"raft": {"true"}}, &streams)
			}
			if r.silent = err != nil; r.silent {
				return
			}
			if before := r.counts; !before.Now.IsZero() {
				each := remote.Rates(now.Now.Sub(before.Now))
				r.in, r.out = each(now.InClientMsgs, before.InClientMsgs), each(now.OutClientMsgs, before.OutClientMsgs)
			}
			r.counts, r.led = now, streams.StreamsLeader
		})
	}
	asked.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, r := range rows {
		if l.rows[i].state == devRuns && r.state == devRuns {
			l.rows[i] = r
		}
	}
}

var devStateColours = map[string]string{devRuns: "32", devFrozen: "36", devOff: "31"}

// draw shows as much of the table as fits on the terminal.
func (l *devLive) draw() {
	l.mu.Lock()
	defer l.mu.Unlock()
	cells := [][]string{{"server", "state", "clients", "msgs in/s", "msgs out/s", "streams led", "address"}}
	_, lines := logging.Size(l.stdout)
	room := max(lines-5, 1)
	for _, r := range l.rows[:min(room, len(l.rows))] {
		row := []string{r.name, r.state, "-", "-", "-", "-", r.address}
		if r.state == devRuns && r.silent {
			row[1] = "no answer"
		} else if r.state == devRuns {
			row[2], row[3], row[4] = fmt.Sprint(r.counts.Connections), figure.Short(r.in), figure.Short(r.out)
			if l.flags.Store != "" {
				row[5] = fmt.Sprint(r.led)
			}
		}
		cells = append(cells, row)
	}
	text := l.table(cells)
	if more := len(l.rows) - room; more > 0 {
		text += fmt.Sprintf("... and %s\n", output.Count(more, "server"))
	}
	_ = l.screen.Table("\n" + text + "stop, freeze, continue or restart " + l.rows[0].name + "; add; quit\n") // if this fails, nobody is watching
}

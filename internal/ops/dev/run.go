package dev

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"

	"dunlin/internal/base/task"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/output"
)

// NodesMax keeps a typing mistake from overloading the machine: every node connects to every other.
const NodesMax = 16

// Options are the flags of dunlin dev, and the way to start a server.
type Options struct {
	Clusters, Nodes, Rate, Port int
	Host                        string
	Store                       string // directory for the streams, "" for none
	Demo                        bool
	Leaf                        bool // a hub and a leaf node instead of a cluster
	Logs, Debug, Trace          bool
	JSON                        bool

	// Args is the command line that gave these options. A node in its own process parses it again.
	Args []string
	// StartServer starts a server in this process.
	StartServer func(*config.Options, *slog.Logger) (Server, error)
}

// Run runs a cluster until ctx is done. stop cancels ctx and makes the next Ctrl-C end the program at once.
func Run(ctx context.Context, stop func(), opts *Options, stdin, stdout, stderr *os.File) (err error) {
	if !opts.JSON && logging.IsTerminal(stdin) && logging.IsTerminal(stdout) {
		return runLive(ctx, stop, opts, stdin, stdout)
	}
	shown := stdout
	if opts.JSON {
		shown = stderr
	}
	c := newCluster(opts, output.InkFor(shown), NewScreen(shown, logging.IsTerminal(shown)))
	demo := task.NewGroup("demo")
	defer c.shutdown()
	defer demo.Close()
	if err := c.start(); err != nil {
		return err
	}
	if opts.JSON {
		err = output.WriteJSON(stdout, c.report())
		if err == nil && opts.Demo {
			err = c.startDemo(demo, nil)
		}
	} else {
		err = c.printAddresses(demo)
	}
	if err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// FirstSteps returns two commands that send a message through the server at url: the examples when run from a checkout,
// otherwise the nats command.
func FirstSteps(url string, i output.Ink) string {
	title, subscribe, publish := "With the nats command, one line each in two other terminals:",
		"nats -s "+url+" subscribe hello", "nats -s "+url+` publish hello "Hello NATS"`
	if module, err := os.ReadFile("go.mod"); err == nil && bytes.HasPrefix(module, []byte("module dunlin\n")) {
		at := " " + url
		if url == "nats://127.0.0.1:4222" { // where the examples look for it
			at = ""
		}
		title, subscribe, publish = "A first try, one line each in two other terminals:", "go run ./examples/subscriber"+at, "go run ./examples/publisher"+at
	}
	return fmt.Sprintf("%s\n\n    %s\n    %s\n", title, i.Flag(subscribe), i.Flag(publish))
}

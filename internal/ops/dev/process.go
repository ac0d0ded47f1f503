package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/ops/output"
	"dunlin/internal/ops/process"
)

// NodeCommand is the command that dunlin dev uses to start a node in its own process. Users do not need it.
const NodeCommand = "dev-node"

// stopTimeout is how long a node may take to stop before it is killed.
const stopTimeout = 20 * time.Second

// nodeSpec is what a node needs to know besides the flags of dunlin dev.
type nodeSpec struct {
	Node   int
	Ports  []Ports // the ports of all nodes
	Colour bool
}

// nodeReady is what a node prints once it is ready.
type nodeReady struct{ ClientURL, WebSocketURL string }

// RunNode runs one node. It returns when its standard input closes, and so never outlives the process that started it.
func RunNode(opts *Options, specJSON string, stdin, stdout, stderr *os.File) error {
	var spec nodeSpec
	if err := json.Unmarshal([]byte(specJSON), &spec); err != nil {
		return err
	}
	c := newCluster(opts, output.Ink{On: spec.Colour}, NewScreen(stderr, false))
	c.ports = spec.Ports
	node, err := c.startInProcess(spec.Node)
	if err != nil {
		return fmt.Errorf("%s: %w", c.name(spec.Node), err)
	}
	c.nodes = []Server{node}
	defer c.shutdown()
	if err := json.NewEncoder(stdout).Encode(nodeReady{node.ClientURL(), node.WebSocketURL()}); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, stdin)
	return err
}

// nodeProcess is a node in its own process.
type nodeProcess struct {
	cmd   *exec.Cmd
	stdin io.Closer
	ready nodeReady
	ended chan struct{}
}

func (p *nodeProcess) ClientURL() string    { return p.ready.ClientURL }
func (p *nodeProcess) WebSocketURL() string { return p.ready.WebSocketURL }

// startProcess starts a node.
func (c *cluster) startProcess(node int) (*nodeProcess, error) {
	spec, err := json.Marshal(nodeSpec{Node: node, Ports: c.ports, Colour: c.ink.On})
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &nodeProcess{cmd: exec.Command(self, append([]string{NodeCommand, string(spec)}, c.opts.Args...)...), ended: make(chan struct{})}
	p.cmd.Args[0], p.cmd.Stderr = "dunlin", &lineWriter{to: c.screen}
	if p.stdin, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	failed := json.NewDecoder(stdout).Decode(&p.ready)
	task.NewGroup("node").Go("node", func(context.Context) {
		_ = p.cmd.Wait() // the log of the node says why it ended
		close(p.ended)
	})
	if failed != nil {
		p.Shutdown()
		return nil, errors.New("it did not start; its last lines say why")
	}
	return p, nil
}

// Shutdown stops the node gracefully, and kills it if that takes too long.
func (p *nodeProcess) Shutdown() {
	_, _ = process.Thaw(p.cmd.Process), p.stdin.Close() // both fail if the process has exited already
	select {
	case <-p.ended:
	case <-time.After(stopTimeout):
		_ = p.cmd.Process.Kill()
		<-p.ended
	}
}

// lineWriter passes lines on once they are complete.
type lineWriter struct {
	to   io.Writer
	rest []byte
}

func (w *lineWriter) Write(text []byte) (int, error) {
	w.rest = append(w.rest, text...)
	end := bytes.LastIndexByte(w.rest, '\n') + 1
	if end == 0 {
		return len(text), nil
	}
	_, err := w.to.Write(w.rest[:end])
	w.rest = append(w.rest[:0], w.rest[end:]...)
	return len(text), err
}

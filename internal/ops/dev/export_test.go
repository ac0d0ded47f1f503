package dev

import (
	"io"
	"testing"

	"dunlin/internal/ops/output"
)

// StartChoosing starts the nodes on the ports that choose returns, and returns how many are running.
func StartChoosing(t *testing.T, o *Options, choose func(host string, want Ports) (Ports, error)) (int, error) {
	c := newCluster(o, output.Ink{}, NewScreen(io.Discard, false))
	c.choosePorts = choose
	t.Cleanup(c.shutdown)
	err := c.start()
	return len(c.nodes), err
}

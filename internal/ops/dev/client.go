package dev

import (
	"bytes"
	"context"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"dunlin/internal/ops/remote"
)

// payload is the content of every message of the demo.
var payload = []byte(strings.Repeat("abcdefghijklmnopqrstuvwxyz", 3)[:payloadBytes])

// client is a connection of the demo, which counts what it receives.
type client struct {
	*remote.Conn
	received atomic.Uint64
}

// dial connects to a node. The connection survives while the user has frozen the node.
func dial(address, name string) (*client, error) {
	conn, err := remote.Dial(context.Background(), &remote.Login{Name: name, URLs: address, AllowSilence: true})
	if err != nil {
		return nil, err
	}
	return &client{Conn: conn}, nil
}

// countMessages counts the messages to a subject, except replies that say that a message was not stored.
func (c *client) countMessages(subject string) error {
	_, err := c.Subscribe(subject, func(m *nats.Msg) {
		if len(m.Data) > 0 && !bytes.HasPrefix(m.Data, []byte(`{"error"`)) {
			c.received.Add(1)
		}
	})
	return err
}

// publishMany publishes n messages.
func (c *client) publishMany(subject, reply string, n int) error {
	for range n {
		if err := c.Send(subject, reply, payload); err != nil {
			return err
		}
	}
	return nil
}

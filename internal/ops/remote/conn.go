package remote

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/proto/wire"
)

const replyTimeout = time.Minute

// ErrNoResponders is returned for a request that has no subscriber.
var ErrNoResponders = errors.New("there is no answer")

// Conn is a connection of nats.go that ends at its first error and never reconnects. From then on, the methods declared
// here return that error, with the server's address.
type Conn struct {
	*nats.Conn
	Host string    // host:port, for errors
	Info wire.Info // from the server's greeting

	tcp   net.Conn
	ended context.Context // its cause says why the connection has ended
	end   context.CancelCauseFunc
}

// Abort ends the connection for a reason, unless it has ended already. It does not block.
func (c *Conn) Abort(reason error) {
	c.end(fmt.Errorf("the connection to %s has ended: %w", c.Host, reason))
	_ = c.tcp.Close() // it is useless now
}

// Close ends the connection, and discards what has not been sent yet.
func (c *Conn) Close() {
	c.Abort(net.ErrClosed) // first, or nats.go would wait for a server that hangs
	c.Conn.Close()
}

// Wait waits until the connection has ended, and returns the reason.
func (c *Conn) Wait() error {
	<-c.ended.Done()
	return context.Cause(c.ended)
}

// Send publishes a message. The reply subject may be "".
func (c *Conn) Send(subject, reply string, body []byte) error {
	return c.explain(context.Background(), c.PublishMsg(&nats.Msg{Subject: subject, Reply: reply, Data: body}))
}

// Request returns the first reply to a message. If ctx is done already, nothing is sent: the request would take effect
// although its caller reports a failure.
func (c *Conn) Request(ctx context.Context, subject string, body []byte) ([]byte, error) {
	ctx, cancel := c.WithReplyTimeout(ctx)
	defer cancel()
	reply, err := c.RequestWithContext(ctx, subject, body)
	if err != nil {
		return nil, c.explain(ctx, err)
	}
	return reply.Data, nil
}

// Inbox subscribes to a new subject, whose messages Next returns.
func (c *Conn) Inbox() (*nats.Subscription, error) {
	inbox, err := c.SubscribeSync(c.NewInbox())
	return inbox, c.explain(context.Background(), err)
}

// Next waits for a message.
func (c *Conn) Next(ctx context.Context, inbox *nats.Subscription) (*nats.Msg, error) {
	m, err := inbox.NextMsgWithContext(ctx)
	return m, c.explain(ctx, err)
}

// WithReplyTimeout gives ctx the time limit for a reply, unless it has a deadline.
func (c *Conn) WithReplyTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, limited := ctx.Deadline(); limited {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, replyTimeout, fmt.Errorf("%s does not answer within %s", c.Host, replyTimeout))
}

// explain replaces an error of nats.go with its cause.
func (c *Conn) explain(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, nats.ErrNoResponders):
		return ErrNoResponders
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case c.ended.Err() != nil || c.IsClosed():
		return c.Wait()
	}
	return fmt.Errorf("%s: %w", c.Host, err)
}

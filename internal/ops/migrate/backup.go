package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/nats-io/nats.go"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/archive"
	"dunlin/internal/proto/jsapi"
)

const (
	chunkMax    = 512 << 10
	windowBytes = 8 << 20 // of chunks that are not acknowledged yet
)

// backup is the backup of a stream, as a server sends it.
type backup struct {
	from  *account
	state jsapi.StreamState
	inbox *nats.Subscription
}

func (a *account) startBackup(ctx context.Context, stream string, chunkBytes int) (*backup, error) {
	inbox, err := a.Inbox()
	if err != nil {
		return nil, err
	}
	b := &backup{from: a, inbox: inbox}
	begun, err := callAPI[jsapi.SnapshotResponse](ctx, a, "STREAM.SNAPSHOT."+stream, &jsapi.SnapshotRequest{DeliverSubject: inbox.Subject, ChunkSize: chunkBytes, WindowSize: windowBytes})
	if err == nil && begun.State == nil {
		err = errors.New("the backup does not say what it has")
	}
	if err != nil {
		b.stop()
		return nil, err
	}
	b.state = *begun.State
	return b, nil
}

func (b *backup) stop() { _ = b.inbox.Unsubscribe() } // fails only if the connection has ended

// next returns the next chunk. The last one is empty.
func (b *backup) next(ctx context.Context) (*nats.Msg, error) {
	chunk, err := b.from.Next(ctx, b.inbox)
	if err != nil {
		return nil, err
	}
	if status := chunk.Header.Get("Status"); len(chunk.Data) == 0 && status != "" && status != "204" {
		return nil, fmt.Errorf("the backup ended early: %s %s", status, chunk.Header.Get("Description"))
	}
	return chunk, nil
}

// acknowledge confirms a chunk, which lets the server send another one.
func (b *backup) acknowledge(chunk *nats.Msg) error {
	if chunk.Reply == "" {
		return nil
	}
	return b.from.Send(chunk.Reply, "", nil)
}

// readPositions reads the positions of a stream's consumers. In the current format of backups they come first, and the
// rest is not read.
func (a *account) readPositions(ctx context.Context, stream string) (map[string]*archive.Consumer, error) {
	b, err := a.startBackup(ctx, stream, chunkMax)
	if err != nil {
		return nil, err
	}
	defer b.stop()
	list := positions{}
	if err := archive.Read(&backupReader{backup: b, ctx: ctx}, list, archive.Limits{}); err != nil && !errors.Is(err, errConsumersRead) {
		return nil, err
	}
	return list, nil
}

// backupReader reads the chunks of a backup as one stream of bytes.
type backupReader struct {
	*backup
	ctx  context.Context
	rest []byte
}

func (r *backupReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		c, err := r.next(r.ctx)
		if err == nil && len(c.Data) == 0 {
			err = io.EOF
		}
		if err == nil {
			err = r.acknowledge(c)
		}
		if err != nil {
			return 0, err
		}
		r.rest = c.Data
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

var errConsumersRead = errors.New("all consumers were read")

// positions are the consumers of a backup, by name.
type positions map[string]*archive.Consumer

// State implements archive.Handler.
func (positions) State(*jsapi.StreamState) error { return nil }

// Consumer implements archive.Handler.
func (p positions) Consumer(c *archive.Consumer) error {
	p[c.Name] = c
	return nil
}

// Message implements archive.Handler.
func (p positions) Message(*stream.Message) error {
	if len(p) > 0 { // in older formats, the consumers follow the messages
		return errConsumersRead
	}
	return nil
}

// Removed implements archive.Handler.
func (positions) Removed(_, _ uint64) error { return nil }

package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"dunlin/internal/ops/remote"
	"dunlin/internal/proto/jsapi"
)

// account is the JetStream account on one side of the migration.
type account struct {
	*remote.Conn
	tap *tap
}

func dialAccount(ctx context.Context, login remote.Login) (*account, error) {
	c := new(account)
	login.Wrap = func(conn net.Conn) net.Conn {
		c.tap = newTap(conn)
		return c.tap
	}
	var err error
	c.Conn, err = remote.Dial(ctx, &login)
	return c, err
}

// call makes an API request, and parses the response.
func call[T any](ctx context.Context, c *account, what string, request any) (*T, error) {
	return ask[T](ctx, c, jsapi.Prefix("")+what, request)
}

// ask is call for any subject.
func ask[T any](ctx context.Context, c *account, subject string, request any) (*T, error) {
	var body []byte
	if request != nil {
		body = jsapi.Encode(request)
	}
	text, err := c.Request(ctx, subject, body)
	if errors.Is(err, remote.ErrNoResponders) {
		return nil, fmt.Errorf("%s has no JetStream for this user", c.Host)
	}
	if err != nil {
		return nil, err
	}
	return read[T](c, subject, text)
}

// read parses a response, which may be an error.
func read[T any](c *account, subject string, text []byte) (*T, error) {
	var refused jsapi.Response
	answer := new(T)
	if err := errors.Join(json.Unmarshal(text, &refused), json.Unmarshal(text, answer)); err != nil {
		return nil, fmt.Errorf("%s answers %s with an unknown message: %w", c.Host, subject, err)
	}
	if refused.Error != nil {
		return nil, refused.Error
	}
	return answer, nil
}

// streams lists the streams of the account, by name.
func (c *account) streams(ctx context.Context) (map[string]*jsapi.StreamInfo, error) {
	all := map[string]*jsapi.StreamInfo{}
	for {
		page, err := call[jsapi.StreamListResponse](ctx, c, "STREAM.LIST", &jsapi.StreamsRequest{Paging: jsapi.Paging{Offset: len(all)}})
		if err != nil {
			return nil, err
		}
		if gone := slices.Concat(page.Missing, slices.Collect(maps.Keys(page.Offline))); len(gone) > 0 {
			return nil, fmt.Errorf("%s cannot serve the streams %s now; bring all its servers back first", c.Host, strings.Join(gone, ", "))
		}
		before := len(all)
		for _, s := range page.Streams {
			all[s.Config.Name] = s
		}
		if len(all) >= page.Total || len(all) == before {
			return all, nil
		}
	}
}

func (c *account) stream(ctx context.Context, name string) (*jsapi.StreamInfo, error) {
	return c.info(ctx, name, nil)
}

// details returns a stream with the list of its deleted messages.
func (c *account) details(ctx context.Context, name string) (*jsapi.StreamInfo, error) {
	return c.info(ctx, name, &jsapi.StreamInfoRequest{DeletedDetails: true})
}

func (c *account) info(ctx context.Context, name string, request any) (*jsapi.StreamInfo, error) {
	answer, err := call[jsapi.StreamInfoResponse](ctx, c, "STREAM.INFO."+name, request)
	if err == nil && answer.StreamInfo == nil {
		err = fmt.Errorf("%s answers without the state of stream %q", c.Host, name)
	}
	if err != nil {
		return nil, err
	}
	return answer.StreamInfo, nil
}

// consumers lists the consumers of a stream, by name.
func (c *account) consumers(ctx context.Context, stream string) ([]*jsapi.ConsumerInfo, error) {
	var all []*jsapi.ConsumerInfo
	for {
		page, err := call[jsapi.ConsumerListResponse](ctx, c, "CONSUMER.LIST."+stream, &jsapi.Paging{Offset: len(all)})
		if err != nil {
			return nil, err
		}
		all = append(all, page.Consumers...)
		if len(all) >= page.Total || len(page.Consumers) == 0 {
			slices.SortFunc(all, func(a, b *jsapi.ConsumerInfo) int { return cmp.Compare(a.Name, b.Name) })
			return all, nil
		}
	}
}

// pause pauses a consumer until a time; zero resumes it. A consumer that has ended meanwhile is no error.
func (c *account) pause(ctx context.Context, stream, consumer string, until time.Time) error {
	_, err := call[jsapi.PauseResponse](ctx, c, "CONSUMER.PAUSE."+stream+"."+consumer, &jsapi.PauseRequest{PauseUntil: until})
	if err != nil && !errors.Is(err, jsapi.ErrConsumerNotFound) {
		return fmt.Errorf("consumer %q: %w", consumer, err)
	}
	return nil
}

func (c *account) update(ctx context.Context, config *jsapi.StreamConfig) error {
	_, err := call[jsapi.StreamResponse](ctx, c, "STREAM.UPDATE."+config.Name, config)
	return err
}

// deletesMax is how many deletions may be unanswered.
const deletesMax = 256

// deleteMsgs deletes messages. It ignores those that are already gone.
func (c *account) deleteMsgs(ctx context.Context, stream string, seqs []uint64) error {
	subject := jsapi.Prefix("") + "STREAM.MSG.DELETE." + stream
	inbox, err := c.Inbox()
	if err != nil {
		return err
	}
	defer inbox.Unsubscribe()
	for open := 0; len(seqs) > 0 || open > 0; open-- {
		for ; len(seqs) > 0 && open < deletesMax; seqs, open = seqs[1:], open+1 {
			if err := c.Send(subject, inbox.Subject, jsapi.Encode(&jsapi.MsgDeleteRequest{Seq: seqs[0], NoErase: true})); err != nil {
				return err
			}
		}
		wait, cancel := c.WithReplyTimeout(ctx)
		reply, err := c.Next(wait, inbox)
		cancel()
		if err != nil {
			return err
		}
		if _, err := read[jsapi.Done](c, subject, reply.Data); err != nil && !errors.Is(err, jsapi.ErrSequenceNotFound) {
			return fmt.Errorf("deleting messages: %w", err)
		}
	}
	return nil
}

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
	a := new(account)
	login.Wrap = func(conn net.Conn) net.Conn {
		a.tap = newTap(conn)
		return a.tap
	}
	var err error
	a.Conn, err = remote.Dial(ctx, &login)
	return a, err
}

// callAPI makes an API request, and parses the response.
func callAPI[T any](ctx context.Context, a *account, what string, request any) (*T, error) {
	return requestJSON[T](ctx, a, jsapi.Prefix("")+what, request)
}

// requestJSON is callAPI for any subject.
func requestJSON[T any](ctx context.Context, a *account, subject string, request any) (*T, error) {
	var body []byte
	if request != nil {
		body = jsapi.Encode(request)
	}
	text, err := a.Request(ctx, subject, body)
	if errors.Is(err, remote.ErrNoResponders) {
		return nil, fmt.Errorf("%s has no JetStream for this user", a.Host)
	}
	if err != nil {
		return nil, err
	}
	return parseResponse[T](a, subject, text)
}

// parseResponse parses a response, which may be an error.
func parseResponse[T any](a *account, subject string, text []byte) (*T, error) {
	var refused jsapi.Response
	answer := new(T)
	if err := errors.Join(json.Unmarshal(text, &refused), json.Unmarshal(text, answer)); err != nil {
		return nil, fmt.Errorf("%s answers %s with an unknown message: %w", a.Host, subject, err)
	}
	if refused.Error != nil {
		return nil, refused.Error
	}
	return answer, nil
}

// listStreams lists the streams of the account, by name.
func (a *account) listStreams(ctx context.Context) (map[string]*jsapi.StreamInfo, error) {
	all := map[string]*jsapi.StreamInfo{}
	for {
		page, err := callAPI[jsapi.StreamListResponse](ctx, a, "STREAM.LIST", &jsapi.StreamsRequest{Paging: jsapi.Paging{Offset: len(all)}})
		if err != nil {
			return nil, err
		}
		if gone := slices.Concat(page.Missing, slices.Collect(maps.Keys(page.Offline))); len(gone) > 0 {
			return nil, fmt.Errorf("%s cannot serve the streams %s now; bring all its servers back first", a.Host, strings.Join(gone, ", "))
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

func (a *account) streamInfo(ctx context.Context, name string) (*jsapi.StreamInfo, error) {
	return a.requestInfo(ctx, name, nil)
}

// streamDetails returns a stream with the list of its deleted messages.
func (a *account) streamDetails(ctx context.Context, name string) (*jsapi.StreamInfo, error) {
	return a.requestInfo(ctx, name, &jsapi.StreamInfoRequest{DeletedDetails: true})
}

func (a *account) requestInfo(ctx context.Context, name string, request any) (*jsapi.StreamInfo, error) {
	answer, err := callAPI[jsapi.StreamInfoResponse](ctx, a, "STREAM.INFO."+name, request)
	if err == nil && answer.StreamInfo == nil {
		err = fmt.Errorf("%s answers without the state of stream %q", a.Host, name)
	}
	if err != nil {
		return nil, err
	}
	return answer.StreamInfo, nil
}

// listConsumers lists the consumers of a stream, by name.
func (a *account) listConsumers(ctx context.Context, stream string) ([]*jsapi.ConsumerInfo, error) {
	var all []*jsapi.ConsumerInfo
	for {
		page, err := callAPI[jsapi.ConsumerListResponse](ctx, a, "CONSUMER.LIST."+stream, &jsapi.Paging{Offset: len(all)})
		if err != nil {
			return nil, err
		}
		all = append(all, page.Consumers...)
		if len(all) >= page.Total || len(page.Consumers) == 0 {
			slices.SortFunc(all, func(x, y *jsapi.ConsumerInfo) int { return cmp.Compare(x.Name, y.Name) })
			return all, nil
		}
	}
}

// pauseConsumer pauses a consumer until a time; zero resumes it. It ignores a consumer that no longer exists.
func (a *account) pauseConsumer(ctx context.Context, stream, consumer string, until time.Time) error {
	_, err := callAPI[jsapi.PauseResponse](ctx, a, "CONSUMER.PAUSE."+stream+"."+consumer, &jsapi.PauseRequest{PauseUntil: until})
	if err != nil && !errors.Is(err, jsapi.ErrConsumerNotFound) {
		return fmt.Errorf("consumer %q: %w", consumer, err)
	}
	return nil
}

func (a *account) updateStream(ctx context.Context, config *jsapi.StreamConfig) error {
	_, err := callAPI[jsapi.StreamResponse](ctx, a, "STREAM.UPDATE."+config.Name, config)
	return err
}

// deletesMax limits the delete requests in flight.
const deletesMax = 256

// deleteMsgs deletes messages. It ignores those that are already gone.
func (a *account) deleteMsgs(ctx context.Context, stream string, seqs []uint64) error {
	subject := jsapi.Prefix("") + "STREAM.MSG.DELETE." + stream
	inbox, err := a.Inbox()
	if err != nil {
		return err
	}
	defer inbox.Unsubscribe()
	for open := 0; len(seqs) > 0 || open > 0; open-- {
		for ; len(seqs) > 0 && open < deletesMax; seqs, open = seqs[1:], open+1 {
			if err := a.Send(subject, inbox.Subject, jsapi.Encode(&jsapi.MsgDeleteRequest{Seq: seqs[0], NoErase: true})); err != nil {
				return err
			}
		}
		wait, cancel := a.WithReplyTimeout(ctx)
		reply, err := a.Next(wait, inbox)
		cancel()
		if err != nil {
			return err
		}
		if _, err := parseResponse[jsapi.Done](a, subject, reply.Data); err != nil && !errors.Is(err, jsapi.ErrSequenceNotFound) {
			return fmt.Errorf("deleting messages: %w", err)
		}
	}
	return nil
}

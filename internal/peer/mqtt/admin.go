package mqtt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/sysapi"
)

// serviceGroup has one server answer each request.
const serviceGroup = "mqtt"

// serveAdmin answers those who look after sessions. Its client is one of its own, whose goroutine may wait for streams.
func (a *accountState) serveAdmin() {
	c := local.New(a.account, a.service.group, "", rand.Uint64())
	c.Subscribe(sysapi.MQTTSessionsSubject, serviceGroup, func(m *local.Msg) { respond(m, a.handleList(m.Payload)) })
	c.Subscribe(sysapi.MQTTRemoveSubject, serviceGroup, func(m *local.Msg) { respond(m, a.handleRemove(m.Payload)) })
}

func respond(m *local.Msg, answer any) {
	if body, err := json.Marshal(answer); err == nil {
		m.Respond(nil, body)
	}
}

const (
	listBatch      = 500       // sessions in one answer
	listBytesMax   = 256 << 10 // of their records
	listFiltersMax = 100       // subscriptions of one session
)

func (a *accountState) handleList(request []byte) *sysapi.MQTTSessions {
	out := &sysapi.MQTTSessions{Sessions: []sysapi.MQTTSession{}}
	var q sysapi.MQTTSessionsRequest
	if len(request) > 0 {
		if err := json.Unmarshal(request, &q); err != nil {
			out.Error = "the request is not JSON: " + err.Error()
			return out
		}
	}
	next := batchRequest{Seq: max(q.Next, 1), Subjects: []string{sessionPrefix + ">"}, Batch: listBatch, MaxBytes: listBytesMax}
	list, err := a.readBatch(a.service.group.Context(), SessionsStream, &next)
	if err != nil {
		out.Error = err.Error()
		return out
	}
	for _, resp := range list {
		out.Next = seqOf(resp.header) + 1
		if r, err := parseRecord(resp.body); err == nil && r != nil {
			out.Sessions = append(out.Sessions, a.describeSession(r))
		}
	}
	return out
}

func (a *accountState) describeSession(r *record) sysapi.MQTTSession {
	s := sysapi.MQTTSession{Client: r.Client, User: r.User, Connected: a.isConnected(sessionKey(r.User, r.Client)), Filters: []sysapi.MQTTFilter{}}
	if !s.Connected && r.Away {
		left := time.Unix(r.Left, 0).UTC()
		s.Left = &left
		if r.Expiry > 0 {
			end := left.Add(time.Duration(r.Expiry) * time.Second)
			s.Expires = &end
		}
	}
	for _, f := range r.Filters[:min(len(r.Filters), listFiltersMax)] {
		s.Filters = append(s.Filters, sysapi.MQTTFilter{Filter: f.Text, QoS: f.QoS})
	}
	return s
}

// isConnected reports whether the client of a session is connected, to this server or another one.
func (a *accountState) isConnected(key string) bool {
	a.mu.Lock()
	here := a.online[key] != nil
	a.mu.Unlock()
	return here || a.clustered() && a.client.Wanted(takeoverPrefix+key)
}

func (a *accountState) handleRemove(request []byte) *sysapi.MQTTRemoved {
	var q sysapi.MQTTRemove
	if err := json.Unmarshal(request, &q); err != nil {
		return &sysapi.MQTTRemoved{Error: "the request is not JSON: " + err.Error()}
	}
	if err := a.removeSession(a.service.group.Context(), sessionKey(q.User, q.Client)); err != nil {
		return &sysapi.MQTTRemoved{Error: fmt.Sprintf("the session of client %q was not removed: %v", q.Client, err)}
	}
	a.service.log.Info(fmt.Sprintf("MQTT client %q: its session was removed on request", q.Client))
	return &sysapi.MQTTRemoved{Removed: true}
}

var errNoSession = errors.New("there is no persistent session of that client and user")

// removeSession ends a session, and the connection of its client.
func (a *accountState) removeSession(ctx context.Context, key string) error {
	if err := a.prepareStreams(ctx); err != nil {
		return err
	}
	a.mu.Lock()
	c := a.online[key]
	a.mu.Unlock()
	resp, err := a.request(ctx, lastGetSubject(SessionsStream, sessionPrefix+key), nil, nil)
	if err == nil && (isStatus(resp.header) || len(resp.body) == 0) {
		err = errNoSession
	}
	if err != nil {
		return err
	}
	if c != nil {
		err = c.remove(ctx)
	} else {
		err = a.evictRemote(ctx, key)
	}
	if err != nil {
		return err
	}
	err = a.storeFinal(key, &finalRecord{header: ttlHeader(1)})
	a.removeOffline(key)
	if err != nil {
		return fmt.Errorf("the server keeps trying: %w", err)
	}
	return nil
}

// remove closes the connection, whose session is not to be stored.
func (c *conn) remove(ctx context.Context) error {
	q := c.client.Queue()
	q.Lock()
	c.removed = true
	q.Unlock()
	c.client.Close(sysapi.Kicked)
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	select {
	case <-c.detached:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("its connection does not end: %w", ctx.Err())
	}
}

package mqtt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/sysapi"
)

// serviceGroup is a queue group, so that one server answers each request.
const serviceGroup = "mqtt"

// serveAdmin answers requests to list and remove sessions. It has its own client, because it waits for streams.
func (a *accountState) serveAdmin() {
	c := local.New(a.account, a.service.group, "", rand.Uint64())
	c.Subscribe(sysapi.MQTTSessionsSubject, serviceGroup, func(m *local.Msg) { m.Respond(nil, mqttstore.EncodeJSON(a.handleList(m.Payload))) })
	c.Subscribe(sysapi.MQTTRemoveSubject, serviceGroup, func(m *local.Msg) { m.Respond(nil, mqttstore.EncodeJSON(a.handleRemove(m.Payload))) })
}

const (
	listBatch      = 500       // sessions in one response
	listBytesMax   = 256 << 10 // bytes of records in one response
	listFiltersMax = 100       // subscriptions listed for one session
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
	next := mqttstore.BatchRequest{Seq: max(q.Next, 1), Subjects: []string{mqttstore.SessionPrefix + ">"}, Batch: listBatch, MaxBytes: listBytesMax}
	list, err := a.store.ReadBatch(a.service.group.Context(), mqttstore.SessionsStream, &next)
	if err != nil {
		out.Error = err.Error()
		return out
	}
	for _, resp := range list {
		out.Next = mqttstore.SeqOf(resp.Header) + 1
		if r, err := mqttsession.ParseRecord(resp.Body); err == nil && r != nil {
			out.Sessions = append(out.Sessions, a.describeSession(r))
		}
	}
	return out
}

func (a *accountState) describeSession(r *mqttsession.Record) sysapi.MQTTSession {
	s := sysapi.MQTTSession{Client: r.Client, User: r.User, Owner: string(r.Owner), Filters: []sysapi.MQTTFilter{}}
	s.Connected = a.isConnected(mqttsession.Key(r.User, r.Client))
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

// isConnected reports whether a session's client is connected to any server.
func (a *accountState) isConnected(key string) bool {
	a.mu.Lock()
	here := a.online[key] != nil
	a.mu.Unlock()
	return here || a.connectedElsewhere(key)
}

func (a *accountState) handleRemove(request []byte) *sysapi.MQTTRemoved {
	var q sysapi.MQTTRemove
	if err := json.Unmarshal(request, &q); err != nil {
		return &sysapi.MQTTRemoved{Error: "the request is not JSON: " + err.Error()}
	}
	if err := a.removeSession(a.service.group.Context(), mqttsession.Key(q.User, q.Client)); err != nil {
		return &sysapi.MQTTRemoved{Error: fmt.Sprintf("the session of client %q was not removed: %v", q.Client, err)}
	}
	a.service.log.Info(fmt.Sprintf("MQTT client %q: its session was removed on request", q.Client))
	return &sysapi.MQTTRemoved{Removed: true}
}

var errNoSession = errors.New("there is no persistent session of that client and user")

// removeSession deletes a session and closes its connection.
func (a *accountState) removeSession(ctx context.Context, key string) error {
	if err := a.prepareStreams(ctx); err != nil {
		return err
	}
	a.mu.Lock()
	c := a.online[key]
	a.mu.Unlock()
	resp, err := a.store.ReadSession(ctx, mqttstore.SessionPrefix+key)
	if err == nil && (mqttstore.IsStatus(resp.Header) || len(resp.Body) == 0) {
		err = errNoSession
	}
	if err != nil {
		return err
	}
	if c != nil {
		c.queue.Lock()
		c.session.removed = true // so that the connection does not store it
		c.queue.Unlock()
		if err := c.session.claim.evict(ctx, sysapi.Kicked); err != nil {
			return fmt.Errorf("its connection does not end: %w", err)
		}
	} else if _, err := a.evictRemote(ctx, key, nil); err != nil {
		return err
	}
	err = a.storeFinal(key, &finalRecord{header: mqttstore.TTLHeader(1)})
	a.removeOffline(key)
	if err != nil {
		return fmt.Errorf("the server keeps trying: %w", err)
	}
	a.dropUnreleased(ctx, key)
	return nil
}

package mqttstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
)

// The streams of nats-server arrive by dunlin migrate or from a backup. They have the same names and subjects, and are
// converted in place: first their configurations, then the sessions, and last the consumers that the sessions had. Each
// step can be repeated, after a crash or by several servers at once. Retained messages are read as they are.

const (
	// foreignHeldStream has nats-server's unreleased QoS 2 messages, under subjects that belong to SessionsStream.
	foreignHeldStream = "$MQTT_qos2in"
	retiredSubject    = "$MQTT.qos2.retired"
	// foreignInbox is followed by the ID of a nats-server that serves MQTT clients of the account.
	foreignInbox = "$MQTT.JSA."
)

var errForeign = errors.New("it has the settings of nats-server, and only a server that has the streams itself converts them, " +
	"while no nats-server uses them; stop MQTT there, and connect a client to such a server")

// mayConvert reports whether the streams are served by this cluster, and no nats-server is known to rely on them.
func (s *Store) mayConvert() bool {
	if !s.ownsStreams.Load() {
		return false
	}
	used := false
	s.account.Subs.All(func(sub *sublist.Sub) bool {
		used = used || strings.HasPrefix(sub.Subject(), foreignInbox)
		return !used
	})
	return !used
}

// IsUsable reports whether the configuration of one of the streams has what this package needs.
func IsUsable(c *jsapi.StreamConfig) bool {
	return c.AllowDirect && c.Retention == jsapi.RetainLimits && (c.Name != MessagesStream || c.Republish != nil)
}

// convertStream gives a stream of nats-server the settings of want. It keeps its replicas, storage and limits.
func (s *Store) convertStream(ctx context.Context, have, want *jsapi.StreamConfig) error {
	switch {
	case IsUsable(have) && have.MaxMsgsPer != want.MaxMsgsPer:
		return fmt.Errorf("it keeps %d messages for each subject; set max_msgs_per_subject to %d", have.MaxMsgsPer, want.MaxMsgsPer)
	case IsUsable(have):
		return nil
	case !s.mayConvert():
		return errForeign
	}
	c := *have
	c.Subjects, c.Retention, c.MaxMsgsPer, c.Republish = want.Subjects, want.Retention, want.MaxMsgsPer, want.Republish
	c.AllowDirect, c.AllowMsgTTL = true, true
	if c.MaxAge == 0 {
		c.Duplicates = max(c.Duplicates, want.Duplicates)
	}
	_, err := s.callStreamAPI(ctx, "STREAM.UPDATE."+c.Name, EncodeJSON(&c))
	return err
}

// retireForeignHeld takes the subjects from foreignHeldStream, whose configuration is c or nil. Its messages stay.
func (s *Store) retireForeignHeld(ctx context.Context, c *jsapi.StreamConfig) (err error) {
	switch {
	case c == nil || slices.Contains(c.Subjects, retiredSubject):
		return nil
	case !s.mayConvert():
		err = errForeign
	default:
		c.Subjects, c.AllowDirect = []string{retiredSubject}, true
		_, err = s.callStreamAPI(ctx, "STREAM.UPDATE."+c.Name, EncodeJSON(c))
	}
	if err != nil {
		return fmt.Errorf("stream %s: %w", c.Name, err)
	}
	return nil
}

// isForeignConsumer reports whether a consumer of the log serves a session of nats-server.
func isForeignConsumer(c *jsapi.ConsumerInfo) bool {
	return c.Config != nil && strings.HasPrefix(c.Config.DeliverSubject, RepublishPrefix)
}

// ImportSessions replaces the stored sessions of nats-server, and returns how many were persistent. Then it removes
// their consumers, which a crash may have left behind even if there are no sessions.
func (s *Store) ImportSessions(ctx context.Context, stored []Response) (imported int, err error) {
	if !s.ownsStreams.Load() && len(stored) == 0 {
		return 0, nil
	}
	consumers, err := s.ListConsumers(ctx)
	consumers = slices.DeleteFunc(consumers, func(c *jsapi.ConsumerInfo) bool { return !isForeignConsumer(c) })
	if err != nil || len(stored)+len(consumers) == 0 || !s.mayConvert() {
		return 0, err
	}
	im := &importer{store: s, consumers: map[string]*jsapi.ConsumerInfo{}, held: map[string][]Response{}}
	if err := im.load(ctx, consumers); err != nil {
		return 0, err
	}
	if err := inParallel(s.group, stored, func(resp Response) error { return im.importSession(ctx, resp) }); err != nil {
		return 0, err
	}
	return int(im.count.Load()), inParallel(s.group, consumers, func(c *jsapi.ConsumerInfo) error {
		_, err := s.callStreamAPI(ctx, "CONSUMER.DELETE."+MessagesStream+"."+c.Name, nil)
		if errors.Is(err, jsapi.ErrConsumerNotFound) {
			return nil
		}
		return err
	})
}

// importer has what the sessions of nats-server keep outside their records.
type importer struct {
	store     *Store
	last      uint64                         // of the log
	consumers map[string]*jsapi.ConsumerInfo // by name
	held      map[string][]Response          // unreleased messages, by client ID
	count     atomic.Int64
}

func (im *importer) load(ctx context.Context, consumers []*jsapi.ConsumerInfo) (err error) {
	for _, c := range consumers {
		im.consumers[c.Name] = c
	}
	s := im.store
	if im.last, err = s.LastSeq(ctx, MessagesStream); err != nil {
		return err
	}
	if _, err = s.callStreamAPI(ctx, "STREAM.INFO."+foreignHeldStream, nil); errors.Is(err, jsapi.ErrStreamNotFound) {
		return nil
	}
	return s.ReadAll(ctx, foreignHeldStream, QoS2Prefix+"*.*", func(resp Response) {
		client, _, _ := strings.Cut(string(StoredSubject(resp.Header, QoS2Prefix)), ".")
		im.held[client] = append(im.held[client], resp)
	})
}

// finished returns the sequence before the first message that a consumer needs. If c is nil, all that are left count.
func (im *importer) finished(ctx context.Context, c *jsapi.ConsumerInfo) uint64 {
	if c == nil {
		return 0
	}
	floor := c.AckFloor.Stream
	if c.NumAckPending == 0 {
		floor = c.Delivered.Stream
	}
	if c.NumAckPending == 0 && c.NumPending == 0 {
		return im.last
	}
	// A filter may have two consumers, and the floor of one that rarely gets a message says little.
	list, err := im.store.ReadBatch(ctx, MessagesStream, &BatchRequest{Seq: floor + 1, Subjects: []string{c.Config.FilterSubject}, Batch: 1})
	if err != nil || len(list) == 0 {
		return floor
	}
	return SeqOf(list[0].Header) - 1
}

// importSession stores one session with its unreleased messages, and then removes nats-server's record.
func (im *importer) importSession(ctx context.Context, stored Response) error {
	s, f := im.store, mqttsession.ParseForeign(stored.Body)
	if !f.Clean {
		key := mqttsession.Key(mqttsession.ImportedUser, f.Client)
		for _, resp := range im.held[f.Client] {
			if m, ok := mqttsession.ForeignHeld(resp.Header, resp.Body); ok {
				subj := QoS2Prefix + key + string(StoredSubject(resp.Header, QoS2Prefix+f.Client))
				if err := s.Replace(ctx, subj, 0, HeldHeader(m), m.Payload); err != nil {
					return err
				}
			}
		}
		r := f.Record(im.last, func(consumer string) uint64 { return im.finished(ctx, im.consumers[consumer]) })
		r.HoldMessages(time.Now().Unix())
		if err := s.Replace(ctx, SessionPrefix+key, 0, nil, EncodeJSON(r)); err != nil {
			return err
		}
		im.count.Add(1)
	}
	return s.Replace(ctx, string(StoredSubject(stored.Header, "")), SeqOf(stored.Header), TTLHeader(1), nil)
}

// inParallel calls fn for each item, for enough at a time that they share their syncs. It stops at the first error.
func inParallel[T any](group *task.Group, items []T, fn func(T) error) error {
	for batch := range slices.Chunk(items, 128) {
		results := make(chan error, len(batch))
		for _, item := range batch {
			if !group.Go("mqtt-import", func(context.Context) { results <- fn(item) }) {
				results <- context.Canceled
			}
		}
		var first error
		for range batch {
			first = cmp.Or(first, <-results)
		}
		if first != nil {
			return first
		}
	}
	return nil
}

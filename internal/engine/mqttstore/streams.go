package mqttstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
)

// The streams of an account with MQTT clients, named as in nats-server. The last two keep one message per subject.
const (
	MessagesStream = "$MQTT_msgs"  // the log: QoS 1 and 2 messages, as long as a session may need them
	RetainedStream = "$MQTT_rmsgs" // retained messages
	SessionsStream = "$MQTT_sess"  // persistent sessions and unreleased QoS 2 messages
)

// Subject prefixes, and what follows them.
const (
	LogPrefix       = "$MQTT.msgs."    // the subject of a message for the log
	RepublishPrefix = "$MQTT.sub."     // the subject of a message that the log has stored
	RetainedPrefix  = "$MQTT.rmsgs."   // the subject of a retained message
	SessionPrefix   = "$MQTT.sess."    // a session key
	QoS2Prefix      = "$MQTT.qos2.in." // a session key and a packet ID
)

// DuplicateWindow is how long a QoS 2 message that is repeated after a crash is recognised.
const DuplicateWindow = time.Hour

// callTries is how often a call about a stream is made when there is no response, or no leader.
const callTries = 3

// streamConfigs returns the configurations of the three streams.
func streamConfigs(replicas int) []jsapi.StreamConfig {
	base := jsapi.StreamConfig{
		Storage: jsapi.FileStorage, Retention: jsapi.RetainLimits, Replicas: max(replicas, 1), AllowDirect: true,
		MaxMsgs: -1, MaxBytes: -1, MaxMsgsPer: 1, MaxMsgSize: -1, MaxConsumers: -1, AllowMsgTTL: true,
	}
	messages, retained, sessions := base, base, base
	messages.Name, messages.Subjects, messages.MaxMsgsPer = MessagesStream, []string{LogPrefix + ">"}, -1
	messages.Republish = &jsapi.Republish{Source: LogPrefix + ">", Destination: RepublishPrefix + ">"}
	messages.Duplicates = DuplicateWindow
	retained.Name, retained.Subjects = RetainedStream, []string{RetainedPrefix + ">"}
	sessions.Name, sessions.Subjects = SessionsStream, []string{SessionPrefix + ">", QoS2Prefix + ">"}
	return []jsapi.StreamConfig{messages, retained, sessions}
}

// Prepare creates the streams that do not exist, and converts those of nats-server. Otherwise an existing stream keeps
// its configuration, which an operator may have changed. With 0 replicas, a cluster gets one for each server, up to three.
func (s *Store) Prepare(ctx context.Context, replicas int) error {
	if !s.hasAPI() {
		return ErrNoStreams
	}
	s.ownsStreams.Store(s.servesAPI())
	existing, err := s.findStreams(ctx) // first all of them, so that nothing is created in the way of a migration
	if err != nil {
		return err
	}
	if err := s.retireForeignHeld(ctx, existing[foreignHeldStream]); err != nil {
		return err
	}
	wanted := replicas
	if wanted == 0 && s.account.Servers != nil {
		wanted = 3
	}
	for _, c := range streamConfigs(wanted) {
		if have := existing[c.Name]; have != nil {
			err = s.convertStream(ctx, have, &c)
		} else {
			err = s.createStream(ctx, &c, replicas == 0)
		}
		if err != nil {
			return fmt.Errorf("stream %s: %w", c.Name, err)
		}
	}
	for i := range s.inlets {
		s.inlets[i].MustWait() // notes the leaders that are there
	}
	return nil
}

// Exists reports whether Prepare would have no stream to create.
func (s *Store) Exists(ctx context.Context) bool {
	existing, err := s.findStreams(ctx)
	return err == nil && existing[MessagesStream] != nil && existing[RetainedStream] != nil && existing[SessionsStream] != nil
}

// findStreams returns the configurations of the existing streams, by name. It fails if one of them is being moved.
func (s *Store) findStreams(ctx context.Context) (map[string]*jsapi.StreamConfig, error) {
	existing := map[string]*jsapi.StreamConfig{}
	for _, name := range [...]string{MessagesStream, RetainedStream, SessionsStream, foreignHeldStream} {
		c, err := s.callStreamAPI(ctx, "STREAM.INFO."+name, nil)
		switch {
		case errors.Is(err, jsapi.ErrStreamNotFound):
		case err != nil:
			return nil, fmt.Errorf("stream %s: %w", name, err)
		case !slices.ContainsFunc(c.Subjects, func(subj string) bool { return strings.HasPrefix(subj, "$MQTT.") }):
			return nil, fmt.Errorf("the stream %s does not have its subjects, as during dunlin migrate; finish the migration, and connect to the new side", name)
		default:
			existing[name] = c
		}
	}
	return existing, nil
}

// callStreamAPI makes a call that can be repeated, and returns the stream's configuration.
func (s *Store) callStreamAPI(ctx context.Context, call string, body []byte) (_ *jsapi.StreamConfig, err error) {
	var got struct {
		Error  *jsapi.Error
		Config jsapi.StreamConfig
	}
	for range callTries { // a cluster may have no leader yet
		got.Error = nil
		err = s.CallAPI(ctx, call, body, &got)
		if !errors.Is(err, context.DeadlineExceeded) && (got.Error == nil || !errors.Is(got.Error, jsapi.ErrClusterNotAvail)) {
			break
		}
	}
	switch {
	case err != nil:
		return nil, err
	case got.Error == nil:
		return &got.Config, nil
	case errors.Is(got.Error, jsapi.ErrNotEnabledForAccount), errors.Is(got.Error, jsapi.ErrNotEnabled):
		return nil, ErrNoStreams
	}
	return nil, got.Error
}

// servesAPI reports whether this server itself answers the account's JetStream API.
func (s *Store) servesAPI() bool {
	return s.options.Serves != nil && s.options.Serves() &&
		s.account.Subs.Below([]byte(strings.TrimSuffix(s.API, ".")), func(sub *sublist.Sub) bool { return sub.Kind.Local() })
}

// hasAPI reports whether a server answers the JetStream API, as opposed to a client that watches it with a wildcard.
func (s *Store) hasAPI() bool {
	if s.account.Subs.Below([]byte(strings.TrimSuffix(s.API, ".")), func(*sublist.Sub) bool { return true }) {
		return true
	}
	var r sublist.Result
	s.account.Subs.Match([]byte(s.API+"STREAM.CREATE."+MessagesStream), &r)
	subs := slices.Concat(r.Plain, r.Peers, r.Beyond, r.Edges)
	return len(r.Across)+len(r.Groups) > 0 || slices.ContainsFunc(subs, func(sub *sublist.Sub) bool { return strings.HasPrefix(sub.Subject(), s.API) })
}

// createStream creates a stream, unless another server just has. With fewer, it tries with fewer replicas after a refusal.
func (s *Store) createStream(ctx context.Context, c *jsapi.StreamConfig, fewer bool) error {
	for ; ; c.Replicas-- {
		_, err := s.callStreamAPI(ctx, "STREAM.CREATE."+c.Name, EncodeJSON(c))
		if errors.Is(err, jsapi.ErrStreamNameExist) {
			have, err := s.callStreamAPI(ctx, "STREAM.INFO."+c.Name, nil)
			if err != nil {
				return err
			}
			return s.convertStream(ctx, have, c)
		}
		if !fewer || c.Replicas == 1 || !errors.As(err, new(*jsapi.Error)) || errors.Is(err, jsapi.ErrClusterNotAvail) {
			return err
		}
	}
}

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

// createTries is how often the creation of a stream is attempted when there is no response.
const createTries = 3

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

// Prepare creates the streams that do not exist. With 0 replicas, a cluster gets one for each server, up to three.
func (s *Store) Prepare(ctx context.Context, replicas int) error {
	if !s.hasAPI() {
		return ErrNoStreams
	}
	wanted := replicas
	if wanted == 0 && s.account.Servers != nil {
		wanted = 3
	}
	for _, c := range streamConfigs(wanted) {
		err := s.createStream(ctx, &c)
		for replicas == 0 && c.Replicas > 1 && errors.As(err, new(*jsapi.Error)) {
			c.Replicas-- // the cluster has too few servers
			err = s.createStream(ctx, &c)
		}
		if err != nil {
			return err
		}
	}
	return nil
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

// createStream creates a stream. An existing stream keeps its configuration, which an operator may have changed.
func (s *Store) createStream(ctx context.Context, c *jsapi.StreamConfig) (err error) {
	var got struct{ Error *jsapi.Error }
	for range createTries { // a cluster may have no leader yet
		if err = s.CallAPI(ctx, "STREAM.CREATE."+c.Name, EncodeJSON(c), &got); !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	switch {
	case err != nil || got.Error == nil:
		return err
	case errors.Is(got.Error, jsapi.ErrNotEnabledForAccount), errors.Is(got.Error, jsapi.ErrNotEnabled):
		return ErrNoStreams
	case errors.Is(got.Error, jsapi.ErrStreamNameExist):
		return s.checkStream(ctx, c)
	}
	return fmt.Errorf("stream %s: %w", c.Name, got.Error)
}

// checkStream refuses an existing stream that lacks the settings this package needs, such as one from nats-server.
func (s *Store) checkStream(ctx context.Context, want *jsapi.StreamConfig) error {
	var got struct{ Config jsapi.StreamConfig }
	if err := s.CallAPI(ctx, "STREAM.INFO."+want.Name, nil, &got); err != nil {
		return err
	}
	if c := &got.Config; !c.AllowDirect || want.Republish != nil && c.Republish == nil || want.MaxMsgsPer != c.MaxMsgsPer {
		return fmt.Errorf("the stream %s is not one of Dunlin; remove it, and it is created anew", want.Name)
	}
	return nil
}

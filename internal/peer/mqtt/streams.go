package mqtt

import (
	"bytes"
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
	messagesStream = "$MQTT_msgs"  // the log: QoS 1 and 2 messages, as long as a session may need them
	retainedStream = "$MQTT_rmsgs" // retained messages
	SessionsStream = "$MQTT_sess"  // persistent sessions and unreleased QoS 2 messages
)

// Subject prefixes, and what follows them.
const (
	logPrefix       = "$MQTT.msgs."    // the subject of a message for the log
	republishPrefix = "$MQTT.sub."     // the subject of a message that the log has stored
	retainedPrefix  = "$MQTT.rmsgs."   // the subject of a retained message
	sessionPrefix   = "$MQTT.sess."    // a session key
	qos2Prefix      = "$MQTT.qos2.in." // a session key and a packet ID
	responsePrefix  = "$MQTT.to."      // see appendReply
	replyPrefix     = "$MQTT.reply."   // see replySink
	pullPrefix      = "$MQTT.pull."    // a server, a connection and a consumer
	takeoverPrefix  = "$MQTT.take."    // a session key; see claim
	floorPrefix     = "$MQTT.needs."   // a server; the payload is the first sequence that the server needs

	apiPrefix       = "$JS.API."
	directGetPrefix = apiPrefix + "DIRECT.GET."              // a stream
	lastInSessions  = directGetPrefix + SessionsStream + "." // the subject whose message is requested
)

// reservedTopics is the prefix of the server's own topics. A client could use them to bypass its permissions.
const reservedTopics = "$MQTT/"

func isReserved(topic []byte) bool { return bytes.HasPrefix(topic, []byte(reservedTopics)) }

const (
	duplicateWindow = time.Hour // how long a QoS 2 message that is repeated after a crash is recognised
	createTries     = 3         // attempts to create a stream when there is no response
)

// streamConfigs returns the configurations of the three streams.
func streamConfigs(replicas int) []jsapi.StreamConfig {
	base := jsapi.StreamConfig{
		Storage: jsapi.FileStorage, Retention: jsapi.RetainLimits, Replicas: max(replicas, 1), AllowDirect: true,
		MaxMsgs: -1, MaxBytes: -1, MaxMsgsPer: 1, MaxMsgSize: -1, MaxConsumers: -1, AllowMsgTTL: true,
	}
	messages, retained, sessions := base, base, base
	messages.Name, messages.Subjects, messages.MaxMsgsPer = messagesStream, []string{logPrefix + ">"}, -1
	messages.Republish = &jsapi.Republish{Source: logPrefix + ">", Destination: republishPrefix + ">"}
	messages.Duplicates = duplicateWindow
	retained.Name, retained.Subjects = retainedStream, []string{retainedPrefix + ">"}
	sessions.Name, sessions.Subjects = SessionsStream, []string{sessionPrefix + ">", qos2Prefix + ">"}
	return []jsapi.StreamConfig{messages, retained, sessions}
}

// prepareStreams creates the streams and loads the sessions, once. The account's first client waits for it.
func (a *accountState) prepareStreams(ctx context.Context) error {
	if a.prepared.Load() {
		return nil
	}
	a.prepareMu.Lock()
	defer a.prepareMu.Unlock()
	if a.prepared.Load() {
		return nil
	}
	if !a.hasAPI() {
		return errNoStreams
	}
	replicas := a.service.options.Replicas
	if replicas == 0 && a.clustered() {
		replicas = 3
	}
	for _, c := range streamConfigs(replicas) {
		err := a.createStream(ctx, &c)
		if a.service.options.Replicas == 0 && c.Replicas > 1 && errors.As(err, new(*jsapi.Error)) {
			c.Replicas = 1 // the cluster has too few servers
			err = a.createStream(ctx, &c)
		}
		if err != nil {
			return err
		}
	}
	if err := a.loadSessions(ctx); err != nil {
		return err
	}
	a.prepared.Store(true)
	a.service.group.Go("mqtt-cleaner", a.cleaner.run)
	return nil
}

// hasAPI reports whether a server answers the JetStream API, as opposed to a client that watches it with a wildcard.
func (a *accountState) hasAPI() bool {
	if a.account.Subs.Below([]byte("$JS.API"), func(*sublist.Sub) bool { return true }) {
		return true
	}
	var r sublist.Result
	a.account.Subs.Match([]byte(apiPrefix+"STREAM.CREATE."+messagesStream), &r)
	subs := slices.Concat(r.Plain, r.Peers, r.Beyond, r.Edges)
	return len(r.Across)+len(r.Groups) > 0 || slices.ContainsFunc(subs, func(s *sublist.Sub) bool { return strings.HasPrefix(s.Subject(), apiPrefix) })
}

// createStream creates a stream. An existing stream keeps its configuration, which an operator may have changed.
func (a *accountState) createStream(ctx context.Context, c *jsapi.StreamConfig) (err error) {
	var got struct{ Error *jsapi.Error }
	for range createTries { // a cluster may have no leader yet
		if err = a.callAPI(ctx, "STREAM.CREATE."+c.Name, encodeJSON(c), &got); !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	switch {
	case err != nil || got.Error == nil:
		return err
	case errors.Is(got.Error, jsapi.ErrNotEnabledForAccount), errors.Is(got.Error, jsapi.ErrNotEnabled):
		return errNoStreams
	case errors.Is(got.Error, jsapi.ErrStreamNameExist):
		return a.checkStream(ctx, c)
	}
	return fmt.Errorf("stream %s: %w", c.Name, got.Error)
}

// checkStream refuses an existing stream that lacks the settings this package needs, such as one from nats-server.
func (a *accountState) checkStream(ctx context.Context, want *jsapi.StreamConfig) error {
	var got struct{ Config jsapi.StreamConfig }
	if err := a.callAPI(ctx, "STREAM.INFO."+want.Name, nil, &got); err != nil {
		return err
	}
	if c := &got.Config; !c.AllowDirect || want.Republish != nil && c.Republish == nil || want.MaxMsgsPer != c.MaxMsgsPer {
		return fmt.Errorf("the stream %s is not one of Dunlin; remove it, and it is created anew", want.Name)
	}
	return nil
}

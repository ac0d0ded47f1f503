package mqtt

import (
	"bytes"
	"context"
)

// Subject prefixes of the servers, and what follows them. Those of the streams are in mqttstore.
const (
	responsePrefix = "$MQTT.to."    // see appendReply
	replyPrefix    = "$MQTT.reply." // see replySink
	pullPrefix     = "$MQTT.pull."  // a server, a connection and a consumer
	groupPrefix    = "$MQTT.group." // the name of a group; nothing is published there
	takeoverPrefix = "$MQTT.take."  // a session key; see claim
	floorPrefix    = "$MQTT.needs." // a server; the payload is the first sequence that the server needs
)

// reservedTopics is the prefix of the server's own topics. A client could use them to bypass its permissions.
const reservedTopics = "$MQTT/"

func isReserved(topic []byte) bool { return bytes.HasPrefix(topic, []byte(reservedTopics)) }

// readMax limits the messages in one read of the log.
const readMax = 256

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
	if err := a.store.Prepare(ctx, a.service.settings.Load().Replicas); err != nil {
		return err
	}
	if err := a.loadSessions(ctx); err != nil {
		return err
	}
	a.prepared.Store(true)
	a.service.group.Go("mqtt-cleaner", a.cleaner.run)
	return nil
}

// wait returns when done is closed, or with an error when ctx ends.
func wait(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

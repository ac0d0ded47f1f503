package mqtt

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/sysapi"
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
	if !a.cleaning {
		a.cleaning = a.service.group.Go("mqtt-cleaner", a.cleaner.run)
	}
	return nil
}

// forgetStreams undoes prepareStreams after the log has been removed or replaced, as for a restore. The positions of the
// clients mean nothing in another log, so they are disconnected without storing their sessions.
func (a *accountState) forgetStreams(ctx context.Context) {
	a.prepareMu.Lock()
	defer a.prepareMu.Unlock()
	a.prepared.Store(false)
	a.service.log.Warn(fmt.Sprintf("MQTT: stream %s of account %q was removed or replaced; disconnecting its clients, and loading the sessions again",
		mqttstore.MessagesStream, a.account.Name))
	list := slices.Collect(a.conns.All)
	for _, c := range list {
		task.Locked(c.queue, func() { c.session.abandoned = true })
		c.client.Close(sysapi.InternalClient)
	}
	ctx, cancel := context.WithTimeout(ctx, mqttstore.DefaultTimeout)
	defer cancel()
	for _, c := range list {
		_ = wait(ctx, c.session.claim.done) // a will that crosses an import may itself wait for prepareMu
	}
	var offline []string
	task.Locked(&a.mu, func() {
		offline = slices.Collect(maps.Keys(a.offline))
		clear(a.unstored)
	})
	for _, key := range offline {
		a.removeOffline(key)
	}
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

package mqtt

import (
	"context"
	"slices"
	"strings"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/jsapi"
)

// A group with QoS 1 or 2 exists as long as a session subscribes to it, and its messages end with it. Each such session,
// connected or offline, subscribes to groupPrefix and the group's name, so that all servers can tell. The cleaner removes
// the consumer of a group that has ended, unless the first member of a new one does so earlier.

const groupNamePrefix = "share_"

// groupName returns the name of the consumer for the filter of a shared subscription.
func groupName(filter string) string { return groupNamePrefix + mqttsession.Key("", filter) }

// hasMembers reports whether a session is known to subscribe to a group with QoS 1 or 2.
func (a *accountState) hasMembers(name string) bool {
	return a.account.Subs.HasLiteral(groupPrefix+name, "")
}

// endEarlierGroup is endIfAbandoned for a name. After an error, the new member gets the earlier messages.
func (a *accountState) endEarlierGroup(ctx context.Context, name string) {
	var info jsapi.ConsumerInfo
	if !a.hasMembers(name) && a.store.CallAPI(ctx, "CONSUMER.INFO."+mqttstore.MessagesStream+"."+name, nil, &info) == nil {
		a.endIfAbandoned(ctx, &info)
	}
}

// endIfAbandoned removes a consumer of the log if it belongs to a group without members, and reports that. The caller
// holds foundingMu.
func (a *accountState) endIfAbandoned(ctx context.Context, c *jsapi.ConsumerInfo) bool {
	if !strings.HasPrefix(c.Name, groupNamePrefix) || c.NumWaiting > 0 || a.hasMembers(c.Name) {
		return false
	}
	if older := a.service.options.OlderServers; older != nil && older() { // their sessions do not announce themselves
		return false
	}
	// Neither do those of a server that has just crashed. A consumer that expires has never had a persistent member.
	if c.Config != nil && c.Config.InactiveThreshold == 0 && (a.clustered() || a.sharedStore.Load()) && a.mayHaveStoredMember(ctx, c.Name) {
		return false
	}
	var got struct{ Error *jsapi.Error }
	return !a.hasMembers(c.Name) &&
		a.store.CallAPI(ctx, "CONSUMER.DELETE."+mqttstore.MessagesStream+"."+c.Name, nil, &got) == nil && got.Error == nil
}

// mayHaveStoredMember is false if no stored session subscribes to a group with QoS 1 or 2.
func (a *accountState) mayHaveStoredMember(ctx context.Context, name string) (found bool) {
	inGroup := func(f mqttsession.Filter) bool {
		return f.QoS > 0 && strings.HasPrefix(f.Text, "$share/") && groupName(f.Text) == name
	}
	err := a.readRecords(ctx, func(_ string, r *mqttsession.Record, _ error) {
		found = found || r != nil && slices.ContainsFunc(r.Filters, inGroup)
	})
	return found || err != nil
}

package mqtt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

const (
	tickInterval  = 5 * time.Second
	retryInterval = time.Second // replaces tickInterval once after the log has a new leader
	// The log recognises a repeated PUBREL by the message's ID, but forgets that ID when the message is purged.
	repeatWindow = mqttstore.RepeatWindow
)

// cleaner does an account's periodic work: it ticks the connections, and purges messages that no session needs.
type cleaner struct {
	acct      *accountState
	elections elections
	floors    map[string]timedFloor // by server; guarded by accountState.mu
}

// elections is the sink for the advisories that the log has a new leader.
type elections struct {
	count  atomic.Uint64
	signal chan struct{}
}

// Deliver implements sublist.Sink.
func (e *elections) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int {
	e.count.Add(1)
	select {
	case e.signal <- struct{}{}:
	default:
	}
	return len(run)
}

// timedFloor is the first sequence that was needed at some time.
type timedFloor struct {
	first uint64
	at    time.Time
}

// isSilent reports whether the server with this floor has missed an announcement.
func (f timedFloor) isSilent() bool { return time.Since(f.at) > tickInterval*3/2 }

// watchCluster subscribes to the log's elections and to the floors of other servers.
func (cl *cleaner) watchCluster() {
	a := cl.acct
	a.subscribe(&cl.elections, jsapi.SubjectStreamLeader+mqttstore.MessagesStream)
	a.client.Subscribe(floorPrefix+"*", "", func(m *local.Msg) {
		if n, err := strconv.ParseUint(string(m.Payload), 10, 64); err == nil {
			a.mu.Lock()
			defer a.mu.Unlock()
			cl.floors[m.Subject[len(floorPrefix):]] = timedFloor{n, time.Now()}
		}
	})
}

func (cl *cleaner) run(ctx context.Context) {
	a, tick := cl.acct, time.NewTimer(tickInterval)
	defer tick.Stop()
	var (
		purged, offered uint64 // all sessions have been offered what the log had at the previous tick
		gaps, swept     uint64
		leader          string
		delay           purgeDelay
	)
	cl.exchangeFloors(1) // the others must know of this server before it has clients
	for {
		select {
		case <-ctx.Done():
			return
		case <-cl.elections.signal:
		case <-tick.C:
		}
		tick.Reset(tickInterval)
		if !a.prepared.Load() && (!a.store.Exists(ctx) || a.prepareStreams(ctx) != nil) {
			continue // creating the streams would be in the way of a restore
		}
		a.retainedStores.Tick()
		a.expireSessions()
		if now := a.possibleGaps(); now != gaps {
			gaps = now
			a.markUnsearched()
		}
		cl.forgetLostServers(ctx)
		a.searchLog(ctx, offered)
		needed, purges := cl.exchangeFloors(min(cl.localFloor(), offered+1))
		var info struct {
			Error   *jsapi.Error
			Config  jsapi.StreamConfig
			State   jsapi.StreamState
			Cluster struct{ Leader string }
		}
		if a.store.CallAPI(ctx, "STREAM.INFO."+mqttstore.MessagesStream, nil, &info) != nil {
			continue // the server is shutting down, or the stream has no leader
		}
		if info.Error == nil && (info.State.LastSeq < offered || !mqttstore.IsUsable(&info.Config)) ||
			info.Error != nil && errors.Is(info.Error, jsapi.ErrStreamNotFound) {
			a.forgetStreams(ctx)
			purged, offered, delay = 0, 0, nil
			continue
		}
		newLeader := leader != info.Cluster.Leader // the old one may have failed before it republished what it stored
		offered, leader = info.State.LastSeq, info.Cluster.Leader
		if newLeader {
			tick.Reset(retryInterval)
		}
		for c := range a.conns.All {
			c.tick(newLeader)
		}
		a.publishStats(info.State.Msgs)
		a.retryUnconfirmed(ctx)
		if !purges {
			continue
		}
		swept = a.store.SweepHeld(ctx, swept, func(key string) bool { return a.hasSession(ctx, key) })
		needed = delay.advance(time.Now(), cl.groupFloor(ctx, needed), cl.mayRepeatQoS2(ctx))
		if needed > purged+1 && info.State.Msgs > 0 {
			if _, err := a.store.Request(ctx, a.store.API+"STREAM.PURGE."+mqttstore.MessagesStream, fmt.Appendf(nil, `{"seq":%d}`, needed)); err == nil {
				purged = needed - 1
			}
		}
	}
}

// localFloor returns the first sequence that a session on this server may need.
func (cl *cleaner) localFloor() (first uint64) {
	a := cl.acct
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, o := range a.offline {
		first = mqttsession.Earliest(first, o.unsearched.Load()) // before from: searchLog changes them in reverse order
		first = mqttsession.Earliest(first, o.from.Load())
	}
	for c := range a.conns.All {
		first = mqttsession.Earliest(first, c.firstNeeded())
	}
	return cmp.Or(first, math.MaxUint64)
}

// exchangeFloors announces this server's floor and returns the cluster's. Only the server with the lowest name purges.
// The announcement covers servers that have fallen silent, which those that begin to serve MQTT now have never heard.
func (cl *cleaner) exchangeFloors(first uint64) (floor uint64, purges bool) {
	a := cl.acct
	floor, purges = first, true
	task.Locked(&a.mu, func() {
		for name, f := range cl.floors {
			floor, purges = min(floor, f.first), purges && a.service.server < name
			if f.isSilent() {
				first = min(first, f.first)
			}
		}
	})
	if a.clustered() {
		a.client.Publish(floorPrefix+a.service.server, "", nil, strconv.AppendUint(nil, first, 10))
	}
	return floor, purges
}

// forgetLostServers drops the floors of servers that are gone. Such a floor holds the log until this server has
// registered the sessions that were connected there, since a server that crashes cannot report them as offline.
func (cl *cleaner) forgetLostServers(ctx context.Context) {
	a := cl.acct
	var lost []string
	task.Locked(&a.mu, func() {
		for name, f := range cl.floors {
			if time.Since(f.at) > 3*tickInterval {
				lost = append(lost, name)
			}
		}
	})
	// While the route to a silent server is open, its claims make its sessions look connected.
	lost = slices.DeleteFunc(lost, func(name string) bool {
		return a.account.Subs.Below([]byte(responsePrefix+name), func(*sublist.Sub) bool { return true })
	})
	if len(lost) == 0 || a.loadOrphans(ctx) != nil { // the next tick tries again
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, name := range lost {
		delete(cl.floors, name)
	}
}

// groupFloor lowers first to the first sequence that a group needs, and ends the groups without members. It returns 0
// if the sequence is unknown.
func (cl *cleaner) groupFloor(ctx context.Context, first uint64) uint64 {
	a := cl.acct
	consumers, err := a.store.ListConsumers(ctx)
	if err != nil {
		return 0
	}
	mayEnd := !cl.missesServer()
	for _, c := range consumers {
		if mayEnd && cl.endGroup(ctx, c) {
			continue
		}
		if c.NumPending > 0 || c.NumAckPending > 0 {
			first = min(first, c.AckFloor.Stream+1)
		}
	}
	return first
}

func (cl *cleaner) endGroup(ctx context.Context, c *jsapi.ConsumerInfo) bool {
	cl.acct.foundingMu.Lock()
	defer cl.acct.foundingMu.Unlock()
	return cl.acct.endIfAbandoned(ctx, c)
}

// missesServer reports whether a server has fallen silent that is not known to be gone. Its clients may still be there.
func (cl *cleaner) missesServer() bool {
	cl.acct.mu.Lock()
	defer cl.acct.mu.Unlock()
	for _, f := range cl.floors {
		if f.isSilent() {
			return true
		}
	}
	return false
}

// mayRepeatQoS2 reports whether any client may be publishing with QoS 2.
func (cl *cleaner) mayRepeatQoS2(ctx context.Context) bool {
	if cl.acct.account.Leaves != nil {
		return true // clients behind a leaf node leave no trace in this stream of sessions
	}
	list, err := cl.acct.store.ReadBatch(ctx, mqttstore.SessionsStream, &mqttstore.BatchRequest{Seq: 1, Subjects: []string{mqttstore.QoS2Prefix + ">"}, Batch: 1})
	return err != nil || len(list) > 0
}

// purgeDelay holds the floors of the last repeatWindow.
type purgeDelay []timedFloor

// advance records the current floor and returns the one to purge up to, or 0. It only delays if clients may repeat.
func (p *purgeDelay) advance(now time.Time, needed uint64, repeats bool) (floor uint64) {
	if !repeats {
		*p = nil
		return needed
	}
	*p = append(*p, timedFloor{needed, now})
	for len(*p) > 0 && now.Sub((*p)[0].at) >= repeatWindow {
		floor, *p = (*p)[0].first, (*p)[1:]
	}
	return floor
}

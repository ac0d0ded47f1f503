package streamapi

import (
	"hash/maphash"
	"strconv"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// hdrResent marks a repeated call, and counts the repetitions, because the leader may change again.
const (
	hdrResent = "Dunlin-Again"
	resendMax = 3
)

// idempotent are the calls that may be executed twice: the last leader may have done so before it lost the leadership.
var idempotent = map[jsapi.Call]bool{
	jsapi.StreamInfoCall: true, jsapi.MsgGet: true, jsapi.ConsumerInfoCall: true, jsapi.ConsumerNames: true, jsapi.ConsumerList: true,
	jsapi.AccountInfo: true, jsapi.StreamNames: true, jsapi.StreamList: true,
}

// resendLead is the head start of a client's call over its repetition. If the repetition reaches the leader first, the
// call looks like the client's next one, and both are answered.
const resendLead = 25 * time.Millisecond

// resend publishes the call again, for the new leader. It runs after await.
func (r *request) resend() {
	if arrivedAt := r.deadline.Add(-leaderWait); idempotent[r.to.Call] {
		task.Sleep(r.svc.Env.Tasks.Context(), time.Until(arrivedAt.Add(resendLead)))
	}
	r.drop()
	times := r.headerUint(hdrResent)
	if times >= resendMax {
		return
	}
	header := wire.SetField(nil, r.msg.Header, hdrResent, strconv.AppendUint(nil, times+1, 10))
	if p := r.svc.Partition([]byte(r.to.Stream)); p != nil && p.Log() != nil && isStreamCall(r.to) {
		header = withStamp(header, p.Log().Term())
	}
	r.svc.Client.Request(r.msg.Subject, r.msg.Reply, header, r.msg.Payload)
}

// arrivedCalls are the calls that new leaders on this server have received, by the hash of their subjects and the time
// of the election. Each is remembered for at least resendWindow.
type arrivedCalls struct {
	mu          sync.Mutex
	list, older map[uint64]arrived
	rotated     time.Time // when list became older
}

// arrived says how a call arrived: from the client, and as a repetition.
type arrived struct{ first, again bool }

// arrivedMax limits the remembered calls to about 2 MB. Further calls are executed twice if they arrive twice.
const arrivedMax = 1 << 17

var arrivedSeed = maphash.MakeSeed()

// repeats reports whether a leader, which has led since a Unix time in ns, has already received a call. Clients may use
// the same reply subject for several calls, so a second call from the client counts as a repetition only once, and only
// if it has waited for this leader or must not be executed twice.
func (c *arrivedCalls) repeats(since int64, r *request) bool {
	m := r.msg
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.Sub(c.rotated) > resendWindow {
		c.list, c.older, c.rotated = nil, c.list, now
	}
	if m.Reply == "" || time.Since(time.Unix(0, since)) > resendWindow {
		return false
	}
	key, again := maphash.Comparable(arrivedSeed, [2]string{m.Subject, m.Reply})+uint64(since), wire.Field(m.Header, hdrResent) != nil
	old, had := c.list[key]
	if !had {
		old, had = c.older[key]
	}
	if c.list == nil {
		c.list = map[uint64]arrived{}
	}
	if had || len(c.list) < arrivedMax {
		c.list[key] = arrived{first: old.first || !again, again: old.again || again}
	}
	if again {
		return had
	}
	waited := !r.deadline.IsZero()
	return old.again && !old.first && (waited || !idempotent[r.to.Call])
}

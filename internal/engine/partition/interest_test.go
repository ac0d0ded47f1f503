package partition_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit/streamtest"
)

// nearSink accepts all messages, like a client or a route.
type nearSink struct{}

func (nearSink) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int { return len(run) }

func (nearSink) DeliverQueues(*wire.Msg, *sublist.Sub, []string, *sublist.Batch) bool { return true }

// farSink is like a gateway or a leaf node.
type farSink struct{ nearSink }

func (farSink) Distance() time.Duration { return time.Millisecond }

func TestWhatBindsAPushConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		for _, group := range []string{"", "q"} {
			w.API("CONSUMER.CREATE.S.c"+group, fmt.Sprintf(
				`{"stream_name":"S","config":{"durable_name":"c%s","deliver_subject":"to.c","deliver_group":%[1]q}}`, group), nil)
		}
		for _, c := range []struct {
			kind           forward.Kind
			sink           sublist.Sink
			subject, queue string
			binds          string // the name of the consumer
		}{
			{forward.Client, nearSink{}, "to.c", "", "c"},
			{forward.Client, nearSink{}, "to.c", "q", "cq"},
			{forward.Client, nearSink{}, "to.c", "other", ""},
			{forward.Client, nearSink{}, "to.*", "", ""},
			{forward.Client, nearSink{}, "to.*", "q", ""},
			{forward.Route, nearSink{}, "to.c", "q", "cq"},
			{forward.Route, nearSink{}, "to.>", "", ""},
			{forward.Distant, nearSink{}, "to.c", "", "c"},
			{forward.Distant, nearSink{}, "to.>", "", ""},
			{forward.Hub, farSink{}, "to.c", "", "c"},
			{forward.Hub, farSink{}, "to.>", "", ""},
			{forward.Gateway, farSink{}, "to.c", "q", "cq"},
			{forward.Gateway, farSink{}, "to.>", "", ""},
			{forward.Return, farSink{}, "to.c", "", ""},
			{forward.Distant, farSink{}, "to.>", "", "c"}, // a cluster that does not announce its interest
		} {
			sub := sublist.NewSub(c.sink, []byte(c.subject), []byte(c.queue), nil)
			sub.Kind = c.kind
			w.Account.Subscribe(sub)
			synctest.Wait()
			for _, name := range []string{"c", "cq"} {
				if bound := strings.Contains(w.Call("$JS.API.CONSUMER.INFO.S."+name, ""), `"push_bound":true`); bound != (name == c.binds) {
					t.Errorf("%v subscription to %q in group %q: consumer %s is bound: %v", c.kind, c.subject, c.queue, name, bound)
				}
			}
			w.Account.Unsubscribe(sub)
		}
	})
}

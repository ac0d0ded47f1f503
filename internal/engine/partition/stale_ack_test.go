package partition_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

// TestAckForADeletedConsumer: its successor has the same name, and must deliver the message all the same.
func TestAckForADeletedConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		const create = `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`
		w.API("STREAM.CREATE.S", `{"name":"S"}`, nil)
		w.Call("S", "job")
		w.API("CONSUMER.DURABLE.CREATE.S.c", create, nil)
		pulled := w.Pull(1)
		w.API("CONSUMER.DELETE.S.c", "", nil)
		w.API("CONSUMER.DURABLE.CREATE.S.c", create, nil)
		if len(pulled) != 1 {
			t.Fatalf("pulled %v", pulled)
		}
		select {
		case <-w.Ask(pulled["job"], "+ACK"):
			t.Error("the acknowledgement is confirmed")
		case <-time.After(time.Second):
		}
		if got := w.Call("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`); !strings.Contains(got, "job") {
			t.Errorf("the new consumer delivers %q", got)
		}
	})
}

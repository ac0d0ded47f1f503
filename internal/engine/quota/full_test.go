package quota_test

import (
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// TestAFullDiskTakesNoMessages: stored messages can be read and deleted. Once that has freed space, new ones are
// accepted.
func TestAFullDiskTakesNoMessages(t *testing.T) {
	fs := disk.NewMem()
	fs.SetSpace(150 << 20)
	w := streamtest.Start(t, fs)
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
	w.API("STREAM.CREATE.M", `{"name":"M","subjects":["m.>"],"storage":"memory"}`, nil)
	body, answer := strings.Repeat("x", 500_000), ""
	for range 2000 {
		if answer = w.Call("s.a", body); strings.Contains(answer, "error") {
			break
		}
	}
	if !strings.Contains(answer, "insufficient storage resources") && !strings.Contains(answer, "no space left") { // of the disk, or the journal
		t.Fatalf("the last answer is %s", answer)
	}
	if got := w.Call("m.a", "x"); strings.Contains(got, "error") {
		t.Errorf("a stream in memory: %s", got)
	}
	if got := w.Call("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`); strings.Contains(got, `"error"`) {
		t.Errorf("a consumer: %s", got)
	}
	if got := w.Call("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`); got != body {
		t.Errorf("reading: %.200s", got)
	}
	w.API("STREAM.PURGE.S", "", nil)
	testkit.Eventually(t, "messages after the purge", func() bool { return !strings.Contains(w.Call("s.a", "x"), "error") })
}

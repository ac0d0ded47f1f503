package partition_test

import (
	"fmt"
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

// TestALongIDThatNobodyWants: the limit for headers also applies to messages that are not stored.
func TestALongIDThatNobodyWants(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"retention":"interest"}`, nil)
	for i := range 20 {
		answer := w.Publish("s", fmt.Sprint("Nats-Msg-Id: ", i, strings.Repeat("\x01", 1<<16+i*100)), "x")
		if !strings.Contains(answer, `"err_code":10097`) {
			t.Errorf("a header of more than 64 KB: %s", answer)
		}
		if answer := w.Publish("s", fmt.Sprint("Nats-Msg-Id: ", i), "x"); strings.Contains(answer, "error") {
			t.Error(answer)
		}
	}
}

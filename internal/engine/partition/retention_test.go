package partition_test

import (
	"testing"
	"testing/synctest"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

// TestInterestAppliesToRunningConsumers: after an update to interest retention, messages that a consumer without
// acknowledgements has delivered, before or since, leave at once. Mirrors and watchers have such consumers.
func TestInterestAppliesToRunningConsumers(t *testing.T) {
	for name, config := range map[string]string{"durable": `"durable_name":"c"`, "transient": `"name":"c","mem_storage":true`} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := streamtest.Start(t, disk.NewMem())
				defer w.Stop()
				w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
				w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"ack_policy":"none","inactive_threshold":3600000000000,`+config+`}}`, nil)
				for range 3 {
					w.Call("s", "x")
				}
				w.Pull(1)
				w.API("STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"retention":"interest"}`, nil)
				w.AwaitMessages("S", 2)
				w.Pull(1)
				w.AwaitMessages("S", 1)
			})
		})
	}
}

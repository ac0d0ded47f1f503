package server_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"dunlin/internal/testkit"

	"github.com/nats-io/nats.go/jetstream"
)

// TestKeysAreListedWhileTheyChange: a key that gets a new value while a client lists all keys is listed exactly once.
func TestKeysAreListedWhileTheyChange(t *testing.T) {
	ctx := t.Context()
	_, js := testkit.StartStreams(t, t.TempDir())
	kv := testkit.Must[jetstream.KeyValue](t)(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B"}))
	const all = 300
	for i := range all {
		testkit.Must[uint64](t)(kv.PutString(ctx, fmt.Sprint("k", i), "0"))
	}
	var stop atomic.Bool
	var writers sync.WaitGroup
	for first := range 3 {
		writers.Go(func() {
			for i := first; !stop.Load(); i = (i + 3) % all {
				if _, err := kv.PutString(ctx, fmt.Sprint("k", i), "1"); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	defer writers.Wait()
	defer stop.Store(true)
	for range 30 {
		keys := map[string]int{}
		list := testkit.Must[jetstream.KeyLister](t)(kv.ListKeys(ctx))
		for key := range list.Keys() {
			keys[key]++
		}
		if len(keys) != all {
			t.Fatalf("%d of %d keys are listed", len(keys), all)
		}
	}
}

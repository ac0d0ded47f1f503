package metagroup_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit/streamtest"
)

// TestReplayOfOldCommands: a restarted server replays earlier meta commands. This must not leave a stream that was created and
// deleted in the meantime, or restore a stream's former limits.
func TestReplayOfOldCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		want := func(subject, body, part string) {
			t.Helper()
			if answer, _ := f.Request(subject, body); !strings.Contains(answer, part) {
				t.Fatalf("%s: %s", subject, answer)
			}
		}
		const kept = `{"name":"KEPT","num_replicas":3,"subjects":["kept"],"max_msgs":%d}`
		want("$JS.API.STREAM.CREATE.KEPT", fmt.Sprintf(kept, 1), `"did_create":true`)
		want("$JS.API.STREAM.UPDATE.KEPT", fmt.Sprintf(kept, 100), `"max_msgs":100`)
		for i := range 10 {
			want("kept", "", fmt.Sprintf(`"seq":%d`, i+1))
		}
		for i := range 100 {
			name := fmt.Sprint("S", i)
			want("$JS.API.STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"num_replicas":3,"subjects":[%q]}`, name, name), `"did_create":true`)
			want("$JS.API.STREAM.DELETE."+name, "", `"success":true`)
		}
		time.Sleep(time.Minute)
		disks := map[consensus.Node]*disk.Mem{}
		for self := range f.All() {
			disks[self] = f.Kill(self)
		}
		for self, fs := range disks {
			f.Start(self, fs)
		}
		time.Sleep(time.Minute)
		for self, w := range f.All() {
			if n := w.Engine.Self().Streams; n != 1 {
				t.Errorf("server %d has %d streams, want 1", self, n)
			}
		}
		want("$JS.API.STREAM.INFO.KEPT", "", `"messages":10`)
		f.KillAll()
	})
}

package partition_test

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/streamtest"
)

// safeBuffer is a log that can be read while it is being written.
type safeBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *safeBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

// TestScrub changes a byte of an old message on the disk. Nobody reads the message except the server itself.
func TestScrub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text, fs := new(safeBuffer), disk.NewMem()
		w := streamtest.Start(t, fs, func(o *jetstream.Options) { o.Log = slog.New(slog.NewTextHandler(text, nil)) })
		defer w.Stop()
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		for range 300 {
			w.Publish("s", "A: b", strings.Repeat("x", 1000))
		}
		time.Sleep(30 * time.Minute) // it is idle
		name := ""
		streamtest.EachFile(t, fs, "js/messages", func(file string, _ []byte) {
			if strings.HasSuffix(file, ".seg") && name == "" {
				name = file
			}
		})
		f, err := fs.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt([]byte("?"), 20_000); err != nil {
			t.Fatal(err)
		}
		f.Close()
		time.Sleep(time.Hour)
		synctest.Wait()
		text.mu.Lock()
		defer text.mu.Unlock()
		if got := text.String(); strings.Count(got, "is damaged at byte") != 1 || !strings.Contains(got, name) {
			t.Errorf("the log does not name %s once:\n%s", name, got)
		}
	})
}

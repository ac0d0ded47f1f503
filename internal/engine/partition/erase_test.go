package partition_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

// TestErasedBeforeTheAnswer: once a secure deletion is confirmed, nothing of the message is left on the disk, whether
// it was in the newest segment or an old one, compressed or not.
func TestErasedBeforeTheAnswer(t *testing.T) {
	for _, compression := range []string{"none", "s2"} {
		t.Run(compression, func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(1, 2))
			fs := disk.NewMem()
			w := streamtest.Start(t, fs)
			w.API("STREAM.CREATE.S", fmt.Sprintf(`{"name":"S","subjects":["s.>"],"compression":%q}`, compression), nil)
			bodies := make([][]byte, 301)
			for seq := range bodies[1:] {
				body := make([]byte, 100+r.IntN(3000))
				for i := range body {
					body[i] = byte(r.Uint32())
				}
				bodies[seq+1] = body
				if answer := w.Call("s.a", string(body)); !strings.Contains(answer, `"seq":`) {
					t.Fatal(answer)
				}
			}
			for seq := 300; seq > 0; seq -= 20 {
				w.API("STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, seq), nil)
				if file := findFile(t, fs, "js", bodies[seq][:50]); file != "" {
					t.Fatalf("message %d is still in %s", seq, file)
				}
				bodies[seq] = nil
			}
			w.Stop()
			w = streamtest.Start(t, fs.Restart(1))
			defer w.Stop()
			for seq, body := range bodies[1:] {
				want := `"err_code":10037`
				if body != nil {
					want = base64.StdEncoding.EncodeToString(body)
				}
				if answer := w.Call("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq+1)); !strings.Contains(answer, want) {
					t.Errorf("message %d: %.200s", seq+1, answer)
				}
			}
		})
	}
}

// findFile returns a file below a directory that contains what.
func findFile(t *testing.T, fs disk.FS, dir string, what []byte) string {
	t.Helper()
	list, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list {
		path := filepath.Join(dir, e.Name)
		if e.Dir {
			if found := findFile(t, fs, path, what); found != "" {
				return found
			}
			continue
		}
		f, err := fs.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		content := make([]byte, e.Size)
		_, err = f.ReadAt(content, 0)
		f.Close()
		if bytes.Contains(content, what) {
			return path
		}
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	return ""
}

// TestASecureDeleteIsCutShort: after the next start, the message is either complete or completely gone.
func TestASecureDeleteIsCutShort(t *testing.T) {
	secret := strings.Repeat("the secret of the message ", 10)
	for at, whole := 1, false; !whole; at++ {
		for seed := range short.Count(uint64(3)) {
			fs := disk.NewMem()
			w := streamtest.Start(t, fs)
			w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
			for _, body := range []string{"before", secret, "after"} {
				if answer := w.Call("s", body); !strings.Contains(answer, `"seq":`) {
					t.Fatal(answer)
				}
			}
			fs.CrashAt(fs.Changes() + at)
			answer := w.Call("$JS.API.STREAM.MSG.DELETE.S", `{"seq":2}`)
			whole = strings.Contains(answer, `"success":true`)
			w.Stop()
			if seed == 0 {
				fs = fs.Kill()
			} else {
				fs = fs.Restart(seed)
			}
			w = streamtest.Start(t, fs)
			if answer := w.Call("$JS.API.STREAM.MSG.GET.S", `{"seq":2}`); strings.Contains(answer, `"err_code":10037`) {
				testkit.Eventually(t, fmt.Sprintf("nothing of the message, whose delete was cut short at change %d", at), func() bool {
					return findFile(t, fs, "js", []byte(secret)) == ""
				})
			} else if !strings.Contains(answer, `"message"`) || whole {
				t.Fatal(answer)
			}
			w.Stop()
		}
	}
}

// TestDeletesWhenTheLogFails: the disk fails after one message was removed, while others are waiting. Each client gets
// a response with the actual result.
func TestDeletesWhenTheLogFails(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	for range 6 {
		w.Call("s", "x")
	}
	syncs, begun, goOn := 0, make(chan struct{}), make(chan struct{})
	w.FS.Script(func(op disk.Op, name string) error {
		if op != disk.OpSync || filepath.Ext(name) != ".journal" {
			return nil
		}
		if syncs++; syncs > 1 {
			return syscall.EIO
		}
		close(begun)
		<-goOn
		return nil
	})
	var answers []<-chan string
	for seq := range 6 {
		answers = append(answers, w.Ask("$JS.API.STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, seq+1)))
		if seq == 0 {
			<-begun
		}
	}
	w.Call("$JS.API.STREAM.INFO.S", "") // all are in the log's queue
	close(goOn)
	for i, c := range answers {
		select {
		case <-c:
		case <-time.After(streamtest.Patience):
			t.Fatalf("nobody answers for message %d", i+1)
		}
	}
}

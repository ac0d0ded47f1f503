package archive

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"

	"github.com/klauspost/compress/s2"
)

// The archives in testdata are backups made by nats-server 2.15.2 and 2.14.0. Their lists contain what these servers
// reported about the streams.
var update = flag.Bool("update", false, "write the lists again")

// list is a handler that records what it gets.
type list struct{ strings.Builder }

func (l *list) State(s *jsapi.StreamState) error {
	fmt.Fprintf(l, "state: %d messages from %d to %d, at %s\n", s.Msgs, s.FirstSeq, s.LastSeq, s.LastTime.Format(time.RFC3339Nano))
	return nil
}

func (l *list) Consumer(c *Consumer) error {
	text, err := json.Marshal(c.Config)
	fmt.Fprintf(l, "consumer %s: %+v %s\n", c.Name, c.Positions, text)
	return err
}

func (l *list) Message(m *stream.Message) error {
	fmt.Fprintf(l, "%d at %d: %s %q %q\n", m.Seq, m.Time, m.Subject, m.Header, m.Body)
	return nil
}

func (l *list) Removed(first, last uint64) error {
	fmt.Fprintf(l, "removed: %d to %d\n", first, last)
	return nil
}

func TestReadsBackupsOfNatsServer(t *testing.T) {
	found, err := filepath.Glob("testdata/*.s2")
	if err != nil || len(found) == 0 {
		t.Fatal(err, "no archives")
	}
	for _, name := range found {
		t.Run(filepath.Base(name), func(t *testing.T) {
			data, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			got, golden := new(list), strings.TrimSuffix(name, "s2")+"txt"
			if err := Read(bytes.NewReader(data), got, Limits{}); err != nil {
				t.Fatal(err)
			}
			if *update {
				if err := os.WriteFile(golden, []byte(got.String()), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if got.String() != string(want) {
				t.Errorf("got\n%swant\n%s", got, want)
			}
			plain, err := io.ReadAll(s2.NewReader(bytes.NewReader(data)))
			if err != nil {
				t.Fatal(err)
			}
			for cut := 0; cut < len(plain); cut += 1 + len(plain)/300 {
				if err := read(bytes.NewReader(plain[:cut]), new(list), new(budget)); err == nil {
					t.Fatalf("the first %d of %d bytes are taken for a whole archive", cut, len(plain))
				}
			}
		})
	}
}

// copying writes what it reads.
type copying struct {
	list
	*Writer
}

func (c *copying) State(s *jsapi.StreamState) error { return c.Writer.State(s) }
func (c *copying) Consumer(s *Consumer) error       { return c.Writer.Consumer(s) }
func (c *copying) Message(m *stream.Message) error  { return c.Messages(AppendMessage(nil, m)) }

// TestWritesWhatNatsServerWrites: the same content produces the same bytes.
func TestWritesWhatNatsServerWrites(t *testing.T) {
	data, err := os.ReadFile("testdata/current.s2")
	if err != nil {
		t.Fatal(err)
	}
	want, err := io.ReadAll(s2.NewReader(bytes.NewReader(data)))
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	c := &copying{Writer: NewWriter(&out, time.Unix(0, 1798087132070730685))}
	if err := Read(bytes.NewReader(data), c, Limits{}); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(s2.NewReader(&out))
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("%v, got\n%q\nwant\n%q", err, got, want)
	}
}

// FuzzRead reads archives with arbitrary content inside their compression.
func FuzzRead(f *testing.F) {
	found, _ := filepath.Glob("testdata/*.s2") // the test above fails without them
	for _, name := range found {
		data, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		plain, err := io.ReadAll(s2.NewReader(bytes.NewReader(data)))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(plain)
	}
	f.Fuzz(func(t *testing.T, plain []byte) {
		_ = read(bytes.NewReader(plain), new(list), new(budget)) // it must end, and not panic
	})
}

package archive

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"

	"github.com/klauspost/compress/s2"
)

const claimed = 512 << 20

// inflating returns an archive that begins with head, and continues with claimed bytes of a pattern.
func inflating(head []byte, pattern string) []byte {
	compress := func(plain []byte) []byte {
		var out bytes.Buffer
		w := s2.NewWriter(&out, s2.WriterConcurrency(1))
		_, _ = w.Write(plain) // a buffer does not fail
		_ = w.Close()
		return out.Bytes()
	}
	block := compress(bytes.Repeat([]byte(pattern), 1<<20/len(pattern)))
	return append(compress(head), bytes.Repeat(block, claimed>>20)...)
}

func entryHead(name string, seq, header, payload uint64) []byte {
	b := []byte(entryMagic)
	for _, n := range []uint64{uint64(len(name)), 2, seq, header, payload} {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, name...)
}

func fileHead(t *testing.T, name string) []byte {
	var out bytes.Buffer
	if err := tar.NewWriter(&out).WriteHeader(&tar.Header{Name: name, Size: claimed}); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestMemoryDoesNotDependOnClaims(t *testing.T) {
	record := binary.LittleEndian.AppendUint32(fileHead(t, "msgs/1.blk"), claimed)
	for _, c := range []struct {
		name          string
		head          []byte
		pattern, says string
	}{
		{"payload", entryHead("s", 1, 0, claimed), "x", "message 1 has"},
		{"header", entryHead("s", 1, headerMax, 0), "x", "message 1 has"},
		{"state", entryHead(stateEntry, 0, 0, claimed), " ", "its state has"},
		{"unknown entry", entryHead("other", 0, 0, claimed), " ", "unknown entry"},
		{"consumer", entryHead("consumers/c", 0, 0, claimed), " ", "its consumers"},
		{"consumer with many values", entryHead("consumers/c", 0, 0, 8<<20), "0,", "its consumers"},
		{"trailer", append([]byte(entryMagic), 0, 0, 0, 0, 0), "x", "continues after its end"},
		{"record", record, "\x01", "has 536"},
		{"configuration", fileHead(t, "obs/c/meta.inf"), " ", "its consumers"},
		{"positions", fileHead(t, "obs/c/o.dat"), "\x01", "its consumers"},
	} {
		archive := inflating(c.head, c.pattern)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := Read(bytes.NewReader(archive), new(list), Limits{MessageBytes: 1 << 20})
		runtime.ReadMemStats(&after)
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q", c.name, err, c.says)
		}
		if total := after.TotalAlloc - before.TotalAlloc; total > 40<<20 {
			t.Errorf("%s: %d bytes of archive have allocated %d MiB", c.name, len(archive), total>>20)
		}
	}
}

func TestTimeDoesNotDependOnClaims(t *testing.T) {
	record := func(flag uint64) string {
		b := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(nil, 1<<16), flag|1)
		return string(b) + strings.Repeat("\x00", 1<<16-len(b))
	}
	index := binary.AppendUvarint([]byte{indexMagic, 1, 0, 0, 0, 0, 0, 0}, 1<<62) // so many subjects
	for name, archive := range map[string][]byte{
		"unused file":     inflating(fileHead(t, "meta.sum"), "x"),
		"erased messages": inflating(fileHead(t, "msgs/1.blk"), record(isErased)),
		"removals":        inflating(fileHead(t, "msgs/1.blk"), record(isRemoval)),
		"index":           inflating(append(fileHead(t, indexFile), index...), string(binary.AppendUvarint(nil, 1<<14))+strings.Repeat("\x00", 1<<14+3)),
	} {
		if err := Read(bytes.NewReader(archive), new(list), Limits{}); err == nil || !strings.Contains(err.Error(), "expands to more than") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestSparseFilesAreRefused: the tar reader fills their holes with as many zeros as the header claims, without any input.
func TestSparseFilesAreRefused(t *testing.T) {
	index := binary.AppendUvarint([]byte{indexMagic, 1, 0, 0, 0, 0, 0, 0}, 1<<62)
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	records := map[string]string{"XYZ.sparse.numblocks": "1", "XYZ.sparse.map": fmt.Sprint("0,", len(index)), "XYZ.sparse.size": fmt.Sprint(claimed)}
	if err := w.WriteHeader(&tar.Header{Name: indexFile, Size: int64(len(index)), PAXRecords: records}); err != nil {
		t.Fatal(err)
	}
	_, _ = w.Write(index) // a buffer does not fail
	_ = w.Close()
	plain := bytes.ReplaceAll(out.Bytes(), []byte("XYZ"), []byte("GNU")) // the writer leaves such records out
	if err := read(bytes.NewReader(plain), new(list), new(budget)); err == nil || !strings.Contains(err.Error(), "sparse file") {
		t.Error(err)
	}
}

// messageCounter counts messages.
type messageCounter struct {
	list
	messages int
}

func (c *messageCounter) Message(*stream.Message) error {
	c.messages++
	return nil
}

func TestMessagesMayCompressWithoutLimit(t *testing.T) {
	const size, count = 1 << 20, 2 * skippedFree >> 20
	var out bytes.Buffer
	packer := s2.NewWriter(&out, s2.WriterConcurrency(1))
	w := tar.NewWriter(packer)
	if err := w.WriteHeader(&tar.Header{Name: "msgs/1.blk", Size: size * count}); err != nil {
		t.Fatal(err)
	}
	record := make([]byte, size)
	binary.LittleEndian.PutUint32(record, size)
	for seq := range uint64(count) {
		binary.LittleEndian.PutUint64(record[4:], seq+1)
		_, _ = w.Write(record) // a buffer does not fail
	}
	_, _ = w.Close(), packer.Close()
	got := new(messageCounter)
	if err := Read(&out, got, Limits{}); err != nil || got.messages != count {
		t.Errorf("%d messages: %v", got.messages, err)
	}
}

// counting counts unacknowledged messages.
type counting struct {
	list
	pending int
}

func (c *counting) Consumer(s *Consumer) error {
	c.pending += len(s.Pending)
	return nil
}

// TestLargeConsumers: real consumers are read beyond consumersFree, unless the account is too small for them.
func TestLargeConsumers(t *testing.T) {
	const consumers, each = 100, 1000
	var out bytes.Buffer
	w := NewWriter(&out, time.Now())
	c := Consumer{Config: new(jsapi.ConsumerConfig)}
	for i := range uint64(consumers) {
		c.Name, c.Pending = fmt.Sprint("c", i), nil
		for seq := range uint64(each) {
			c.Pending = append(c.Pending, consumer.Pending{Mark: consumer.Mark{Consumer: seq + 1, Stream: seq + 1}, Time: 1<<60 + int64(i), Count: 1})
		}
		if err := w.Consumer(&c); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	got := new(counting)
	if err := Read(bytes.NewReader(out.Bytes()), got, Limits{}); err != nil || got.pending != consumers*each {
		t.Errorf("%d unacknowledged messages: %v", got.pending, err)
	}
	if err := Read(&out, got, Limits{ConsumerBytes: 1 << 20}); err == nil || !strings.Contains(err.Error(), "raise the account's limit") {
		t.Errorf("in a small account: %v", err)
	}
}

package serverfuzz

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/klauspost/compress/s2"

	"dunlin/internal/proto/jsapi"
)

// backup is what an archive contains. Its two formats are described in engine/archive, whose writer cannot make odd ones.
type backup struct {
	state     jsapi.StreamState
	consumers []savedConsumer
	messages  []savedMessage
}

type savedConsumer struct {
	name   string
	Config jsapi.ConsumerConfig `json:"config"`
	State  jsapi.Positions      `json:"state"`
}

type savedMessage struct {
	seq          uint64
	time         int64
	subject      string
	header, body []byte
}

// restore replaces a stream by one from an archive, and reads it.
func (w *world) restore(d dice) {
	p, to := w.speaker(d), address(d, jsapi.StreamRestore)
	request := d.encode(w.newRequest(d, &to))
	p.request("$JS.API.STREAM.DELETE."+to.Stream, nil, nil, responseTime)
	var response jsapi.RestoreResponse
	if json.Unmarshal(p.request(to.String(), nil, request, responseTime), &response) != nil || response.DeliverSubject == "" {
		return
	}
	chunks := slices.Collect(slices.Chunk(w.newArchive(d, homeOf(to.Stream)), pick(d, 200, 8<<10, 16<<10)))
	for _, chunk := range chunks {
		reply, taken := p.expect()
		p.write(p.encode(response.DeliverSubject, reply, nil, chunk))
		if w.await(responseTime, taken, p.ended) == nil {
			return
		}
	}
	if d.oneIn(20) {
		return // the server has to give up by itself
	}
	p.request(response.DeliverSubject, nil, nil, time.Second)
	p.request("$JS.API.CONSUMER.CREATE."+to.Stream, nil, fmt.Appendf(nil, `{"stream_name":%q,"config":{"deliver_subject":"in.push"}}`, to.Stream), responseTime)
	p.request("$JS.API.DIRECT.GET."+to.Stream, nil, []byte(`{"seq":1,"batch":20}`), responseTime)
}

func (w *world) newBackup(f filler) (b backup) {
	d, seq := f.dice, uint64(f.number()-1)
	b.state.FirstSeq = seq + 1
	for range pick(d, 0, 1, 2, 4, 8) {
		seq += pick(d, 1, 1, 1, uint64(d.number()))
		m := savedMessage{seq, time.Now().UnixNano(), d.mostly(d.literal(f.home)), d.someHeader(2), d.body()}
		if d.odd() {
			m.time = d.extreme()
		}
		if d.odd() { // no parser of protocol lines has seen it
			m.subject += pick(d, separators...)
		}
		b.messages = append(b.messages, m)
		w.note("  the archive has message %d of time %d: %s %s", m.seq, m.time, readable(m.subject), readable(slices.Concat(m.header, m.body)))
	}
	b.state.Msgs, b.state.LastSeq, b.state.LastTime = uint64(len(b.messages)), seq, time.Now()
	f.change(&b.state, pick(d, 0, 0, 3))
	w.note("  the archive has the state %s", readable(jsapi.Encode(b.state)))
	for _, name := range []string{"c", "e"}[:d.IntN(3)] {
		c := savedConsumer{name: d.mostly(name)}
		c.Config = f.consumer(c.name)
		f.change(&c.State, pick(d, 0, 2, 4))
		b.consumers = append(b.consumers, c)
		w.note("  the archive has the consumer %s", readable(jsapi.Encode(c)))
	}
	return b
}

func (w *world) newArchive(d dice, home string) []byte {
	if d.oneIn(25) {
		return w.swollenArchive(d, home)
	}
	b := w.newBackup(filler{d, home})
	plain := b.entries()
	if d.oneIn(3) {
		w.note("  the archive has the older format")
		plain = b.directory(d)
	}
	if d.odd() {
		w.note("  the archive is damaged")
		plain = d.damage(plain)
	}
	return compress(plain)
}

// swollenArchive is small, but has one message or consumer that is far larger than the account may store.
func (w *world) swollenArchive(d dice, home string) []byte {
	mebibytes, name, seq := pick(d, 1, 15, 60, 300), home+".1", uint64(1)
	if d.oneIn(3) {
		name, seq = "consumers/c", 0
	}
	w.note("  the archive has %d MiB of spaces in the entry %s", mebibytes, name)
	head := appendEntryHead([]byte("NATSARC1"), name, 1, seq, 0, mebibytes<<20)
	return slices.Concat(compress(head), bytes.Repeat(compress(bytes.Repeat([]byte(" "), 1<<20)), mebibytes), compress(make([]byte, 5)))
}

func compress(plain []byte) []byte {
	var b bytes.Buffer
	to := s2.NewWriter(&b, s2.WriterConcurrency(1), s2.WriterBlockSize(64<<10))
	_, _ = to.Write(plain) // a buffer does not fail
	_ = to.Close()
	return b.Bytes()
}

func appendNumbers(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

func appendEntryHead(dst []byte, name string, at int64, seq uint64, header, body int) []byte {
	dst = binary.AppendVarint(appendNumbers(dst, uint64(len(name))), at)
	return append(appendNumbers(dst, seq, uint64(header), uint64(body)), name...)
}

// entries returns the current format.
func (b *backup) entries() []byte {
	out := []byte("NATSARC1")
	add := func(m savedMessage) {
		out = append(append(appendEntryHead(out, m.subject, m.time, m.seq, len(m.header), len(m.body)), m.header...), m.body...)
	}
	add(savedMessage{subject: "state.json", body: jsapi.Encode(b.state)})
	for _, c := range b.consumers {
		add(savedMessage{subject: "consumers/" + c.name, body: jsapi.Encode(c)})
	}
	for _, m := range b.messages {
		add(m)
	}
	add(savedMessage{})
	return out
}

// directory returns the older format.
func (b *backup) directory(d dice) []byte {
	var out bytes.Buffer
	files := tar.NewWriter(&out)
	add := func(name string, data []byte) {
		if files.WriteHeader(&tar.Header{Name: name, Size: int64(len(data))}) == nil { // it refuses some odd names
			_, _ = files.Write(data) // a buffer does not fail
		}
	}
	add("meta.inf", []byte("{}"))
	add("msgs/1.blk", b.block(d))
	if !d.oneIn(3) {
		add("msgs/index.db", b.index(d))
	}
	for _, c := range b.consumers {
		s := c.State
		add("obs/"+c.name+"/meta.inf", jsapi.Encode(c.Config))
		add("obs/"+c.name+"/o.dat", appendNumbers([]byte{0x16, 2}, s.Floor.Consumer, s.Floor.Stream, s.Delivered.Consumer, s.Delivered.Stream,
			1, uint64(d.number()), uint64(d.number()), 1, 0, 1, uint64(d.number()), uint64(d.number())))
	}
	_ = files.Close() // a buffer does not fail
	return out.Bytes()
}

func (b *backup) block(d dice) (out []byte) {
	le := binary.LittleEndian
	for _, m := range b.messages {
		flags := pick[uint64](d, 0, 0, 0, 0, 0, 0, 1<<62, 1<<63) // it marks a removal, or is erased
		record := le.AppendUint16(le.AppendUint64(le.AppendUint64(nil, m.seq|flags), uint64(m.time)), uint16(len(m.subject)))
		record = append(record, m.subject...)
		withHeader := uint32(0)
		if m.header != nil {
			record, withHeader = append(le.AppendUint32(record, uint32(len(m.header))), m.header...), 1<<31
		}
		record = append(append(record, m.body...), "checksum"...)
		out = append(le.AppendUint32(out, uint32(4+len(record))|withHeader), record...)
	}
	return out
}

// index has no subjects, and one block with a set of removed messages.
func (b *backup) index(d dice) []byte {
	le, s := binary.LittleEndian, b.state
	out := appendNumbers([]byte{0x0b, 1}, s.Msgs, s.Bytes, s.FirstSeq, 0, s.LastSeq, uint64(d.number()), 0, 1, 1, s.Bytes, s.FirstSeq, 0, s.LastSeq, 0, 1)
	out = le.AppendUint32(le.AppendUint32(append(out, 0x16, 2), 1), 1)
	out = le.AppendUint64(le.AppendUint64(out, uint64(d.number()-1)), uint64(d.number()))
	return append(out, make([]byte, 31*8+2)...)
}

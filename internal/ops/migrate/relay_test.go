package migrate_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/ops/migrate"
	"dunlin/internal/testkit"
)

// storedAs returns a message as the server has stored it: subject, time, and the bytes of header and payload.
func storedAs(t *testing.T, js jetstream.JetStream, stream string, seq int) string {
	t.Helper()
	reply, err := js.Conn().Request("$JS.API.STREAM.MSG.GET."+stream, fmt.Appendf(nil, `{"seq":%d}`, seq), testkit.Patience)
	if err != nil {
		t.Fatal(err)
	}
	var response struct{ Message json.RawMessage }
	if err := json.Unmarshal(reply.Data, &response); err != nil || response.Message == nil {
		t.Fatalf("message %d of %s: %v, %.200s", seq, stream, err, reply.Data)
	}
	return string(response.Message)
}

// TestMessagesArriveByteForByte: neither a mirror nor a backup changes a message. That includes headers which nats.go
// would reorder, reformat or refuse, and messages of the maximum size, enough of them for flow control to set in.
func TestMessagesArriveByteForByte(t *testing.T) {
	t.Parallel()
	headers := []string{
		"NATS/1.0\r\nZ: 1\r\nA: 2\r\nM: 3\r\nA: 4\r\nQ: 5\r\nB: 6\r\n\r\n",
		"NATS/1.0\r\ntight:1\r\nwide:   2  \r\n\r\n",
		"NATS/1.0\r\nnot a field\r\n\r\n",
		"NATS/1.0\r\nkey with spaces: \xff\r\n\r\n",
		"NATS/1.0\r\n\r\n",
	}
	const large, maxPayload = 12, 1 << 20
	for _, retention := range []jetstream.RetentionPolicy{jetstream.LimitsPolicy, jetstream.WorkQueuePolicy} {
		from, to := storing(t), storing(t)
		old, next := jetStreamOf(t, from), jetStreamOf(t, to)
		addStream(t, old, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Retention: retention})
		raw := testkit.Join(t, from.Address(), `"headers":true`)
		for _, header := range headers {
			payload := "MSG s 1 2\r\nPING\r\n" // must not be read as protocol
			raw.Send("HPUB s %d %d\r\n%s%s\r\n", len(header), len(header)+len(payload), header, payload)
		}
		raw.Sync()
		for i := range large {
			if _, err := old.Publish(t.Context(), "s", bytes.Repeat([]byte{byte(i)}, maxPayload)); err != nil {
				t.Fatal(err)
			}
		}
		o := migration(from, to)
		o.Planned = func(streams []*migrate.Stream) bool {
			return streams[0].Mirrors == (retention == jetstream.LimitsPolicy)
		}
		if err := migrate.Run(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		for seq := 1; seq <= len(headers)+large; seq++ {
			if got, want := storedAs(t, next, "S", seq), storedAs(t, old, "S", seq); got != want {
				t.Errorf("%s, message %d:\ngot  %.200s\nwant %.200s", retention, seq, got, want)
			}
		}
	}
}

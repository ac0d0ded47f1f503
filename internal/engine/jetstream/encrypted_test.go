package jetstream_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/vault"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/streamtest"
)

// TestEncryptedStreams encrypts existing streams, and then changes the key. After that, nothing is in plain text.
func TestEncryptedStreams(t *testing.T) {
	const secret = "nobody may read this"
	fs := disk.NewMem()
	for i, keys := range []vault.Keys{{}, {Now: "one"}, {Now: "two", Previous: "one"}, {Now: "two"}} {
		w := streamtest.Start(t, fs, func(o *jetstream.Options) { o.Keys = keys })
		if i == 0 {
			w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
			w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
		}
		for range 300 { // several segments
			if answer := w.Publish("s."+strings.ReplaceAll(secret, " ", "-"), "Name: "+secret, strings.Repeat(secret, 20)); strings.Contains(answer, "error") {
				t.Fatal(answer)
			}
		}
		for seq := 1; seq <= 300*(i+1); seq += 100 {
			if answer := w.Call("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq)); !strings.Contains(answer, "s.nobody-may-read-this") {
				t.Fatalf("start %d, message %d: %s", i, seq, answer)
			}
		}
		w.Stop()
		found := 0
		streamtest.EachFile(t, fs, "js", func(name string, content []byte) {
			if bytes.Contains(content, []byte("nobody")) {
				found++
			}
		})
		if plain := keys.Now == ""; plain != (found > 0) {
			t.Errorf("start %d: %d files with plain text", i, found)
		}
	}
}

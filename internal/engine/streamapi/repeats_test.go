package streamapi

import (
	"strings"
	"testing"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
)

// TestRepeatedCalls: a new leader executes a call only once if it arrives from the client (c) and again from other
// servers (s). It executes all calls of a client that uses the same reply subject for several. A call of the client
// may have waited on this server for the election (w).
func TestRepeatedCalls(t *testing.T) {
	for _, tt := range []struct {
		call        jsapi.Call
		come, makes string
	}{
		{jsapi.StreamPurge, "ccc", "+++"},
		{jsapi.StreamPurge, "css", "+--"},
		{jsapi.StreamPurge, "cscc", "+-++"},
		{jsapi.StreamPurge, "sscc", "+--+"},
		{jsapi.StreamInfoCall, "sscc", "+-++"},
		{jsapi.StreamInfoCall, "swsc", "+--+"},
		{jsapi.StreamNames, "scsc", "++-+"},
	} {
		var arrived arrivedCalls
		elected := time.Now().UnixNano()
		var made strings.Builder
		for _, from := range tt.come {
			m := &local.Msg{Subject: "call", Reply: "reply"}
			if from == 's' {
				m.Header = []byte("NATS/1.0\r\n" + hdrResent + ": 1\r\n\r\n")
			}
			r := &request{to: &jsapi.Address{Call: tt.call}, msg: m}
			if from == 'w' {
				r.deadline = time.Now()
			}
			if arrived.repeats(elected, r) {
				made.WriteByte('-')
			} else {
				made.WriteByte('+')
			}
		}
		if made.String() != tt.makes {
			t.Errorf("%s: of %s the leader makes %s, want %s", tt.call, tt.come, made.String(), tt.makes)
		}
	}
}

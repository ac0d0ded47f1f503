package streamapi

import (
	"strings"
	"testing"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
)

// TestRepeatedCalls: a new leader executes a call only once if it arrives from the client (c) and again from other
// servers (s). It executes all calls of a client that uses the same reply subject for several.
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
			if arrived.repeats(elected, tt.call, m) {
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

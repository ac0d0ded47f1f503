package replication

import (
	"log/slog"
	"strings"
	"testing"
)

// TestOversizedFrameIsReported: only an entry that an earlier version has logged can be that large.
func TestOversizedFrameIsReported(t *testing.T) {
	var logged strings.Builder
	l := &Link{net: &Net{o: Options{Log: slog.New(slog.NewTextHandler(&logged, nil))}}}
	frame := make([]byte, FrameMax+1)
	for range 2 {
		if l.send(1, frame) {
			t.Error("the frame is accepted")
		}
	}
	if n := strings.Count(logged.String(), "Dropping a frame"); n != 1 {
		t.Errorf("it is logged %d times", n)
	}
}

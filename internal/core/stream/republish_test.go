package stream_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"
)

// TestLongSubjectsAreRepublishedInLittleMemory: the subjects of one command add up to 200 MB after both transforms.
func TestLongSubjectsAreRepublishedInLittleMemory(t *testing.T) {
	const published = 10_000
	long := strings.Repeat("s", 10_000)
	m, _ := newMachine(t, jsapi.StreamConfig{
		Name: "S", MaxMsgSize: -1, MaxMsgs: 1,
		SubjectTransform: &jsapi.SubjectTransform{Source: "*", Destination: "$1." + long}, Republish: &jsapi.Republish{Source: ">", Destination: "again.>"},
	})
	command := stream.Begin(nil, stream.KindAppend, 2)
	for i := range published {
		command = stream.AddMessage(command, fmt.Append(nil, i%3), nil, nil)
	}
	out, err := m.Apply(command)
	if err != nil {
		t.Fatal(err)
	}
	var memory runtime.MemStats
	runtime.GC()
	if runtime.ReadMemStats(&memory); memory.HeapAlloc > 40<<20 {
		t.Errorf("%d MiB are in use", memory.HeapAlloc>>20)
	}
	n := 0
	for r := range out.Republished {
		if want := fmt.Sprint(n%3, ".", long); string(r.Message.Subject) != want || string(r.To) != "again."+want {
			t.Fatalf("message %d: from %.20q to %.20q", n, r.Message.Subject, r.To)
		}
		n++
	}
	if n != published {
		t.Errorf("%d of %d messages are republished", n, published)
	}
}

// TestRepublishOutlivesItsSettings: a schedule is due in the command that turns republishing off.
func TestRepublishOutlivesItsSettings(t *testing.T) {
	config := jsapi.StreamConfig{
		Name: "S", Subjects: []string{"*"}, MaxMsgSize: -1, AllowMsgSchedules: true, AllowRollup: true,
		Republish: &jsapi.Republish{Source: "due", Destination: "again.due", HeadersOnly: true},
	}
	m, _ := newMachine(t, config)
	header := "NATS/1.0\r\nNats-Schedule: @every 1s\r\nNats-Schedule-Target: due\r\n\r\n"
	if _, err := m.Apply(stream.AddMessage(stream.Begin(nil, stream.KindAppend, 2), []byte("plan"), []byte(header), nil)); err != nil {
		t.Fatal(err)
	}
	config.Republish = nil
	command, err := stream.Settings(int64(2*time.Second), &config)
	if err != nil {
		t.Fatal(err)
	}
	out, err := m.Apply(command)
	if err != nil {
		t.Fatal(err)
	}
	if got := slices.Collect(out.Republished); len(got) != 1 || string(got[0].To) != "again.due" || !got[0].HeadersOnly {
		t.Errorf("%+v", got)
	}
}

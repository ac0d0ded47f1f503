package stream_test

import (
	"slices"
	"strings"
	"testing"

	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// TestTransformsThatLengthenSubjects: a subject that the store cannot hold costs its message, not the stream. The
// settings are older than the limit on subjects, and must still be accepted.
func TestTransformsThatLengthenSubjects(t *testing.T) {
	many := "x" + strings.Repeat(".$1", subject.LenMax/3+1)
	m, store := newMachine(t, jsapi.StreamConfig{
		Name: "S", Subjects: []string{"*", "a." + strings.Repeat("s", 70_000)}, MaxMsgSize: -1, AllowAtomic: true,
		SubjectTransform: &jsapi.SubjectTransform{Source: "*", Destination: many}, Republish: &jsapi.Republish{Source: ">", Destination: "again.>"},
	})
	long := []byte(strings.Repeat("s", 4000))
	command := stream.AddMessage(stream.Begin(nil, stream.KindAppend, 2), long, nil, nil)
	command = stream.AddTogether(command, stream.AddMessage(stream.AddMessage(nil, []byte("a.b"), nil, nil), long, nil, nil))
	out, err := m.Apply(stream.AddMessage(command, []byte("short"), nil, nil))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range out.Results[:2] {
		if r.Err == nil || !strings.Contains(r.Err.Description, "too long") || r.Full() {
			t.Errorf("a long subject gets %+v", r)
		}
	}
	again := slices.Collect(out.Republished)
	if out.Results[2].Seq != 1 || len(store.Msgs) != 1 || len(again) != 1 || len(again[0].To) != 0 {
		t.Errorf("%+v; %d messages are stored, and %d republished", out.Results[2], len(store.Msgs), len(again))
	}
}

package stream_test

import (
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
	if out.Results[2].Seq != 1 || len(store.Msgs) != 1 || len(out.Republish) != 0 {
		t.Errorf("%+v; %d messages are stored, and %d republished", out.Results[2], len(store.Msgs), len(out.Republish))
	}
}

func TestRepublishedSubjectsAreBounded(t *testing.T) {
	m, store := newMachine(t, jsapi.StreamConfig{Name: "S", MaxMsgSize: -1, Republish: &jsapi.Republish{Source: "a", Destination: strings.Repeat("s", subject.LenMax-1)}})
	const published, fitting = 5000, 64<<20/subject.LenMax + 1
	command := stream.Begin(nil, stream.KindAppend, 2)
	for range published {
		command = stream.AddMessage(command, []byte("a"), nil, nil)
	}
	out, err := m.Apply(command)
	if err != nil {
		t.Fatal(err)
	}
	if len(store.Msgs) != published || len(out.Republish) != fitting {
		t.Errorf("%d messages are stored, and %d republished", len(store.Msgs), len(out.Republish))
	}
}

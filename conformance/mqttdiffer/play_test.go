package mqttdiffer

import (
	"slices"
	"strings"
	"testing"
)

// TestReplayFindsDifferences: a packet that is missing, unexpected or out of order is reported at its step.
func TestReplayFindsDifferences(t *testing.T) {
	t.Parallel()
	binary, err := dunlinBinary()
	if err != nil {
		t.Fatal(err)
	}
	s := &search{t: t}
	p := s.start(single, binary)
	defer s.stop(p)
	moves := plan([]step{
		{verb: connect, client: "A", version: v5, clean: true},
		{verb: subscribe, client: "A", filters: []filter{{text: "r/@/+", qos: 1}}, subID: 7},
		{verb: subscribe, client: "B", filters: []filter{{text: "r/@/+"}}}, // impossible, because B is not connected
		{verb: publish, client: "A", message: &message{topic: "r/@/a", payload: "m", qos: 1}, id: 1, burst: 1},
	}, deviations{}.skips, false)
	transcript, err := p.record(moves, nil)
	want := []string{"A gets PUBACK id=1", "A gets PUBACK id=101",
		`A gets PUBLISH r/@/a "m" qos=1 sub-id=7`, `A gets PUBLISH r/@/a "m.1" qos=1 sub-id=7`}
	if err != nil || len(transcript) != 3 || !slices.Equal(transcript[2], want) {
		t.Fatalf("recorded %q, %v", transcript, err)
	}
	for report, last := range map[string][]string{
		"reference: A gets closed": append(slices.Clone(want), "A gets closed"),
		"dunlin:    " + want[3]:    want[:3],
		"in another order":         {want[0], want[1], want[3], want[2]},
	} {
		d, err := p.replay(moves, [][]string{transcript[0], transcript[1], last}, nil, hurried)
		if err != nil || d == nil || len(d.moves) != 3 || !strings.Contains(d.String(), report) {
			t.Errorf("want a report with %q, got %v, %v", report, d, err)
		}
	}
}

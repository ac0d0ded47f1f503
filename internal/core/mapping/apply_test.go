package mapping

import (
	"strings"
	"testing"

	"dunlin/internal/proto/subject"
)

func TestGrowthIsBounded(t *testing.T) {
	many, long := "x"+strings.Repeat(".$1", 5000), []byte(strings.Repeat("s", subject.LenMax))
	to, err := NewTransform("*", many)
	if err != nil {
		t.Fatal(err)
	}
	if out, _ := to.Apply(nil, long, 0); len(out) <= growthMax || len(out) > 2*growthMax {
		t.Errorf("the result has %d bytes", len(out))
	}
	table, err := Compile([]Rule{{Source: "*", Destinations: []Destination{{Subject: many, Weight: 100}}}})
	if err != nil {
		t.Fatal(err)
	}
	for subj, want := range map[string]int{"ab": 1 + 3*5000, "abc": 0, string(long): 0} {
		if out, mapped := table.Map(nil, []byte(subj), 0, ""); !mapped || len(out) != want {
			t.Errorf("%.10q is mapped to %d bytes, want %d", subj, len(out), want)
		}
	}
}

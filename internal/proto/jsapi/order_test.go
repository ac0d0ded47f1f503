package jsapi

import (
	"math"
	"testing"
)

// The time for a key depends on the subject, not on the position: the last case would never end.
func TestOrderKey(t *testing.T) {
	for token, want := range map[int]string{wholeSubject: "a.b.c", 1: "a", 3: "c", 4: "", math.MaxInt: ""} {
		if got := (OrderBy{token}).Key("a.b.c"); got != want {
			t.Errorf("token %d: got %q, want %q", token, got, want)
		}
	}
}

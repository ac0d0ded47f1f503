package jsapi

import (
	"slices"
	"testing"
)

func TestConfigures(t *testing.T) {
	configuring := []Call{StreamCreate, StreamUpdate, StreamRestore, ConsumerCreate, ConsumerDurableCreate}
	for c := AccountInfo; c < calls; c++ {
		for _, domain := range []string{"", "hub"} {
			subj := Address{Domain: domain, Call: c, Stream: "S"}.String()
			if got := Configures([]byte(subj)); got != slices.Contains(configuring, c) {
				t.Errorf("Configures(%q) is %t", subj, got)
			}
		}
	}
}

func TestDenySurvivesAnyHeader(t *testing.T) {
	for _, header := range []string{"", "x", "NATS/1.0 100\r\n\r\n", "NATS/1.0\r\n\r\n\r\n", "NATS/1.0\r\nA: b", "NATS/1.0\r\n" + HdrDenied + ": other\r\n\r\n"} {
		if !Denied(Deny(Deny([]byte(header), MetaDeadLetter), "another"), MetaDeadLetter) {
			t.Errorf("the header %q hides the field", header)
		}
	}
}

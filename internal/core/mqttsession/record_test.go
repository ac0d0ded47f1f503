package mqttsession

import (
	"encoding/json"
	"os"
	"testing"
)

// TestStoredSession: a session that an earlier version has stored is read, and stored in the same way.
func TestStoredSession(t *testing.T) {
	sample, err := os.ReadFile("testdata/session-1.json")
	if err != nil {
		t.Fatal(err)
	}
	r, err := ParseRecord(sample)
	if err != nil {
		t.Fatal(err)
	}
	if r.Client != "lamp" || r.User != "u" || len(r.Filters) != 2 || r.Filters[0].Text != "home/#" || r.Filters[0].QoS != 2 || r.Floor != 40 || len(r.Flights) != 3 {
		t.Errorf("the session is %+v", r)
	}
	again, err := json.Marshal(r)
	if err != nil || string(again)+"\n" != string(sample) {
		t.Errorf("the session is stored as\n%s, %v; expected\n%s", again, err, sample)
	}
	for _, bad := range []string{"{", `{"format":2}`, `{}`} {
		if r, err := ParseRecord([]byte(bad)); err == nil {
			t.Errorf("%s was read as %+v", bad, r)
		}
	}
	if r, err := ParseRecord(nil); r != nil || err != nil {
		t.Errorf("a session that has ended was read as %+v, %v", r, err)
	}
	if Key("u", "lamp") != "QBC47TNNIR1EP2OLOME6B2IH" {
		t.Errorf("the key is %s: sessions of earlier versions are not found", Key("u", "lamp"))
	}
}

// TestStoredRetained: the same for a session that is being sent retained messages.
func TestStoredRetained(t *testing.T) {
	sample, err := os.ReadFile("testdata/session-1-retained.json")
	if err != nil {
		t.Fatal(err)
	}
	r, err := ParseRecord(sample)
	if err != nil || len(r.Retained) != 1 || r.Retained[0].UpTo != 90 || len(r.Retained[0].Flights) != 2 {
		t.Fatalf("the session is %+v, %v", r, err)
	}
	again, err := json.Marshal(r)
	if err != nil || string(again)+"\n" != string(sample) {
		t.Errorf("the session is stored as\n%s, %v; expected\n%s", again, err, sample)
	}
}

// TestStoredSince: the same for a session whose filters have changed while it was behind.
func TestStoredSince(t *testing.T) {
	sample, err := os.ReadFile("testdata/session-1-since.json")
	if err != nil {
		t.Fatal(err)
	}
	r, err := ParseRecord(sample)
	if err != nil || r.Filters[0].Since != 9 || r.Flights[0].QoS != 2 || len(r.Ended) != 1 || r.Retained[0].Seen != 2 {
		t.Fatalf("the session is %+v, %v", r, err)
	}
	again, err := json.Marshal(r)
	if err != nil || string(again)+"\n" != string(sample) {
		t.Errorf("the session is stored as\n%s, %v; expected\n%s", again, err, sample)
	}
}

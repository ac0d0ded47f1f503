package mqttsession

import (
	"encoding/json"
	"os"
	"reflect"
	"testing"
)

// TestOwnerKeys: users with a name keep the keys of earlier versions, and no name leads to the key of another owner.
func TestOwnerKeys(t *testing.T) {
	if Owner("user:u").Key("lamp") != Key("u", "lamp") || Owner("user:").Key("lamp") != Key("", "lamp") {
		t.Error("the sessions that earlier versions stored for users with a password are not found")
	}
	seen := map[string]Owner{}
	for _, o := range []Owner{"user:", "user:u", "user:user:u", "user:user:", "jwt:u", "user:jwt:u", "token:", "user:token:"} {
		if other, ok := seen[o.Key("lamp")]; ok {
			t.Errorf("%s and %s have the same key", o, other)
		}
		seen[o.Key("lamp")] = o
	}
}

// TestStoredOwner: a session with an owner is read, and stored in the same way.
func TestStoredOwner(t *testing.T) {
	sample, err := os.ReadFile("testdata/session-1-owner.json")
	if err != nil {
		t.Fatal(err)
	}
	r, err := ParseRecord(sample)
	if err != nil || r.Owner != "oidc:https://login.example.com#ann" || r.Owner.Key(r.Client) != Key(r.User, r.Client) {
		t.Fatalf("the session is %+v, %v", r, err)
	}
	again, err := json.Marshal(r)
	if err != nil || string(again)+"\n" != string(sample) {
		t.Errorf("the session is stored as\n%s, %v; expected\n%s", again, err, sample)
	}
}

// TestAbsorb: the later session wins where both have an entry, and only a session with QoS 1 or 2 has a floor.
func TestAbsorb(t *testing.T) {
	a0, a1, a2, b1 := Filter{Text: "a"}, Filter{Text: "a", QoS: 1}, Filter{Text: "a", QoS: 2}, Filter{Text: "b", QoS: 1}
	for name, c := range map[string]struct{ later, earlier, want Record }{
		"both read the log": {
			Record{Filters: []Filter{a2}, Floor: 7, Flights: []Flight{{Seq: 8, State: Received}}},
			Record{Filters: []Filter{a1, b1}, Floor: 3, Flights: []Flight{{Seq: 4}, {Seq: 8}}, Own: []OwnedFlight{{ID: 1, Seq: 2}}},
			Record{Filters: []Filter{a2, b1}, Floor: 3, Flights: []Flight{{Seq: 4}, {Seq: 8, State: Received}}, Own: []OwnedFlight{{ID: 1, Seq: 2}}},
		},
		"only the earlier one": {Record{Filters: []Filter{a0}}, Record{Filters: []Filter{b1}, Floor: 3}, Record{Filters: []Filter{a0, b1}, Floor: 3}},
		"only the later one":   {Record{Filters: []Filter{b1}, Floor: 7}, Record{Filters: []Filter{a0}}, Record{Filters: []Filter{b1, a0}, Floor: 7}},
	} {
		if c.later.Absorb(&c.earlier); !reflect.DeepEqual(c.later, c.want) {
			t.Errorf("%s: got %+v, expected %+v", name, c.later, c.want)
		}
	}
}

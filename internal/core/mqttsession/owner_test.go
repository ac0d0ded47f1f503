package mqttsession

import (
	"encoding/json"
	"os"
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

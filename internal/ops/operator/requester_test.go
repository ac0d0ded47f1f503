package operator_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/nats-io/jwt/v2"

	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
)

// TestServiceLearnsClaims: an import with share tells the service what the requester's JWT says, but never gives it a
// bearer token.
func TestServiceLearnsClaims(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	from, to := op.Account("FROM"), op.Account("TO")
	from.Claims.Exports = jwt.Exports{{Subject: "help", Type: jwt.Service}}
	to.Claims.Imports = jwt.Imports{{Account: from.ID, Subject: "help", Type: jwt.Service, Share: true}}
	s := testkit.StartOperator(t, op, from, to)
	service := testkit.Connect(t, s, from.User("service", nil).Option())
	requests, err := service.SubscribeSync("help")
	if err != nil || service.Flush() != nil {
		t.Fatal("the service cannot subscribe:", err)
	}
	for _, bearer := range []bool{false, true} {
		u := to.User("ann", func(c *jwt.UserClaims) { c.Tags, c.BearerToken = jwt.TagList{"team:red"}, bearer })
		testkit.Publish(t, testkit.Connect(t, s, u.Option()), "help", "")
		m, err := requests.NextMsg(testkit.Patience)
		if err != nil {
			t.Fatal(err)
		}
		var who sysapi.ClientInfo
		if err := json.Unmarshal([]byte(m.Header.Get("Nats-Request-Info")), &who); err != nil {
			t.Fatal(err)
		}
		want := u.JWT
		if bearer {
			want = ""
		}
		if who.JWT != want || who.IssuerKey != to.ID || who.NameTag != "ann" || !slices.Equal(who.Tags, []string{"team:red"}) {
			t.Errorf("bearer %t: the service learns %+v", bearer, who)
		}
	}
}

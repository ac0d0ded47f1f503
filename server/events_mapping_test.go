package server_test

import (
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
)

func TestMappingsLeaveEventsAlone(t *testing.T) {
	t.Parallel()
	s := testkit.StartFromConfig(t, "one", `authorization { users: [{user: a, password: a}] }, mappings { ">": "p.>" }`)
	nc := testkit.ConnectAs(t, s, "a")
	events := testkit.Must[*nats.Subscription](t)(nc.SubscribeSync(">"))
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	if _, err := nats.Connect(s.ClientURL(), nats.UserInfo("a", "wrong")); err == nil {
		t.Fatal("a wrong password is accepted")
	}
	if m := testkit.Must[*nats.Msg](t)(events.NextMsg(testkit.Patience)); m.Subject != "$SYS.ACCOUNT.CLIENT.AUTH.ERR" {
		t.Errorf("the event arrives as %s", m.Subject)
	}
}

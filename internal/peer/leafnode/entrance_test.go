package leafnode_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/proto/routewire"
	"dunlin/internal/testkit"
)

// restrictedHub starts a hub with more settings, whose users are app and edge. The latter has permissions.
func restrictedHub(t *testing.T, permissions, more string) *testkit.Server {
	t.Helper()
	return testkit.StartFromConfig(t, "H", more+fmt.Sprintf(`
		leafnodes { listen: "127.0.0.1:-1" }
		authorization { users: [{user: app, password: app}, {user: edge, password: edge, permissions: {%s}}] }`, permissions))
}

// rawLeaf logs in as the leaf node edge, which ignores its permissions.
func rawLeaf(t testing.TB, hub *testkit.Server) *testkit.Client {
	t.Helper()
	c := testkit.Dial(t, hub.LeafNodeAddr().String())
	c.Send(`CONNECT {"server_id":"N1","name":"raw","user":"edge","pass":"edge","headers":true}` + "\r\n")
	c.Sync()
	return c
}

// subscriber logs in as user, and subscribes to subj.
func subscriber(t *testing.T, s *testkit.Server, user, subj string) *testkit.Client {
	t.Helper()
	c := testkit.JoinAs(t, s, user)
	c.Send("SUB %s 1\r\n", subj)
	c.Sync()
	return c
}

// wantSubjects checks the subjects of the messages that c has received so far.
func wantSubjects(t *testing.T, c *testkit.Client, want ...string) {
	t.Helper()
	var got []string
	for _, line := range c.Sync() {
		if words := strings.Fields(line); len(words) > 1 && strings.HasSuffix(words[0], "MSG") {
			got = append(got, words[1])
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got messages to %q, want %q", got, want)
	}
}

// TestLeafRightsAfterGatewayPrefix: a hub with gateways removes the prefix of a reply, so permissions apply to the rest.
func TestLeafRightsAfterGatewayPrefix(t *testing.T) {
	for _, permissions := range []string{`publish: {deny: "secret.>"}`, `publish: "ok.>"`} {
		hub := restrictedHub(t, permissions, `gateway { name: C, listen: "127.0.0.1:-1" }`)
		app, leaf := subscriber(t, hub, "app", ">"), rawLeaf(t, hub)
		via := routewire.Via(routewire.Hash("C"), routewire.Hash(hub.ID()))
		for _, subj := range []string{via + "secret.a", via + via + "secret.a", via + "$SYS.REQ.USER.INFO", via + "ok.a"} {
			leaf.Send("LMSG %s 0\r\n\r\n", subj)
		}
		leaf.Sync()
		wantSubjects(t, app, "ok.a")
	}
}

func TestLeafRightsAfterMappings(t *testing.T) {
	for _, permissions := range []string{`publish: {deny: "secret.>"}`, `publish: "ok.>"`} {
		hub := restrictedHub(t, permissions, `mappings { ok.hidden: secret.a, ok.old: ok.new }`)
		app, leaf := subscriber(t, hub, "app", ">"), rawLeaf(t, hub)
		leaf.Send("LMSG ok.hidden 0\r\n\r\nLMSG ok.old 0\r\n\r\n")
		leaf.Sync()
		wantSubjects(t, app, "ok.new")
		hub.Log.Wait(t, `"ok.hidden", which becomes "secret.a"`)
	}
}

// TestDenyImportsAfterMappings: deny_imports applies to a subject from the leaf node's own mappings. The hub's
// permissions do not, because they are about the hub's subjects.
func TestDenyImportsAfterMappings(t *testing.T) {
	hub := restrictedHub(t, `subscribe: "down.>"`, "")
	edge := testkit.StartFromConfig(t, "L", fmt.Sprintf(`mappings { down.hidden: secret.a, down.old: local.a }
		leafnodes { remotes: [{url: "nats://edge:edge@%s", deny_imports: ["secret.>"]}] }`, hub.LeafNodeAddr()))
	up, down := testkit.JoinAs(t, hub, "app"), subscriber(t, edge, "", "*.*")
	down.Send("SUB down.> 2\r\n")
	up.Reached(down, "down.ready.now")
	up.Send("PUB down.hidden 0\r\n\r\nPUB down.old 0\r\n\r\n")
	down.Want("MSG local.a 1 0")
}

// TestLeafRightsInDomain: permission for the API of a domain is enough to use it, but does not lift a deny entry.
func TestLeafRightsInDomain(t *testing.T) {
	hub := restrictedHub(t, `publish: {allow: "$JS.hub.API.>", deny: "$JS.API.STREAM.DELETE.>"}`, jetStreamDomain(t, "hub"))
	leaf := rawLeaf(t, hub)
	leaf.Send("LS+ _INBOX.*\r\nLMSG $JS.hub.API.STREAM.DELETE.S _INBOX.delete 0\r\n\r\nLMSG $JS.hub.API.STREAM.INFO.S _INBOX.info 0\r\n\r\n")
	line := leaf.Line()
	for strings.HasPrefix(line, "LS") {
		line = leaf.Line()
	}
	if !strings.HasPrefix(line, "LMSG _INBOX.info ") {
		t.Errorf("got %q, expected only the response to STREAM.INFO", line)
	}
}

// TestLeafDeliveryIntoStream: a stream stores a consumer's message under its second subject, which must be allowed then.
func TestLeafDeliveryIntoStream(t *testing.T) {
	hub := restrictedHub(t, `publish: "ok.>"`, testkit.JetStreamBlock(t))
	js := testkit.Must[nats.JetStreamContext](t)(testkit.Connect(t, hub, nats.UserInfo("app", "app")).JetStream())
	testkit.Must[*nats.StreamInfo](t)(js.AddStream(&nats.StreamConfig{Name: "S", Subjects: []string{"ok.stored", "secret.>"}}))
	app, leaf := subscriber(t, hub, "app", "ok.reader"), rawLeaf(t, hub)
	for _, m := range [][2]string{{"ok.stored", "secret.a"}, {"ok.stored", "ok.a"}, {"ok.reader", "secret.b"}} {
		leaf.Send("LMSG %s $JS.ACK.E.C.1.1.1.1.0@%s 0\r\n\r\n", m[0], m[1])
	}
	leaf.Sync()
	wantSubjects(t, app, "secret.b")
	if ack := testkit.Must[*nats.PubAck](t)(js.Publish("ok.stored", nil)); ack.Sequence != 2 {
		t.Errorf("the stream has stored %d messages of the leaf node, want 1", ack.Sequence-1)
	}
}

// TestLeafDestinations: the hub publishes a trace only where the leaf node may, and keeps its API out of reply subjects.
func TestLeafDestinations(t *testing.T) {
	hub := restrictedHub(t, `publish: "ok.>"`, `gateway { name: C, listen: "127.0.0.1:-1" }`)
	app, leaf := subscriber(t, hub, "app", ">"), rawLeaf(t, hub)
	via := routewire.Via(routewire.Hash("C"), routewire.Hash(hub.ID()))
	for _, prefix := range []string{"", via} {
		leaf.Send("LMSG ok.ask %s$JS.API.STREAM.DELETE.S 0\r\n\r\n", prefix)
	}
	for _, dest := range []string{"secret.trace", "ok.trace"} {
		header := "NATS/1.0\r\nNats-Trace-Dest: " + dest + "\r\n\r\n"
		leaf.Send("HMSG %sok.a %d %[2]d\r\n%s\r\n", via, len(header), header)
	}
	for _, want := range []string{"ok.a", "ok.a", "ok.trace"} {
		line := app.Line()
		for !strings.HasPrefix(strings.TrimPrefix(line, "H"), "MSG ") {
			line = app.Line()
		}
		if got := strings.Fields(line)[1]; got != want {
			t.Fatalf("got a message to %s, want %s", got, want)
		}
	}
}

// TestLeafCannotDivertMessages: a way back for a reply takes no messages from other subscribers.
func TestLeafCannotDivertMessages(t *testing.T) {
	hub := restrictedHub(t, "", "")
	app, leaf := subscriber(t, hub, "app", "orders"), rawLeaf(t, hub)
	via := routewire.Via("abcdef", "ghijkl")
	for _, reply := range []string{"orders", ">", "inbox"} {
		leaf.Send("LMSG ask %s 0\r\n\r\n", via+reply)
	}
	leaf.Sync()
	app.Send("PUB orders 0\r\n\r\nPUB inbox 0\r\n\r\n")
	wantSubjects(t, app, "orders")
	wantSubjects(t, leaf, via+"inbox")
}

// TestLeafInvalidInterest: the hub ignores it without an error, after which nats-server would disconnect.
func TestLeafInvalidInterest(t *testing.T) {
	hub := restrictedHub(t, "", "")
	leaf := rawLeaf(t, hub)
	leaf.Send("LS+ a..b\r\nLS+ %s\r\nLS+ ok\r\n", strings.Repeat("x", 20<<10))
	if got := leaf.Sync(); len(got) > 0 {
		t.Errorf("the leaf node got %.80q", got)
	}
	hub.Log.Wait(t, "Ignoring subscriptions")
	app := testkit.JoinAs(t, hub, "app")
	app.Send("PUB ok 0\r\n\r\n")
	leaf.Want("LMSG ok 0")
}

// TestLeafUnfitMessage: a message whose subject would break a protocol line is dropped, and the connection stays.
func TestLeafUnfitMessage(t *testing.T) {
	hub := restrictedHub(t, "", "")
	app, leaf := subscriber(t, hub, "app", ">"), rawLeaf(t, hub)
	leaf.Send("LMSG %s 0\r\n\r\nLMSG a\rb 0\r\n\r\nLMSG ok 0\r\n\r\n", strings.Repeat("x", 40<<10))
	leaf.Sync()
	wantSubjects(t, app, "ok")
	hub.Log.Wait(t, "Dropped an incoming message")
}

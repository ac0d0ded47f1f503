package leafnode

import (
	"strings"
	"testing"

	"dunlin/internal/core/perm"
	"dunlin/internal/proto/wire"
)

const way6 = "_GR_.abcdef.ghijkl."

func mustFilter(t *testing.T, s perm.Subjects) *filter {
	t.Helper()
	f, err := newFilter(anyDomain, &s)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// TestFilterLooksInsideSubjects: no prefix hides a subject from a deny list or an allow list.
func TestFilterLooksInsideSubjects(t *testing.T) {
	for name, f := range map[string]*filter{
		"deny":  mustFilter(t, perm.Subjects{Deny: []string{"no.>"}}),
		"allow": mustFilter(t, perm.Subjects{Allow: []string{"ok.>", "$MQTT.>"}}),
	} {
		for _, prefix := range []string{"", way6, way6 + way6, "$GR.abcd.", "$MQTT.msgs.", "$MQTT.rmsgs.", "$MQTT.reply.s.1.data.", way6 + "$MQTT.msgs."} {
			if !f.allows([]byte(prefix+"ok.a"), nil) || f.allows([]byte(prefix+"no.a"), nil) {
				t.Errorf("%s list: wrong result with the prefix %q", name, prefix)
			}
		}
	}
}

func TestFilterAndDomains(t *testing.T) {
	f := mustFilter(t, perm.Subjects{Allow: []string{"$JS.hub.API.>", "$JS.ACK.>"}, Deny: []string{"$JS.API.STREAM.DELETE.>", "$KV.secret.>"}})
	for subj, want := range map[string]bool{
		"$JS.hub.API.STREAM.INFO.S": true, "$JS.hub.API.$KV.open.k": true, "$JS.ACK.API.STREAM.DELETE.1": true,
		"$JS.hub.API.STREAM.DELETE.S": false, "$JS.hub.API.$KV.secret.k": false, "$JS.other.API.INFO": false, "$JS.API.INFO": false,
	} {
		if got := f.allows([]byte(subj), nil); got != want {
			t.Errorf("%s: allowed %t, want %t", subj, got, want)
		}
	}
	from := []byte("$JS.hub.API.STREAM.INFO.S")
	if !f.allowsMapped(from, []byte("$JS.API.STREAM.INFO.S")) || f.allowsMapped(from, []byte("$JS.API.STREAM.PURGE.S")) {
		t.Error("only the mapping that removes the domain needs no permission of its own")
	}
	if n := testing.AllocsPerRun(10, func() { _ = f.allows(from, nil) && f.allowsMapped(from, from) && isStorage(from) }); n > 0 {
		t.Errorf("a check allocates %v times", n)
	}
}

// TestFilterScreens covers the subjects in reply subjects and headers.
func TestFilterScreens(t *testing.T) {
	f := mustFilter(t, perm.Subjects{Deny: []string{"no.>", "$KV.b.no"}})
	const ack = "$JS.ACK.S.C.1.1.1.1.0@"
	for _, c := range []struct{ subject, reply, field, want string }{
		{"$KV.b.ok", ack + "$KV.b.ok", "", "passes"},
		{"$KV.b.ok", ack + "$KV.b.no", "", "dropped"},
		{"$JS.hub.API.$KV.b.ok", way6 + ack + "$KV.b.no", "", "dropped"},
		{"$JS.S.source", ack + "no.a", "", "passes"},
		{"$MQTT.msgs.ok", ack + "$MQTT.msgs.no.a", "", "dropped"},
		{"$MQTT.pull.s.1.c", ack + "$MQTT.msgs.ok", "", "passes"},
		{"$MQTT.pull.s.1.c", ack + "$MQTT.msgs.no.a", "", "dropped"},
		{"$MQTT.sub.ok", "", "", "passes"},
		{"$MQTT.sub.no.a", "", "", "dropped"},
		{"$MQTT.sub.no.a", ack + "$MQTT.msgs.ok", "", "dropped"},
		{"$MQTT.qos2.in.key.1", "", "Nmqtt-Subject: ok", "passes"},
		{"$MQTT.qos2.in.key.1", "", "Nmqtt-Subject: no.a", "dropped"},
		{"$MQTT.to.s.1", "", "Nats-Subject: $MQTT.rmsgs.ok", "passes"},
		{"$MQTT.to.s.1", "", "Nats-Subject: $MQTT.rmsgs.no.a", "blank"},
	} {
		var m wire.Msg
		m.Compose(nil, []byte(c.subject), []byte(c.reply), []byte("NATS/1.0\r\nNats-Sequence: 7\r\n"+c.field+"\r\n\r\n"), []byte("payload"))
		got := "changed"
		switch out := f.screen(&m); {
		case out == nil:
			got = "dropped"
		case out == &m:
			got = "passes"
		case len(out.Body) == out.Header && strings.Contains(string(out.Body), "Nats-Sequence: 7") && !strings.Contains(string(out.Body), "no.a"):
			got = "blank"
		}
		if got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

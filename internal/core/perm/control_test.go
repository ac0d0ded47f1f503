package perm_test

import (
	"testing"

	"dunlin/internal/core/perm"
)

func TestIsControl(t *testing.T) {
	for subj, want := range map[string]bool{
		"$JS.API.INFO": true, "$JS.hub.API.STREAM.DELETE.X": true, "$JS.API.$KV.b.k": true, "$JS.ACK.S.c.1.1.1.1.0": true, "$JS.FC.S.c.x": true,
		"$SYS.REQ.SERVER.PING": true, "$MQTT.API.SESSIONS": true, "_GR_.abcdef.abcdef.$JS.API.INFO": true, "$GR.abcd.x": true, "$NRG.AE.x": true,

		"": false, "$JS.": false, "$JS.API": false, "orders.API.new": false, "_INBOX.x": false, "_R_.x": false, "$JS.S.x": false, "$JSC.R.x": false,
		"$JS.EVENT.ADVISORY.API": false, "$SYS.ACCOUNT.A.CONNECT": false, "$KV.b.k": false, "$JS.hub.API.$KV.b.k": false, "$MQTT.sub.t": false,
	} {
		if got := perm.IsControl([]byte(subj)); got != want {
			t.Errorf("IsControl(%q) is %t", subj, got)
		}
	}
}

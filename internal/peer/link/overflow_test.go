package link

import "testing"

// TestAcksOfGroupsAreKept: a full queue drops the acknowledgements of other consumers, whose clients expect repetitions.
func TestAcksOfGroupsAreKept(t *testing.T) {
	for subj, want := range map[string]bool{
		"$JS.ACK.$MQTT_msgs.share_G.1.2.3.4.0":             true,
		"$JS.ACK.hub.ACCOUNT.$MQTT_msgs.share_G.1.2.3.4.0": true,
		"$JS.ACK.ORDERS.worker.1.2.3.4.0":                  false,
	} {
		if got := isForSessions([]byte(subj)); got != want {
			t.Errorf("%s is kept: %v", subj, got)
		}
	}
}

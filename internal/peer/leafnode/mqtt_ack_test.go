package leafnode

import "testing"

func TestMQTTAcksStayOnTheirSide(t *testing.T) {
	for subj, want := range map[string]bool{
		"$JS.ACK.$MQTT_msgs.c.1.2.3.4.5":            true,
		"$JS.ACK.$MQTT_msgs.>":                      true,
		"$JS.ACK._.HASH1234.$MQTT_msgs.c.1.2.3.4.5": true,
		"$JS.ACK.hub.HASH1234.$MQTT_msgs.>":         true,
		"$JS.ACK.ORDERS.c.1.2.3.4.5":                false,
		"$JS.ACK._.HASH1234.ORDERS.>":               false,
	} {
		if isMQTTState([]byte(subj)) != want {
			t.Errorf("%s stays: %v, want %v", subj, !want, want)
		}
	}
}

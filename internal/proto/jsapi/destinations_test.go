package jsapi

import (
	"slices"
	"testing"
)

func TestConfigures(t *testing.T) {
	configuring := []Call{StreamCreate, StreamUpdate, StreamRestore, StreamSnapshot, ConsumerCreate, ConsumerDurableCreate}
	for c := AccountInfo; c < calls; c++ {
		for _, domain := range []string{"", "hub", "ACK"} {
			subj := Address{Domain: domain, Call: c, Stream: "S"}.String()
			if got := Configures([]byte(subj)); got != slices.Contains(configuring, c) {
				t.Errorf("Configures(%q) is %t", subj, got)
			}
		}
	}
}

func TestIsReserved(t *testing.T) {
	for subj, want := range map[string]bool{
		"$JS.API.STREAM.DELETE.S": true, "$JS.hub.API.INFO": true, "$JS.ACK.S.c": true, "$JS.FC.x": true, "$JS.EVENT.x": true, "$JS.SNAPSHOT.x": true,
		"$SYS.x": true, "$MQTT.msgs.a": true, "$NRG.x": true, "_R_.x": true, "_GR_.a.b.c": true, "$GR.x": true,
		"$JS.hub.API.$KV.b.k": false, "$JS.M.x": false, "$JS.hub.APIS": false, "$SYSTEM.x": false, "$KV.b.k": false, "_INBOX.x": false, "*.>": false, "": false,
	} {
		if IsReserved(subj) != want {
			t.Errorf("IsReserved(%q) is %t", subj, !want)
		}
	}
}

func TestTransformPattern(t *testing.T) {
	for destination, want := range map[string]string{
		"out.>": "out.>", "a.$1.b": "a.*.b", "$KV.b.$+2": "$KV.b.*", "{{wildcard(1)}}.x": "*.x", "a.{{partition(3,1)}}.>": "a.*.>",
		"a.{{Split(1,-)}}.b": "a.>", "{{sliceFromLeft(1,2)}}.b": ">", "": "",
	} {
		if got := transformPattern(destination); got != want {
			t.Errorf("%q becomes %q, want %q", destination, got, want)
		}
	}
}

func TestReservedAPIPrefixes(t *testing.T) {
	for prefix, want := range map[string]bool{
		"$JS.API": false, "$JS.hub.API": false, "other.API": false, "$JS.other": false,
		"$JS.API.CONSUMER.CREATE.S.c": true, "$JS.hub.API.STREAM": true, "$JS.ACK.S": true, "$SYS.REQ": true, "_GR_.a.b.$JS.API": true,
	} {
		c := StreamConfig{Mirror: &StreamSource{Name: "O", External: &ExternalStream{APIPrefix: prefix}}}
		if got := c.Destinations(Prefix("")); len(got) != 1 || got[0].Reserved != want {
			t.Errorf("a mirror with the prefix %q has the destinations %+v", prefix, got)
		}
	}
}

func TestOnlyTheStreamsOfMQTTUseItsSubjects(t *testing.T) {
	for name, want := range map[string]int{"$MQTT_msgs": 0, "S": 1} {
		c := StreamConfig{Name: name, Republish: &Republish{Destination: "$MQTT.sub.>"}}
		if got := c.Destinations(Prefix("")); len(got) != want || want > 0 && !got[0].Reserved {
			t.Errorf("%s has the destinations %+v", name, got)
		}
	}
}

// TestImplicitRepublish: behind a transform, ">" stands for the stored subjects, also for the user's permissions.
func TestImplicitRepublish(t *testing.T) {
	config := func(subjects ...string) *StreamConfig {
		return &StreamConfig{
			Name: "S", Subjects: subjects, SubjectTransform: &SubjectTransform{Source: "a.>", Destination: "c.>"}, Republish: &Republish{Destination: ">"},
		}
	}
	scope := &StreamScope{Others: streamMap{}, Transform: func(string, string) error { return nil }}
	c := config("a.>")
	if got := c.Destinations(Prefix("")); len(got) != 1 || got[0].Subject != "c.>" {
		t.Errorf("the destinations are %+v", got)
	}
	if err := CheckStreamAlone(c, scope); err != nil || *c.Republish != (Republish{Source: "c.>", Destination: "c.>"}) {
		t.Errorf("the stream republishes %+v: %v", c.Republish, err)
	}
	if CheckStreamAlone(config("a.>", "b"), scope) == nil {
		t.Error("b would be republished to itself")
	}
}

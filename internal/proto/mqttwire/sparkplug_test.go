package mqttwire

import (
	"cmp"
	"testing"
)

func TestSparkplugKindOf(t *testing.T) {
	for topic, want := range map[string]SparkplugKind{
		"spBv1.0/g/NBIRTH/n": Birth, "spBv1.0/g/DBIRTH/n/d": Birth, "spBv1.0/g/NDEATH/n": Death, "spBv1.0/g/DDEATH/n/d": Death,
		"$sparkplug/certificates/spBv1.0/g/NBIRTH/n": Certificate, "$sparkplug/certificates/spBv1.0/g/NDEATH/n": NotSparkplug,
		"spBv1.0/g/NDATA/n": NotSparkplug, "spBv1.0/g/NBIRTH": NotSparkplug, "spBv1.0/g/DBIRTH/n/d/x": NotSparkplug,
		"spBv1/0/g/NBIRTH/n": NotSparkplug,
	} {
		subj, _ := AppendSubject(nil, []byte(topic))
		if got := SparkplugKindOf(subj); got != want {
			t.Errorf("%s has the kind %d, expected %d", topic, got, want)
		}
	}
}

func TestWithTimestamp(t *testing.T) {
	const metric, now = "\x12\x02\x08\x01", "\x08\xac\x02" // the metric contains what looks like a timestamp
	for payload, want := range map[string]string{
		"": now, metric: metric + now, "\x08\x01" + metric: now + metric, metric + "\x08\x01\x18\x05": metric + now + "\x18\x05",
		"\x15abcd\x19abcdefgh": "\x15abcd\x19abcdefgh" + now,
		"\x08":                 "", "\x15ab": "", "\x12\x05a": "", "\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01": "", "\x0b": "", "\x00\x00": "", // invalid
	} {
		if got := WithTimestamp([]byte(payload), 300); string(got) != cmp.Or(want, payload) {
			t.Errorf("%q becomes %q", payload, got)
		}
	}
}

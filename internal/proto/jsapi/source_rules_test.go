package jsapi

import (
	"encoding/json"
	"testing"
	"time"
)

// TestCycles updates the last stream, while others may copy from it. Unless stated otherwise, nats-server 2.15.2 gives
// the same results.
func TestCycles(t *testing.T) {
	const a, b, c = `{"name":"A","subjects":["a.*"]}`, `{"name":"B","subjects":["b.*"],"sources":[{"name":"A","filter_subject":"a.x"}]}`, `{"name":"C","subjects":["c.*"],"sources":[{"name":"B"}]}`
	for _, test := range []struct {
		others []string
		config string
		cycle  bool
	}{
		{[]string{b}, `{"name":"A","subjects":["a.*"],"sources":[{"name":"B","filter_subject":"b.x"}]}`, false},
		{[]string{b}, `{"name":"A","subjects":["a.*"],"sources":[{"name":"B","filter_subject":"a.y"}]}`, false},
		{[]string{b, c}, `{"name":"A","subjects":["a.*"],"sources":[{"name":"C","filter_subject":"b.x"}]}`, false},
		{[]string{a, b}, `{"name":"C","subjects":["c.*"],"sources":[{"name":"A"},{"name":"B"}]}`, false},
		{[]string{b}, `{"name":"A","subjects":["a.*"],"sources":[{"name":"B","subject_transforms":[{"src":"b.*","dest":""}]}]}`, false},
		{[]string{`{"name":"B","sources":[{"name":"A"}]}`}, `{"name":"A","subjects":["a.*"],"sources":[{"name":"B","filter_subject":"a.x"}]}`, true},
		{[]string{`{"name":"B","mirror":{"name":"A","filter_subject":"a.x"}}`}, `{"name":"A","subjects":["a.*"],"sources":[{"name":"B","filter_subject":"a.y"}]}`, true},
		{nil, `{"name":"A","subjects":["a.*"],"sources":[{"name":"A","filter_subject":"a.x"}]}`, true},
		{nil, `{"name":"A","subjects":["a.*"],"sources":[{"name":"A","external":{"api":"hub.API","deliver":"d"}}]}`, false},
		// nats-server accepts these. In the last two, it copies a.x in an endless cycle.
		{nil, `{"name":"A","subjects":["a.*"],"sources":[{"name":"A","external":{"api":"","deliver":"d"}}]}`, true},
		{[]string{b}, `{"name":"A","subjects":["a.*"],"sources":[{"name":"B"}]}`, true},
		{[]string{b, c}, `{"name":"A","subjects":["a.*"],"sources":[{"name":"C","filter_subject":"a.*"}]}`, true},
	} {
		there := map[string]*StreamConfig{}
		for _, text := range append(test.others, test.config) {
			var config StreamConfig
			if err := json.Unmarshal([]byte(text), &config); err != nil {
				t.Fatal(err)
			}
			there[config.Name] = &config
		}
		var config StreamConfig
		_ = json.Unmarshal([]byte(test.config), &config)
		if err := streamCycle(&config, &StreamScope{Others: streamMap(there)}); err != nil != test.cycle {
			t.Errorf("%s beside %v: %v", test.config, test.others, err)
		}
	}
}

// TestSameMoment: writing a start time in another time zone is not a change.
func TestSameMoment(t *testing.T) {
	moment := func(text string) *time.Time {
		at, err := time.Parse(time.RFC3339, text)
		if err != nil {
			t.Fatal(err)
		}
		return &at
	}
	old := moment("2026-01-01T00:00:00Z")
	for text, same := range map[string]bool{"2026-01-01T01:00:00+01:00": true, "2026-01-01T00:00:00+00:00": true, "2026-01-01T00:00:00+01:00": false} {
		mirror := func(at *time.Time) *StreamConfig {
			return &StreamConfig{Name: "S", Mirror: &StreamSource{Name: "O", OptStartTime: at}}
		}
		if err := streamChange(mirror(moment(text)), mirror(old)); err == nil != same {
			t.Errorf("a mirror from %s: %v", text, err)
		}
		consumer := func(at *time.Time) *ConsumerConfig {
			return &ConsumerConfig{DeliverPolicy: DeliverByStartTime, OptStartTime: at}
		}
		if what := consumerChange(consumer(moment(text)), consumer(old)); what == "" != same {
			t.Errorf("a consumer from %s: %s", text, what)
		}
	}
	if streamChange(&StreamConfig{Mirror: &StreamSource{Name: "O", OptStartTime: old}}, &StreamConfig{Mirror: &StreamSource{Name: "O"}}) == nil {
		t.Error("a mirror has another start than before")
	}
}

// TestMirrorWithEmptyTransforms: a client may repeat "subject_transforms": [] in an update, although the stored
// configuration has no such list.
func TestMirrorWithEmptyTransforms(t *testing.T) {
	stored := &StreamSource{Name: "O"}
	if !sameMirror(&StreamSource{Name: "O", SubjectTransforms: []SubjectTransform{}}, stored) {
		t.Error("an empty list counts as a change")
	}
	if sameMirror(&StreamSource{Name: "O", SubjectTransforms: make([]SubjectTransform, 1)}, stored) {
		t.Error("a new transform does not count as a change")
	}
}

// TestSourceStoredTwice: a stream that already has two spellings of one source can still be updated and restored.
func TestSourceStoredTwice(t *testing.T) {
	twice := func() *StreamConfig {
		return &StreamConfig{Name: "S", Sources: []*StreamSource{{Name: "O"}, {Name: "O", FilterSubject: ">"}}}
	}
	for name, c := range map[string]struct {
		scope StreamScope
		want  *Error
	}{
		"new":      {StreamScope{}, ErrSourceDuplicateDetected},
		"existing": {StreamScope{Others: streamMap{"S": twice()}}, nil},
		"restored": {StreamScope{Restoring: true}, nil},
	} {
		if err := streamSources(twice(), &c.scope); err != c.want {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

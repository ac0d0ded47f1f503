package jsapi

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dunlin/internal/proto/subject"
)

// account is a small server that only implements the rules.
type account struct {
	streams   map[string]*StreamConfig
	consumers map[string]map[string]*ConsumerConfig
}

func values[V any](m map[string]V) iter.Seq[V] {
	return func(yield func(V) bool) {
		for _, k := range slices.Sorted(maps.Keys(m)) {
			if !yield(m[k]) {
				return
			}
		}
	}
}

// streamMap implements AccountStreams.
type streamMap map[string]*StreamConfig

func (m streamMap) Named(name string) *StreamConfig {
	for _, c := range m {
		if c.Name == name {
			return c
		}
	}
	return nil
}

func (m streamMap) Overlapping(subjects []string) (list []*StreamConfig) {
	for _, c := range m {
		for _, own := range c.Subjects {
			if slices.ContainsFunc(subjects, func(s string) bool { return subject.Overlap(own, s) }) {
				list = append(list, c)
			}
		}
	}
	return list
}

func (m streamMap) Count(replicas int) (n int) {
	for _, c := range m {
		if replicas == 0 || max(1, c.Replicas) == replicas {
			n++
		}
	}
	return n
}

// transforms replaces core/mapping, which is in a higher layer. It returns the results of a real server for these
// destinations.
func transforms(_, destination string) error {
	const prefix = "invalid mapping destination: "
	known := map[string]string{
		"m.{{wildcard(2)}}":    prefix + "wildcard index out of range in {{wildcard(2)}}: [2]",
		"q":                    "invalid subject",
		"a":                    "invalid subject",
		"q.*":                  "invalid subject",
		"q..x":                 prefix + "invalid transform",
		"q.{{nope(1)}}":        prefix + "unknown function in {{nope(1)}}",
		"q.{{partition(x,1)}}": prefix + "function argument is invalid or in the wrong format in {{partition(x,1)}}",
		"q.{{split(1)}}":       prefix + "not enough arguments passed to the function in {{split(1)}}",
		"q.{{wildcard(1)}}.>":  "invalid subject",
	}
	if text := known[destination]; text != "" {
		return errors.New(text)
	}
	return nil
}

func (a *account) stream(call Call, address *Address, body []byte) (any, *Error) {
	if call == StreamDelete {
		delete(a.streams, address.Stream)
		return nil, nil
	}
	var r StreamConfigRequest
	if err := Decode(body, &r, true); err != nil {
		return nil, err
	}
	if r.Name != address.Stream {
		return nil, ErrStreamMismatch
	}
	scope := &StreamScope{Pedantic: r.Pedantic, Others: streamMap(a.streams), Transform: func(s, d string) error {
		if s != ">" && (d == "q" || d == "a") {
			return nil
		}
		return transforms(s, d)
	}}
	old := a.streams[r.Name]
	var err *Error
	switch {
	case call == StreamUpdate:
		err = CheckStreamUpdate(&r.StreamConfig, old, scope)
	default:
		err = CheckStream(&r.StreamConfig, scope)
		if err == nil && old != nil && !SameStream(&r.StreamConfig, old) {
			err = ErrStreamNameExist
		}
	}
	if err != nil {
		return nil, err
	}
	a.streams[r.Name] = &r.StreamConfig
	return &r.StreamConfig, nil
}

func (a *account) consumer(call Call, address *Address, body []byte) (any, *Error) {
	there := a.consumers[address.Stream]
	if there == nil {
		there = map[string]*ConsumerConfig{}
		a.consumers[address.Stream] = there
	}
	if call == ConsumerDelete {
		delete(there, address.Consumer)
		return nil, nil
	}
	var r CreateConsumerRequest
	if err := Decode(body, &r, true); err != nil {
		return nil, err
	}
	if err := NameConsumer(address, &r); err != nil {
		return nil, err
	}
	scope := &ConsumerScope{Pedantic: r.Pedantic, Stream: a.streams[address.Stream], Others: values(there)}
	old := there[r.Config.Name]
	var err *Error
	switch {
	case old == nil && r.Action == UpdateOnly:
		err = ErrConsumerDoesNotExist
	case old == nil:
		err = CheckConsumer(&r.Config, scope)
	case r.Action == CreateOnly:
		err = CheckConsumerAgain(&r.Config, old, scope)
	default:
		err = CheckConsumerUpdate(&r.Config, old, scope)
	}
	if err != nil {
		return nil, err
	}
	there[r.Config.Name] = &r.Config
	return &r.Config, nil
}

func defaultsOf(t *testing.T, call Call) map[string]any {
	text := `{"deliver_policy":"all","ack_policy":"explicit","ack_wait":30000000000,"max_deliver":-1,"replay_policy":"instant",
		"max_waiting":512,"max_ack_pending":1000,"inactive_threshold":5000000000,"num_replicas":0}`
	if call == StreamCreate || call == StreamUpdate {
		text = `{"retention":"limits","max_consumers":-1,"max_msgs":-1,"max_bytes":-1,"max_age":0,"max_msgs_per_subject":-1,"max_msg_size":-1,
			"discard":"old","storage":"file","num_replicas":1,"duplicate_window":120000000000,"compression":"none","allow_direct":false,
			"mirror_direct":false,"sealed":false,"deny_delete":false,"deny_purge":false,"allow_rollup_hdrs":false,"consumer_limits":{},"allow_msg_ttl":false}`
	}
	return object(t, []byte(text))
}

func object(t *testing.T, text []byte) (v map[string]any) {
	t.Helper()
	if err := json.Unmarshal(text, &v); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return v
}

// recorded parses a recorded response: an error after "!", or the differences from the request and the defaults.
func recorded(t *testing.T, call Call, body, answer string) (config map[string]any, errText string) {
	if text, isError := strings.CutPrefix(answer, "!"); isError {
		return nil, text
	}
	config = defaultsOf(t, call)
	request := object(t, []byte(body))
	if call != StreamCreate && call != StreamUpdate {
		request, _ = request["config"].(map[string]any)
	}
	maps.Copy(config, request)
	maps.Copy(config, object(t, []byte(answer)))
	delete(config, "pedantic")
	maps.DeleteFunc(config, func(_ string, v any) bool { return v == nil })
	return config, ""
}

// TestRecordedRules repeats a conversation with nats-server 2.15.2 about the rules for configurations. Each line
// consists of a call with its body, and the response after "=>".
func TestRecordedRules(t *testing.T) {
	a := &account{map[string]*StreamConfig{}, map[string]map[string]*ConsumerConfig{}}
	for _, name := range []string{"streams", "consumers"} {
		file, err := os.Open("testdata/rules/" + name + ".txt")
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		clear(a.streams)
		lines := bufio.NewScanner(file)
		for n := 1; lines.Scan(); n++ {
			t.Run(fmt.Sprintf("%s:%d", name, n), func(t *testing.T) { a.repeat(t, lines.Text()) })
		}
	}
}

// onPurpose contains the responses that differ from the recording, with reasons.
var onPurpose = map[string]string{
	`"storage":"MEMORY"`:   "capitals are understood everywhere, not only in some fields",
	`"compression":"S2"`:   "the same",
	`"priority_timeout":-`: "a value that is ignored needs no API level",
	`"sample_freq":"-5"`:   "the recorded text ends in <nil>",
	`CONSUMER.CREATE.W.b {"stream_name":"W","config":{"ack_policy":"explicit","name":"b"}} => {}`: "an update would give two consumers the same messages",
	`"name":"act"},"action":"create"} => !10148`:                                                  "what is there is what was asked for",
}

func (a *account) repeat(t *testing.T, line string) {
	verb, rest, _ := strings.Cut(line, " ")
	body, answer, _ := strings.Cut(rest, " => ")
	for part := range onPurpose {
		if strings.Contains(line, part) {
			return
		}
	}
	address, ok := ParseAddress("$JS.API." + verb)
	if !ok {
		t.Fatalf("%s is not a call", verb)
	}
	handle := a.consumer
	if strings.HasPrefix(verb, "STREAM.") {
		handle = a.stream
	}
	got, gotErr := handle(address.Call, &address, []byte(body))
	if body == "" {
		return
	}
	want, wantErr := recorded(t, address.Call, body, answer)
	switch {
	case gotErr != nil:
		if text := fmt.Sprintf("%d %s", gotErr.ErrCode, gotErr.Description); text != wantErr {
			t.Errorf("%s\ngot  %s\nwant %s", line, text, answer)
		}
	case wantErr != "":
		t.Errorf("%s\nis accepted", line)
	default:
		text, err := json.Marshal(got)
		if err != nil {
			t.Fatal(err)
		}
		config := object(t, text)
		if m := config["metadata"].(map[string]any); m[MetaRequiredLevel] == "0" {
			delete(m, MetaRequiredLevel)
			if len(m) == 0 {
				delete(config, "metadata")
			}
		}
		for _, k := range slices.Sorted(maps.Keys(config)) {
			if !reflect.DeepEqual(config[k], want[k]) {
				t.Errorf("%s\n%s is %v, want %v", line, k, config[k], want[k])
			}
			delete(want, k)
		}
		if len(want) > 0 {
			t.Errorf("%s\nmissing %v", line, want)
		}
	}
}

// TestAccountLimits contains the responses of nats-server 2.15.2 for an account with limits.
func TestAccountLimits(t *testing.T) {
	limits := &AccountLimits{MaxMemory: 1048576, MaxStorage: 2097152, MaxStreams: 2, MemoryMaxStreamBytes: 524288, StorageMaxStreamBytes: 1048576, MaxBytesRequired: true}
	there := map[string]*StreamConfig{}
	for _, c := range []struct {
		name  string
		bytes int64
		want  *Error
	}{
		{"X", 0, ErrStreamMaxBytesRequired}, {"X", 1000000, ErrStreamMaxStreamBytesExceeded}, {"X", 1000, nil}, {"Y", 1000, nil},
		{"X", 1000, nil}, {"Z", 1000, ErrMaximumStreamsLimit}, {"Z", 0, ErrMaximumStreamsLimit},
	} {
		s := &StreamConfig{Name: c.name, MaxBytes: c.bytes, Storage: MemoryStorage}
		if err := CheckStream(s, &StreamScope{Limits: limits, Others: streamMap(there)}); err != c.want {
			t.Errorf("%s with %d bytes: %v, want %v", c.name, c.bytes, err, c.want)
		} else if err == nil {
			there[c.name] = s
		}
	}
	stream := &StreamConfig{Name: "X", Replicas: 3}
	few := &ConsumerScope{Stream: stream, Clustered: true, ConsumersMax: 2, ConsumersUsual: 1, AckPendingMax: 10}
	consumers := map[string]*ConsumerConfig{}
	few.Others = values(consumers)
	for name, want := range map[string]*Error{"a": nil, "b": nil} {
		c := &ConsumerConfig{Name: name, AckPolicy: AckExplicit}
		if err := CheckConsumer(c, few); err != want || c.MaxAckPending != 10 || c.Replicas != 0 {
			t.Errorf("%s: %v, %+v", name, err, c)
		}
		consumers[name] = c
	}
	if err := CheckConsumer(&ConsumerConfig{Name: "c"}, few); err != ErrMaximumConsumersLimit {
		t.Errorf("the third consumer: %v", err)
	}
	mirror := &ConsumerConfig{Name: "mirror", Sourcing: true}
	if err := CheckConsumer(mirror, few); err != ErrMaximumConsumersLimit {
		t.Errorf("the consumer of a mirror, beyond the account's limit: %v", err)
	}
	stream.MaxConsumers, few.ConsumersMax = 2, 0
	if err := CheckConsumer(mirror, few); err != nil {
		t.Errorf("the consumer of a mirror, beyond the stream's limit: %v", err)
	}
	consumers["b"] = mirror
	if err := CheckConsumer(&ConsumerConfig{Name: "c"}, few); err != nil {
		t.Errorf("the second consumer, beside that of a mirror: %v", err)
	}
	if err := CheckConsumer(&ConsumerConfig{Name: "a", MaxAckPending: 100, AckPolicy: AckExplicit}, few); !errors.Is(err, ErrConsumerMaxPendingAckExcess) {
		t.Errorf("too many unacknowledged: %v", err)
	}
}

func TestLongTexts(t *testing.T) {
	long := strings.Repeat("x", 4097)
	for want, c := range map[string]*StreamConfig{
		"stream description is too long, maximum allowed is 4096": {Name: "S", Description: long},
		"stream metadata exceeds maximum size of 131072 bytes":    {Name: "S", Metadata: map[string]string{"k": strings.Repeat("x", 131072)}},
		"stream name is too long, maximum allowed is 255":         {Name: long},
	} {
		if err := CheckStream(c, &StreamScope{}); err == nil || err.Description != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
	for want, c := range map[string]*ConsumerConfig{
		"consumer description is too long, maximum allowed is 4096": {Name: "c", Description: long},
		"consumer metadata exceeds maximum size of 128KB":           {Name: "c", Metadata: map[string]string{"k": strings.Repeat("x", 131072)}},
		"consumer name is too long, maximum allowed is 255":         {Name: long},
	} {
		if err := CheckConsumer(c, &ConsumerScope{Stream: &StreamConfig{}}); err == nil || err.Description != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

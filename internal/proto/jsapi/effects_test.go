package jsapi_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/uses"
)

// requests are the bodies of all requests, with the fields that nats-server 2.15.4 has in them.
var requests = map[reflect.Type]string{
	reflect.TypeFor[jsapi.Paging]():                "offset",
	reflect.TypeFor[jsapi.StreamInfoRequest]():     "offset deleted_details subjects_filter",
	reflect.TypeFor[jsapi.StreamsRequest]():        "offset subject",
	reflect.TypeFor[jsapi.PurgeRequest]():          "seq filter keep",
	reflect.TypeFor[jsapi.MsgDeleteRequest]():      "seq no_erase",
	reflect.TypeFor[jsapi.MsgGetRequest]():         "seq last_by_subj next_by_subj batch max_bytes start_time multi_last up_to_seq up_to_time no_hdr",
	reflect.TypeFor[jsapi.SnapshotRequest]():       "deliver_subject no_consumers chunk_size window_size jsck",
	reflect.TypeFor[jsapi.RestoreRequest]():        "config state",
	reflect.TypeFor[jsapi.PeerRequest]():           "peer",
	reflect.TypeFor[jsapi.StepDownRequest]():       "placement",
	reflect.TypeFor[jsapi.ServerPeerRequest]():     "peer peer_id",
	reflect.TypeFor[jsapi.RescueRequest]():         "quorum_needed",
	reflect.TypeFor[jsapi.StreamMoveRequest]():     "server cluster domain tags",
	reflect.TypeFor[jsapi.CreateConsumerRequest](): "stream_name config action pedantic",
	reflect.TypeFor[jsapi.PauseRequest]():          "pause_until",
	reflect.TypeFor[jsapi.UnpinRequest]():          "group",
	reflect.TypeFor[jsapi.ResetRequest]():          "seq",
	reflect.TypeFor[jsapi.PullRequest]():           "expires batch max_bytes no_wait idle_heartbeat group min_pending min_ack_pending id priority",
	reflect.TypeFor[jsapi.StreamConfigRequest](): `pedantic name description subjects retention max_consumers max_msgs max_bytes max_age
		max_msgs_per_subject max_msg_size discard storage num_replicas no_ack duplicate_window placement mirror sources compression first_seq
		subject_transform republish allow_direct mirror_direct discard_new_per_subject sealed deny_delete deny_purge allow_rollup_hdrs
		consumer_limits allow_msg_ttl subject_delete_marker_ttl allow_msg_counter allow_atomic allow_msg_schedules persist_mode allow_batched metadata`,
	reflect.TypeFor[jsapi.ConsumerLimits]():   "inactive_threshold max_ack_pending",
	reflect.TypeFor[jsapi.SubjectTransform](): "src dest",
	reflect.TypeFor[jsapi.Republish]():        "src dest headers_only",
	reflect.TypeFor[jsapi.Placement]():        "cluster tags preferred",
	reflect.TypeFor[jsapi.StreamSource]():     "name opt_start_seq opt_start_time filter_subject subject_transforms external consumer",
	reflect.TypeFor[jsapi.ExternalStream]():   "api deliver",
	reflect.TypeFor[jsapi.SourceConsumer]():   "name deliver_subject",
	reflect.TypeFor[jsapi.ConsumerConfig](): `durable_name name description deliver_policy opt_start_seq opt_start_time ack_policy ack_wait
		max_deliver backoff filter_subject filter_subjects replay_policy rate_limit_bps sample_freq max_waiting max_ack_pending flow_control
		headers_only max_batch max_expires max_bytes deliver_subject deliver_group idle_heartbeat inactive_threshold num_replicas mem_storage
		direct sourcing metadata pause_until priority_groups priority_policy priority_timeout`,
}

// byRules are fields whose whole effect is that a function of this package refuses or completes other requests.
var byRules = map[string]string{
	"jsapi.StreamConfig.MaxConsumers":        "consumerCount",
	"jsapi.ConsumerLimits.InactiveThreshold": "consumerLimits",
	"jsapi.ConsumerLimits.MaxAckPending":     "consumerLimits",
	"jsapi.CreateConsumerRequest.Stream":     "NameConsumer",
}

// passive are fields on which the server does not have to act, with the reason.
var passive = map[string]string{
	"jsapi.StreamConfig.Description":   "it is for people",
	"jsapi.ConsumerConfig.Description": "it is for people",
	"jsapi.SnapshotRequest.CheckMsgs":  "messages are verified whenever they are read",
	"jsapi.Mark.Consumer":              "the type is converted as a whole",
	"jsapi.Mark.Stream":                "the type is converted as a whole",
	"jsapi.RestoreRequest.State":       "it describes the backup, and is not a setting",
}

// TestNoFieldIsSilentlyIgnored: the server's engine reads each field of each request, itself or through a method.
func TestNoFieldIsSilentlyIgnored(t *testing.T) {
	index, seen := uses.Load(t), map[reflect.Type]bool{}
	inEngine := func(s uses.Site) bool {
		return strings.HasPrefix(s.File, "dunlin/internal/engine/") || strings.HasPrefix(s.File, "dunlin/internal/core/")
	}
	var walk func(typ reflect.Type)
	walk = func(typ reflect.Type) {
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct || !strings.HasPrefix(typ.PkgPath(), "dunlin/") || seen[typ] {
			return
		}
		seen[typ] = true
		for f := range typ.Fields() {
			m := uses.Of(typ, f.Name)
			if passive[m.String()] != "" {
				continue
			}
			if !slices.ContainsFunc(index[m], func(s uses.Site) bool {
				checks := s.In.Name == "Check" || s.In.Name == "Destinations"
				return inEngine(s) || !checks && s.In.Package == m.Package && slices.ContainsFunc(index[s.In], inEngine) || s.In.Name != "" && s.In.Name == byRules[m.String()]
			}) {
				t.Errorf("%v is accepted, but nothing acts on it", m)
			}
			walk(f.Type)
		}
	}
	for typ := range requests {
		walk(typ)
	}
	file, err := parser.ParseFile(token.NewFileSet(), "request.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		if spec, ok := n.(*ast.TypeSpec); ok {
			for typ := range seen {
				if typ.Name() == spec.Name.Name {
					return false
				}
			}
			t.Errorf("%s is missing from the table of requests", spec.Name.Name)
		}
		return true
	})
}

// TestFieldsOfNATSServer: requests have all fields that nats-server has, so none is lost where unknown fields are allowed.
func TestFieldsOfNATSServer(t *testing.T) {
	for typ, names := range requests {
		for name := range strings.FieldsSeq(names) {
			if err := jsapi.Decode([]byte(`{"`+name+`":null}`), reflect.New(typ).Interface(), true); err != nil && strings.Contains(err.Description, "unknown field") {
				t.Errorf("%v: %v", typ, err)
			}
		}
	}
}

// TestSeveralSubjectsNeedABatch: anywhere else, the filter would be ignored.
func TestSeveralSubjectsNeedABatch(t *testing.T) {
	for rest, want := range map[string]string{`"batch":1`: "", `"seq":1`: jsapi.StatusBadRequest, `"batch":1,"next_by_subj":"b"`: jsapi.StatusBadRequest} {
		if _, got := jsapi.ParseDirectGet(&jsapi.Address{}, []byte(`{"next_by_subjects":["a"],`+rest+`}`)); got != want {
			t.Errorf("with %s: %q, want %q", rest, got, want)
		}
	}
}

package differ

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// Difference is one way in which the servers disagree.
type Difference struct {
	Kind     string // of the step
	Path     string // in the response; "" if one server refuses
	Own, Ref string
	Step     int // its index in the case; only set in the first difference
}

func (d Difference) String() string {
	return fmt.Sprintf("%s %s: nats-server %s | dunlin %s", d.Kind, d.Path, d.Ref, d.Own)
}

// signature returns the same text for differences that probably have the same cause.
func (d Difference) signature() string {
	if d.Path == ".arrived" { // which contains every message
		return fmt.Sprint(d.Kind, d.Path, d.Ref == "[]", d.Own == "[]")
	}
	return digits.ReplaceAllString(d.String(), "#")
}

var digits = regexp.MustCompile(`\d+`)

// answer returns a message in the form in which it is compared: its header, and its body, parsed if it is JSON.
func answer(m *nats.Msg) any {
	out := object{}
	if len(m.Header) > 0 {
		header := object{}
		for key, values := range m.Header {
			header[key] = masked(key, strings.Join(values, " + "))
			var fields object
			if key == requestInfo && len(values) == 1 && json.Unmarshal([]byte(values[0]), &fields) == nil {
				header[key] = masked(key, show(fields)) // in sorted order
			}
		}
		out["header"] = header
	}
	if len(m.Data) == 0 {
		return out
	}
	var body any
	if m.Data[0] == '{' && json.Unmarshal(m.Data, &body) == nil {
		out["body"] = masked("", body)
	} else {
		out["body"] = string(m.Data)
	}
	return out
}

// measured are fields that contain the duration of something.
var measured = []string{"pause_remaining", "active", "ack_time"}

// masked replaces values that differ between runs.
func masked(key string, v any) any {
	switch v := v.(type) {
	case map[string]any:
		delete(v, "idle_reason") // exists only in Dunlin, like the next one
		delete(v, "oldest_unacked")
		if cluster, ok := v["cluster"].(object); ok {
			v["cluster"] = withoutPeers(cluster, v["stream_name"] != nil)
		}
		for k, inner := range v {
			v[k] = masked(k, inner)
		}
	case []any:
		for i, inner := range v {
			v[i] = masked(key, inner)
		}
		if key == "consumers" { // those of mirrors and sources are sorted by names that differ
			slices.SortStableFunc(v, func(a, b any) int { return strings.Compare(identity(a), identity(b)) })
		}
		if key == "alternates" { // those in one cluster have no fixed order
			slices.SortFunc(v, func(a, b any) int { return strings.Compare(show(a), show(b)) })
		}
		if key == "sources" { // in nats-server, they have no fixed order
			slices.SortFunc(v, func(a, b any) int { return strings.Compare(origin(a), origin(b)) })
		}
	case string:
		if data, err := base64.StdEncoding.DecodeString(v); key == "hdrs" && err == nil {
			v = sortedHeader(string(data))
		}
		if key == "Nats-Stream-Source" {
			v = withoutIdentity(v)
		}
		if t, err := time.Parse(time.RFC3339, v); key == "pause_until" && err == nil {
			v = t.UTC().Format(time.RFC3339) // either server may keep the time zone
		}
		return moments(v)
	case float64:
		if slices.Contains(measured, key) && v != 0 {
			return "<" + key + ">"
		}
	}
	return v
}

// withoutPeers removes the names of the servers that have a stream or a consumer, which are chosen at random. In Dunlin, a
// consumer has the replicas of its stream.
func withoutPeers(cluster object, consumer bool) object {
	if consumer {
		return object{"name": cluster["name"]}
	}
	servers := map[any]bool{cluster["leader"]: true}
	followers, _ := cluster["replicas"].([]any)
	for _, follower := range followers {
		servers[follower.(object)["name"]] = true
	}
	delete(servers, nil) // during an election, there is no leader
	return object{"name": cluster["name"], "servers": len(servers)}
}

// sortedHeader sorts a block of headers, because the client writes them in any order.
func sortedHeader(block string) string {
	lines := strings.Split(strings.TrimSpace(block), "\r\n")
	for i, line := range lines {
		if lines[i] = strings.TrimSpace(line); strings.HasPrefix(line, "Nats-Stream-Source: ") {
			lines[i] = withoutIdentity(line)
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "|")
}

// withoutIdentity removes the id of the stream from the end of a Nats-Stream-Source header.
func withoutIdentity(source string) string {
	return source[:max(0, strings.LastIndexByte(source, ' '))]
}

// identity returns the name of a consumer, after masking, and what it reads for whom.
func identity(consumer any) string {
	o, _ := consumer.(object)
	config, _ := o["config"].(object)
	return show([]any{o["name"], config["metadata"], config["filter_subject"], config["filter_subjects"], config["opt_start_seq"], config["opt_start_time"]})
}

// origin returns what a source copies, without its progress.
func origin(source any) string {
	o, ok := source.(object)
	if !ok {
		return show(source)
	}
	return show([]any{o["name"], o["filter_subject"], o["subject_transforms"], o["external"]})
}

var (
	day    = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)`)
	nanos  = regexp.MustCompile(`\b\d{19}\b`)
	route  = regexp.MustCompile(`\b_R_\.[\w.]+`)                                                     // a reply subject that leads back into another account
	trip   = regexp.MustCompile(`("(?:rtt|id)":)\d+`)                                                // in Nats-Request-Info
	copier = regexp.MustCompile(`(\$JS\.[MS]\.|JS_(?:MIRROR|SRC)_|Nats-Stream-Source: \S+:)\w{8}\b`) // of mirrors and sources
	patch  = regexp.MustCompile(`\b(2\.\d\d)\.\d+\b`)                                                // so that any release of the same series can be the reference
	token  = regexp.MustCompile(`\beyJ[\w.-]+`)
	unique = regexp.MustCompile(`\b[A-Za-z0-9]{22}\b`)
)

func moments(text string) string {
	recent := func(t time.Time) bool { return time.Since(t).Abs() < 24*time.Hour }
	text = day.ReplaceAllStringFunc(text, func(s string) string {
		if t, err := time.Parse(time.RFC3339Nano, s); err == nil && recent(t) {
			return "<time>"
		}
		return s
	})
	text = nanos.ReplaceAllStringFunc(text, func(s string) string {
		if ns, err := strconv.ParseInt(s, 10, 64); err == nil && recent(time.Unix(0, ns)) {
			return "<time>"
		}
		return s
	})
	text = token.ReplaceAllString(text, "<jwt>")
	text = patch.ReplaceAllString(text, "$1")
	text = route.ReplaceAllString(text, "<reply>")
	text = trip.ReplaceAllString(text, "$1<number>")
	text = copier.ReplaceAllString(text, "$1<id>")
	return unique.ReplaceAllString(text, "<id>")
}

// compare returns the differences between two responses.
func compare(kind string, ref, own any) []Difference {
	if a, b := refusal(ref), refusal(own); a != b {
		return []Difference{{Kind: kind, Ref: a, Own: b}}
	}
	var found []Difference
	walk("", ref, own, func(path string, a, b any) {
		found = append(found, Difference{Kind: kind, Path: path, Ref: show(a), Own: show(b)})
	})
	return found
}

// refusal returns the error in a response.
func refusal(v any) string {
	root, _ := v.(object)
	if root["none"] != nil {
		return fmt.Sprint(root["none"])
	}
	body, _ := root["body"].(object)
	if failed, ok := body["error"].(object); ok {
		return fmt.Sprintf("refuses: %v %v %v", failed["code"], failed["err_code"], failed["description"])
	}
	if body["duplicate"] == true {
		return "knows the message"
	}
	return "accepts"
}

// refuses reports whether one server processed the request and the other refused it.
func (d Difference) refuses() bool {
	return d.Path == "" && (d.Ref == "accepts") != (d.Own == "accepts")
}

// refused reports whether both servers refused, for different reasons.
func (d Difference) refused() bool {
	return strings.HasPrefix(d.Ref, "refuses") && strings.HasPrefix(d.Own, "refuses")
}

func walk(path string, a, b any, differ func(string, any, any)) {
	switch x := a.(type) {
	case map[string]any:
		y, ok := b.(map[string]any)
		if !ok {
			break
		}
		keys := maps.Clone(x)
		maps.Copy(keys, y)
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			walk(path+"."+key, x[key], y[key], differ)
		}
		return
	case []any:
		y, ok := b.([]any)
		if ok && path == ".arrived" {
			if x, y = surplus(x, y), surplus(y, x); len(x)+len(y) > 0 {
				differ(path, x, y)
			}
			return
		}
		if !ok || len(x) != len(y) {
			break
		}
		for i := range x {
			walk(fmt.Sprintf("%s[%d]", path, i), x[i], y[i], differ)
		}
		return
	}
	if !reflect.DeepEqual(a, b) {
		differ(path, a, b)
	}
}

// surplus returns the elements that a has more often than b.
func surplus(a, b []any) []any {
	a = slices.Clone(a)
	for _, v := range b {
		if i := slices.Index(a, v); i >= 0 {
			a = slices.Delete(a, i, i+1)
		}
	}
	return a
}

// show formats v as JSON.
func show(v any) string {
	if v == nil {
		return "-"
	}
	return string(encoded(v))
}

// direction is "more: " or "fewer: " if both values are numbers and Dunlin's is the higher or the lower one.
func (d Difference) direction() string {
	own, ownErr := strconv.ParseUint(d.Own, 10, 64)
	ref, refErr := strconv.ParseUint(d.Ref, 10, 64)
	switch {
	case ownErr != nil || refErr != nil:
		return ""
	case own > ref:
		return "more: "
	}
	return "fewer: "
}

package mqttsession

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// ImportedUser is the name under which the sessions of nats-server are stored, since that only knows their client IDs.
const ImportedUser = "nats-server:"

// Foreign is a session as nats-server stores it.
type Foreign struct {
	Client    string          `json:"id"`
	Clean     bool            `json:"clean"`
	Subjects  map[string]byte `json:"subs"` // the QoS of each filter, by its subject
	Consumers map[string]struct {
		Name string `json:"durable_name"`
	} `json:"cons"` // by subject; the one for the parent of a.> is under "a fwc"
}

// ParseForeign returns the session of nats-server in body, or nil if it is anything else.
func ParseForeign(body []byte) *Foreign {
	var f struct {
		Foreign
		Format *int `json:"format"`
	}
	if json.Unmarshal(body, &f) != nil || f.Format != nil || f.Client == "" {
		return nil
	}
	return &f.Foreign
}

// Record converts the session. last is the newest sequence of the log, and finished returns up to where a consumer
// needs nothing. The session has no owner until a client resumes it.
func (f *Foreign) Record(last uint64, finished func(consumer string) uint64) *Record {
	r := &Record{Format: RecordFormat, Client: f.Client, User: ImportedUser, Floor: last}
	for _, subj := range slices.Sorted(maps.Keys(f.Subjects)) {
		text, ok := filterOf(subj)
		if !ok || f.Subjects[subj] > 2 {
			continue
		}
		filter := Filter{Text: text, QoS: f.Subjects[subj]}
		if filter.QoS > 0 {
			filter.Since = min(last, finished(f.Consumers[subj].Name))
			if parent, ok := strings.CutSuffix(subj, ".>"); ok {
				filter.Since = min(filter.Since, finished(f.Consumers[parent+" fwc"].Name))
			}
			r.Floor = min(r.Floor, filter.Since)
		}
		r.Filters = append(r.Filters, filter)
	}
	return r
}

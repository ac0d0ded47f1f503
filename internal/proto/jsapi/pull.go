package jsapi

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"time"
)

// ParsePull reads a pull request: JSON, a number of messages, or nothing for one message. The text of the error goes to
// the client.
func ParsePull(body []byte) (PullRequest, error) {
	r := PullRequest{Batch: 1}
	body = bytes.TrimSpace(body)
	if len(body) > 0 && body[0] == '{' {
		if !r.plain(body) {
			r = PullRequest{}
			if err := json.Unmarshal(body, &r); err != nil {
				return r, err
			}
		}
		r.Batch = max(1, r.Batch)
		return r, nil
	}
	if n, ok := number(body); ok && n > 0 && n <= 1<<31-1 {
		r.Batch = int(n)
	}
	r.Bare = true
	return r, nil
}

// Messages returns how many messages a stream may send in response to a request, or 0 if it does not ask for messages.
func Messages(subj, body []byte) int {
	rest, ok := bytes.CutPrefix(subj, []byte(apiRoot))
	if !ok {
		return 0
	}
	if _, call, ok := bytes.Cut(rest, []byte("API.")); ok {
		rest = call
	}
	switch {
	case bytes.HasPrefix(rest, []byte("CONSUMER.MSG.NEXT.")):
		r, err := ParsePull(body)
		if err != nil {
			return 0
		}
		return r.Batch
	case bytes.HasPrefix(rest, []byte("DIRECT.GET.")) && (bytes.Contains(body, []byte(`"batch"`)) || bytes.Contains(body, []byte(`"multi_last"`))):
		return math.MaxInt // until the status message at the end
	}
	return 0
}

// plain reads requests that contain only a number of messages and a timeout, as nearly all do: for these, encoding/json
// takes as long as delivering ten messages. It returns false if the request has other fields or a mistake.
func (r *PullRequest) plain(text []byte) bool {
	*r = PullRequest{}
	for text[0] != '}' {
		name, rest, _ := bytes.Cut(text[1:], []byte(":"))
		end := bytes.IndexAny(rest, ",}")
		if end < 0 {
			return false
		}
		value := bytes.Trim(rest[:end], " ")
		n, ok := number(value)
		if !ok || n > math.MaxInt || value[0] == '0' && len(value) > 1 {
			return false
		}
		switch string(bytes.Trim(name, " ")) {
		case `"batch"`:
			r.Batch = int(n)
		case `"expires"`:
			r.Expires = time.Duration(n)
		case `"idle_heartbeat"`:
			r.Heartbeat = time.Duration(n)
		case `"max_bytes"`:
			r.MaxBytes = int(n)
		default:
			return false
		}
		text = rest[end:]
	}
	return len(text) == 1
}

// StatusRequiredLevel is the response if ServesLevel refuses a request that is not an API call.
const StatusRequiredLevel = "412 Required Api Level"

// ServesLevel reports whether this server supports the API level that a request needs. needed is the value of
// [HdrRequiredAPILevel], or nil if the header is missing.
func ServesLevel(needed []byte) bool {
	if len(needed) == 0 {
		return true
	}
	n, err := strconv.Atoi(string(needed))
	return err == nil && n <= APILevel
}

// Statuses for a direct get that was not understood.
const (
	StatusEmptyRequest     = "408 Empty Request"
	StatusMalformedRequest = "408 Malformed Request"
	StatusBadRequest       = "408 Bad Request"
)

// ParseDirectGet reads a direct get. If its subject already contains the wanted subject, the body may only contain
// options. If the request is invalid, it returns the status for the response instead.
func ParseDirectGet(a *Address, body []byte) (r MsgGetRequest, status string) {
	if len(body) > 0 && json.Unmarshal(body, &r) != nil {
		return r, StatusMalformedRequest
	}
	if a.Filter != "" {
		if r.LastFor != "" || r.UpToSeq > 0 || r.UpToTime != nil {
			return r, StatusBadRequest
		}
		r.LastFor = a.Filter
	}
	last, next, multi := r.LastFor != "", r.NextFor != "" || len(r.NextOf) > 0, len(r.MultiLast) > 0
	switch {
	case r.Seq == 0 && !last && !next && !multi && r.StartTime == nil:
		return r, StatusEmptyRequest
	case last && (next || multi || r.Seq > 0 || r.StartTime != nil || r.Batch != 0), next && multi:
		return r, StatusBadRequest
	case r.Seq > 0 && r.StartTime != nil, r.UpToSeq > 0 && r.UpToTime != nil, len(r.NextOf) > 0 && (r.Batch == 0 || r.NextFor != ""):
		return r, StatusBadRequest
	}
	return r, ""
}

// Check reports whether the request, when sent to the API rather than directly, asks for exactly one message in exactly
// one way.
func (r *MsgGetRequest) Check() *Error {
	last, next, seq, start := r.LastFor != "", r.NextFor != "", r.Seq > 0, r.StartTime != nil
	if last && (next || seq || start) || seq && start || !last && !next && !seq && !start ||
		r.Batch != 0 || r.MaxBytes != 0 || len(r.NextOf) > 0 || len(r.MultiLast) > 0 {
		return ErrBadRequest
	}
	return nil
}

// Check refuses two limits at once.
func (r *PurgeRequest) Check() *Error {
	if r.Seq > 0 && r.Keep > 0 {
		return ErrBadRequest
	}
	return nil
}

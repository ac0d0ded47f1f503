package broker

import (
	"bytes"
	"encoding/json"

	"dunlin/internal/core/account"
	"dunlin/internal/core/perm"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Marks are header fields by which the server that knows a user tells the others what that user may not do. They can
// only take rights away, so a client gains nothing by forging them, and each server on the way may add its own.
const (
	// hdrDenied has the name of a setting or header field whose destination is denied, or everything for all of them.
	hdrDenied = "Dunlin-Denied"
	// hdrUnstored is the same for a destination that is only allowed if no stream stores it.
	hdrUnstored = "Dunlin-Denied-If-Stored"
	// hdrLists has the user's permissions as JSON, in a request to restore a stream: its consumers arrive later.
	hdrLists = "Dunlin-Denied-Except"

	everything = "*"
)

// Limits that keep a marked header small. Beyond them, more is denied.
const (
	marksBytesMax = 4 << 10
	listsBytesMax = 32 << 10
	listsMax      = 16 // one for each leaf node connection and import on the way
)

func markName(a access) string {
	if a == unstored {
		return hdrUnstored
	}
	return hdrDenied
}

func appendMark(fields []byte, setting string, a access) []byte {
	return append(fields, markName(a)+": "+setting+"\r\n"...)
}

// appendMarks appends a mark for each destination that is not granted.
func (r *Rights) appendMarks(fields []byte, list []jsapi.Destination) []byte {
	for i := range list {
		if len(fields) > marksBytesMax {
			return appendMark(fields, everything, denied)
		}
		if a := r.judge(&list[i]); a != granted {
			fields = appendMark(fields, list[i].Setting, a)
		}
	}
	return fields
}

// withFields appends header to dst, with fields before its own. The result is well-formed, so nothing can hide them.
func withFields(dst, header, fields []byte) []byte {
	dst = wire.OpenHeader(dst, header, nil)
	at := bytes.IndexByte(dst, '\n') + 1
	dst = append(dst, fields...)
	copy(dst[at+len(fields):], dst[at:])
	copy(dst[at:], fields)
	return append(dst, "\r\n"...)
}

// nextMark returns the first field of header if that is a mark, and a header that continues with the second field.
func nextMark(header []byte) (name, value, rest []byte, ok bool) {
	_, rest, _ = bytes.Cut(header, []byte{'\n'})
	if len(rest) < len(hdrDenied) || string(rest[:len(hdrDenied)]) != hdrDenied {
		return nil, nil, nil, false
	}
	line, _, _ := bytes.Cut(rest, []byte("\r\n"))
	name, value, _ = bytes.Cut(line, []byte(": "))
	return name, value, rest, true
}

// marked reports whether header has a mark for setting.
func marked(header []byte, setting string, a access) bool {
	for name, value, rest, ok := nextMark(header); ok; name, value, rest, ok = nextMark(rest) {
		if string(name) == markName(a) && (string(value) == setting || string(value) == everything) {
			return true
		}
	}
	return false
}

// Denied reports whether the sender of a request with this header may not choose d, a destination in its body.
func Denied(acc *account.Account, header []byte, d *jsapi.Destination) bool {
	return marked(header, d.Setting, denied) || marked(header, d.Setting, unstored) && (&Rights{Account: acc}).stored([]byte(d.Subject))
}

// onlyInboxes are the permissions of a user whose own lists cannot be sent or read.
var onlyInboxes = perm.Permissions{Publish: &perm.Subjects{Allow: []string{}}, Subscribe: &perm.Subjects{Allow: []string{"_INBOX.>"}}}

// appendLists appends the field hdrLists.
func (r *Rights) appendLists(fields []byte) []byte {
	text := jsapi.Encode(r.lists())
	if len(text) > listsBytesMax {
		text = jsapi.Encode(&onlyInboxes)
	}
	return append(append(append(fields, hdrLists+": "...), text...), "\r\n"...)
}

// lists returns the user's permissions in r.Account. For a user of another account, they consist of whole imports.
func (r *Rights) lists() *perm.Permissions {
	if r.importer == nil {
		set := r.Sender.Permissions()
		return set.Lists()
	}
	publish, subscribe := []string{}, []string{"_INBOX.>"}
	if imports := r.importer.Account.Imports(); imports != nil {
		for _, im := range imports.Services {
			if r.mayPublishAsIs([]byte(im.There())) {
				publish = append(publish, im.There())
			}
		}
		for _, im := range imports.Streams {
			if r.mayReceive([]byte(im.There()), nil) {
				subscribe = append(subscribe, im.There())
			}
		}
	}
	return &perm.Permissions{Publish: &perm.Subjects{Allow: publish}, Subscribe: &perm.Subjects{Allow: subscribe}}
}

// Restorer is the user who restores a stream, with its rights on each server that the request has passed.
type Restorer []Rights

// RestorerOf returns the sender of a request to restore a stream of acc.
func RestorerOf(acc *account.Account, cluster string, header []byte) (all Restorer) {
	for name, value, rest, ok := nextMark(header); ok && len(all) <= listsMax; name, value, rest, ok = nextMark(rest) {
		if string(name) != hdrLists {
			continue
		}
		var lists perm.Permissions
		unreadable := json.Unmarshal(value, &lists)
		set, err := perm.Compile(&lists)
		if unreadable != nil || err != nil || len(all) == listsMax {
			set, _ = perm.Compile(&onlyInboxes) // it is valid
		}
		all = append(all, Rights{Account: acc, Cluster: cluster, Sender: listed{set}})
	}
	return all
}

// Denied reports whether the user may not choose d.
func (all Restorer) Denied(d *jsapi.Destination) bool {
	for i := range all {
		if all[i].judge(d) == denied {
			return true
		}
	}
	return false
}

// CheckHeader returns the header of a restored message without a trace to a denied subject, which each delivery to
// another server would publish.
func (all Restorer) CheckHeader(header []byte) []byte {
	for i := range all {
		header, _ = all[i].checkHeader(header, false)
	}
	return header
}

// listed is a Sender that is only known by its permissions.
type listed struct{ set *perm.Set }

func (l listed) MayPublish(subj []byte) bool { return l.set.CanPublishAll(subj) }
func (l listed) Permissions() perm.Set       { return l.set.Copy() }

// refuseMarked returns header without its marks. A denied subject of a schedule becomes invalid, so that replicas of
// any version refuse the message.
func refuseMarked(header []byte) []byte {
	unmarked := append(wire.OpenHeader(nil, header, func(line []byte) bool { return bytes.HasPrefix(line, []byte(hdrDenied)) }), "\r\n"...)
	for _, field := range scheduleFields {
		if marked(header, field, denied) {
			unmarked = wire.SetField(nil, unmarked, field, []byte("permission denied"))
		}
	}
	return unmarked
}

package mqttwire

import (
	"bytes"
	"unicode/utf8"
)

// A level of a topic is a token of a subject. These characters differ:
//
//	topic              subject
//	.                  //
//	an empty level     /
//	a blank            /_
//	a level * or >     /* or />
//
// A subject that only NATS clients use may have a slash elsewhere; in its topic that is one, too.

// What is wrong with topics and filters.
var (
	errText       = malformed("a string is not valid UTF-8, or has a control character")
	errTopic      = &Error{CodeTopicInvalid, "the topic is empty or has a wildcard"}
	errFilter     = &Error{CodeFilterInvalid, "the filter is empty, or a wildcard in it does not stand alone in its level or is not the last one"}
	errShared     = &Error{CodeProtocolError, "a shared subscription has the form $share/GROUP/FILTER"}
	errSharedName = &Error{CodeProtocolError, "the group of a shared subscription has a wildcard"}
)

// validText refuses what the standard forbids in strings, and control characters, which it lets a server
// refuse: a line break must not reach the protocol of another server.
func validText(s []byte) bool {
	ascii := true
	for _, c := range s {
		if c < ' ' || c == 0x7f {
			return false
		}
		ascii = ascii && c < utf8.RuneSelf
	}
	return ascii || utf8.Valid(s)
}

// AppendSubject writes the subject of a topic that a message is published to.
func AppendSubject(dst, topic []byte) ([]byte, error) {
	if len(topic) == 0 || bytes.IndexByte(topic, '+') >= 0 || bytes.IndexByte(topic, '#') >= 0 {
		return dst, errTopic
	}
	return appendLevels(dst, topic), nil
}

func appendLevels(dst, topic []byte) []byte {
	from := 0
	for i := 0; i <= len(topic); i++ {
		if i < len(topic) && topic[i] != '/' {
			continue
		}
		if from > 0 {
			dst = append(dst, '.')
		}
		dst = appendToken(dst, topic[from:i])
		from = i + 1
	}
	return dst
}

func appendToken(dst, level []byte) []byte {
	if len(level) == 0 {
		return append(dst, '/')
	}
	if len(level) == 1 && (level[0] == '*' || level[0] == '>') {
		return append(dst, '/', level[0])
	}
	for _, c := range level {
		switch c {
		case '.':
			dst = append(dst, '/', '/')
		case ' ':
			dst = append(dst, '/', '_')
		default:
			dst = append(dst, c)
		}
	}
	return dst
}

// AppendFilter writes the subject that a filter subscribes to. With parent, the filter also matches
// the level above its last wildcard: a/# matches a. That subject is AppendParent's.
func AppendFilter(dst, filter []byte) (subj []byte, parent bool, err error) {
	if len(filter) == 0 || !validText(filter) {
		return dst, false, errFilter
	}
	start := len(dst)
	for rest, more := filter, true; more; {
		var level []byte
		if len(dst) > start {
			dst = append(dst, '.')
		}
		level, rest, more = bytes.Cut(rest, []byte("/"))
		switch {
		case bytes.IndexByte(level, '+') < 0 && bytes.IndexByte(level, '#') < 0:
			dst = appendToken(dst, level)
		case len(level) == 1 && level[0] == '+':
			dst = append(dst, '*')
		case len(level) == 1 && !more: // #
			return append(dst, '>'), len(filter) > 1, nil
		default:
			return dst, false, errFilter
		}
	}
	return dst, false, nil
}

// Parent is the subject above that of a filter which ends with #.
func Parent(subj []byte) []byte { return subj[:len(subj)-len(".>")] }

// Share splits the filter of a shared subscription, $share/GROUP/FILTER. The group is nil for others.
func Share(filter []byte) (group, rest []byte, err error) {
	const prefix = "$share/"
	if !bytes.HasPrefix(filter, []byte(prefix)) {
		return nil, filter, nil
	}
	group, rest, ok := bytes.Cut(filter[len(prefix):], []byte("/"))
	switch {
	case !ok || len(group) == 0 || len(rest) == 0 || !validText(group):
		return nil, nil, errShared
	case bytes.ContainsAny(group, "+#"):
		return nil, nil, errSharedName
	}
	return group, rest, nil
}

// AppendTopic writes the topic of a subject. ok is false if there is none: a topic has no wildcard and is
// valid UTF-8, and a NATS client may publish to anything.
func AppendTopic(dst, subj []byte) (topic []byte, ok bool) {
	start, ascii := len(dst), true
	for i := 0; i < len(subj); i++ {
		c := subj[i]
		switch {
		case c == '.':
			c = '/'
		case c == '/':
			next := byte('.') // the end of the token
			if i+1 < len(subj) {
				next = subj[i+1]
			}
			if alone := i == 0 || subj[i-1] == '.'; next == '.' && alone {
				continue // an empty level
			}
			switch next {
			case '/':
				c = '.'
				i++
			case '_':
				c = ' '
				i++
			case '*', '>':
				c = next
				i++
			}
		case c == '+' || c == '#' || c < ' ' || c == 0x7f:
			return dst[:start], false
		case c >= utf8.RuneSelf:
			ascii = false
		}
		dst = append(dst, c)
	}
	n := len(dst) - start
	return dst, n > 0 && n <= 0xffff && (ascii || utf8.Valid(dst[start:]))
}

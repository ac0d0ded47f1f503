package routewire

import (
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// LineMax is the longest line that may be sent to another server. Both Dunlin and nats-server with its default
// max_control_line close the connection after a longer one, and no server announces that it would accept more.
const LineMax = 64 << 10

// DeliveryMax is how long the deliver subject and the subject of a consumer's message may be together. The rest of the
// line is for its reply subject, and for the names and prefixes that servers add.
const DeliveryMax = LineMax - 4<<10

// lineFixedMax covers the verb, spaces, markers and numbers of any line.
const lineFixedMax = 64

// leafSubjectMax is the longest subject of a message on a leaf node connection, whose other end is trusted no more than a
// client. A reply may have the prefix of a gateway.
const leafSubjectMax = subject.LenMax + ViaLen

// MsgFits reports whether another server can read the line of m, and how many of queues fit into it. If there are
// queues, at least one must fit. names is the total length of the account, origin and reply prefix in the line.
func MsgFits(m *wire.Msg, names int, queues []string) (fit int, ok bool) {
	room := LineMax - lineFixedMax - names - len(m.Subject) - len(m.Reply)
	if room < 0 || len(m.Subject) == 0 {
		return 0, false
	}
	if subject.HasSeparator(m.Subject) || len(m.Reply) > 0 && subject.HasSeparator(m.Reply) {
		return 0, false
	}
	for i, q := range queues {
		if room -= len(q) + 1; room < 0 {
			return i, i > 0
		}
	}
	return len(queues), true
}

// InterestFits reports whether another server accepts a line of interest with these words. Only subj is required.
func InterestFits(origin, account, subj, queue string) bool {
	return len(origin)+len(account)+len(subj)+len(queue) <= LineMax-lineFixedMax && subject.Wellformed(subj) &&
		!subject.HasSeparator(subj) && !subject.HasSeparator(queue) && !subject.HasSeparator(origin)
}

package mqttdiffer

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// event is something that a client has received.
type event struct {
	receiver string
	class    string // the order of events only counts within their class
	text     string
	delivery *delivery // of a PUBLISH
}

// delivery is a PUBLISH from the server.
type delivery struct {
	content
	qos         byte
	dup, retain bool
	subIDs      []int
	details     words
}

// content identifies a message for a subscriber.
type content struct{ topic, payload string }

func (c content) String() string { return fmt.Sprintf("%s %q", c.topic, c.payload) }

func (d *delivery) event(receiver string) event {
	qos, member := fmt.Sprint("qos=", d.qos), strings.Contains(members, receiver)
	if member && len(d.subIDs) == 1 && d.subIDs[0]%10 == mixedGroup {
		qos = "qos=any"
	}
	w := words{"PUBLISH", d.content.String(), qos}
	w.add("retain", d.retain)
	w.add("dup", d.dup)
	for _, id := range d.subIDs {
		w.add("sub-id", id)
	}
	e := event{receiver, fmt.Sprint("PUBLISH", d.topic, d.qos), append(w, d.details...).String(), d}
	if member {
		e.receiver, e.class = "group", e.text
	}
	return e
}

// mergeCopies combines the copies that overlapping filters get. The standard allows one for each filter, or one with the
// highest QoS and all subscription identifiers.
func mergeCopies(events []event) (merged []event) {
	first := map[content]int{}
	for _, e := range events {
		if e.receiver != overlapping || e.delivery == nil {
			merged = append(merged, e)
			continue
		}
		at, seen := first[e.delivery.content]
		if !seen {
			at, first[e.delivery.content] = len(merged), len(merged)
			merged = append(merged, e)
		}
		d := *merged[at].delivery
		d.qos, d.retain = max(d.qos, e.delivery.qos), d.retain || e.delivery.retain
		d.subIDs = slices.Compact(slices.Sorted(slices.Values(slices.Concat(d.subIDs, e.delivery.subIDs))))
		merged[at] = d.event(overlapping)
		merged[at].class = d.content.String()
	}
	return merged
}

// lines returns the events of one step in the form and order in which they are compared.
func lines(events []event, mask func(string) string) (out []string) {
	events = mergeCopies(events)
	slices.SortStableFunc(events, func(a, b event) int {
		return cmp.Or(cmp.Compare(a.receiver, b.receiver), cmp.Compare(a.class, b.class))
	})
	for _, e := range events {
		if line := mask(e.receiver + " gets " + e.text); line != "" {
			out = append(out, line)
		}
	}
	return out
}

// subtract returns the lines of a that are not in b, counting repetitions.
func subtract(a, b []string) []string {
	a = slices.Clone(a)
	for _, line := range b {
		if at := slices.Index(a, line); at >= 0 {
			a = slices.Delete(a, at, at+1)
		}
	}
	return a
}

// difference is the first step of a case after which the clients of Dunlin have received something else.
type difference struct {
	moves     []move // up to that step
	want, got []string
}

func (d *difference) String() string {
	var b strings.Builder
	for _, m := range d.moves {
		fmt.Fprintf(&b, "    %s\n", m)
	}
	missing, extra := subtract(d.want, d.got), subtract(d.got, d.want)
	if len(missing)+len(extra) == 0 {
		b.WriteString("  in another order:\n")
		missing, extra = d.want, d.got
	}
	for _, line := range missing {
		fmt.Fprintf(&b, "  reference: %s\n", line)
	}
	for _, line := range extra {
		fmt.Fprintf(&b, "  dunlin:    %s\n", line)
	}
	return b.String()
}

// onlyMissing reports whether Dunlin has sent less than the reference, and nothing else.
func (d *difference) onlyMissing() bool {
	return len(d.got) < len(d.want) && len(subtract(d.got, d.want)) == 0
}

var packetName = regexp.MustCompile(`gets (\w+)`)

// signature returns the same text for differences that may have the same cause.
func (d *difference) signature() string {
	kinds := func(lines []string) []string {
		return slices.Compact(slices.Sorted(slices.Values(packetName.FindAllString(strings.Join(lines, "\n"), -1))))
	}
	return fmt.Sprint(d.moves[len(d.moves)-1].verb, kinds(subtract(d.want, d.got)), kinds(subtract(d.got, d.want)))
}

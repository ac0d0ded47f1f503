package audit

import (
	"fmt"
	"iter"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// destinationChecks are about the subjects that streams and consumers publish to. Servers check a destination when it is
// set, and do not record who set it.
var destinationChecks = []check{
	{"destination-reserved", Warning, "Streams or consumers publish to reserved subjects",
		"These subjects belong to the servers. The setting would be refused today, so a backup with it cannot be restored.",
		"Choose another subject, or delete the stream or consumer if nobody expects it.",
		func(f *Facts) (places []string) {
			for d := range f.destinations() {
				if d.Reserved {
					places = append(places, d.String())
				}
			}
			return places
		}},
	{"destination-in-stream", Note, "Streams or consumers write into other streams",
		"This needs permission to publish to the subject. Earlier versions and nats-server do not always check that.",
		"Check that it is intended. If not, choose another subject, or delete the stream or consumer.", writersOfStreams},
}

// destination is a destination of a stream or a consumer.
type destination struct {
	jsapi.Destination
	owner, account string
}

func (d *destination) String() string {
	return fmt.Sprintf("%s: %s is %q", within(d.owner, d.account), d.Setting, d.Subject)
}

// destinations yields the destinations of all streams and consumers.
func (f *Facts) destinations() iter.Seq[*destination] {
	return func(yield func(*destination) bool) {
		all := func(list []jsapi.Destination, owner, account string) bool {
			for _, d := range list {
				if !yield(&destination{d, owner, account}) {
					return false
				}
			}
			return true
		}
		for s := range f.streams() {
			if s.Config != nil && !all(s.Config.Destinations(jsapi.Prefix("")), s.Name, s.account) {
				return
			}
			for _, c := range s.Consumers {
				if c.Config != nil && !all(c.Config.Destinations(s.Name), s.Name+" > "+c.Name, s.account) {
					return
				}
			}
		}
	}
}

// writersOfStreams leaves out dead letters, which are meant for a stream, and inboxes.
func writersOfStreams(f *Facts) (places []string) {
	byAccount := map[string][]*stream{}
	for s := range f.streams() {
		if s.Config != nil {
			byAccount[s.account] = append(byAccount[s.account], s)
		}
	}
	for d := range f.destinations() {
		if d.Use == jsapi.Requests || d.Setting == jsapi.MetaDeadLetter || jsapi.IsInbox([]byte(d.Subject)) {
			continue
		}
		for _, s := range byAccount[d.account] {
			for _, own := range s.Config.Subjects {
				if own != ">" && subject.Overlap(own, d.Subject) {
					places = append(places, fmt.Sprintf("%s, which %s stores", d, s.Name))
					break
				}
			}
		}
	}
	return places
}

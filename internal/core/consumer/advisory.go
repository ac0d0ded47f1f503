package consumer

import (
	"time"

	"dunlin/internal/proto/jsapi"
)

// Origin is the consumer that an advisory is about.
type Origin struct {
	Account, Domain, Stream, Consumer string
	Groups                            []string // its priority groups
}

// Advisory returns what clients are told about an event, and the start of its subject. head returns the fields that all
// advisories of a type share. It does not cover DeadLetter, Inactive and Resumed.
func (e *Event) Advisory(o *Origin, head func(kind string) jsapi.Event) (prefix string, advisory any) {
	group := ""
	if len(o.Groups) > 0 {
		group = o.Groups[0]
	}
	refused := func(kind string) any {
		return &jsapi.MsgRefused{
			Event: head(kind), Stream: o.Stream, Consumer: o.Consumer, ConsumerSeq: e.ConsumerSeq, StreamSeq: e.StreamSeq,
			Deliveries: e.Count, Reason: e.Text, Domain: o.Domain,
		}
	}
	switch e.Kind {
	case Acked:
		return jsapi.SubjectConsumerAcks, &jsapi.ConsumerAckMetric{
			Event: head(jsapi.TypeConsumerAckMetric), Stream: o.Stream, Consumer: o.Consumer, ConsumerSeq: e.ConsumerSeq, StreamSeq: e.StreamSeq,
			Delay: time.Duration(e.Delay), Deliveries: e.Count, Domain: o.Domain,
		}
	case Refused:
		return jsapi.SubjectNak, refused(jsapi.TypeNak)
	case Terminated:
		return jsapi.SubjectTerminated, refused(jsapi.TypeTerminated)
	case Exhausted:
		return jsapi.SubjectMaxDeliver, &jsapi.MaxDeliver{
			Event: head(jsapi.TypeMaxDeliver), Stream: o.Stream, Consumer: o.Consumer, StreamSeq: e.StreamSeq, Deliveries: e.Count, Domain: o.Domain,
		}
	case Pinned:
		return jsapi.SubjectPinned, &jsapi.Pinned{
			Event: head(jsapi.TypePinned), Account: o.Account, Stream: o.Stream, Consumer: o.Consumer, Domain: o.Domain, Group: group, PinnedID: e.Text,
		}
	case Unpinned:
		return jsapi.SubjectUnpinned, &jsapi.Unpinned{
			Event: head(jsapi.TypeUnpinned), Account: o.Account, Stream: o.Stream, Consumer: o.Consumer, Domain: o.Domain, Group: group, Reason: e.Text,
		}
	default:
		return "", nil
	}
}

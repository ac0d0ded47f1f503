package sourcing

import (
	"fmt"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// position is how far the target has copied the stream that currently has the name of the source.
func (s *Source) position() stream.Position {
	at := s.to.Copied(s.key)
	if s.recreated || s.identity != "" && at.Ident != "" && at.Ident != s.identity {
		return stream.Position{Ident: s.identity}
	}
	return at
}

// api is the prefix of API requests about the other stream.
func (s *Source) api() string {
	if e := s.config.External; e != nil {
		return s.to.API(e.APIPrefix)
	}
	return s.to.API("")
}

// name is the name of the consumer. It is always the same, so that a consumer that keeps messages is reused.
func (s *Source) name() string {
	id := s.to.Stream + " " + s.to.Client.Account().Name
	if d := s.to.Domain; d != "" {
		id += " " + d
	}
	if s.mirror {
		return "JS_MIRROR_" + jsapi.Hash(id)
	}
	return "JS_SRC_" + jsapi.Hash(id+" "+s.key)
}

// request requests a consumer that starts after the last message that was copied.
func (s *Source) request(now int64) {
	s.at, s.next, s.taken, s.stalled, s.stalls = s.position(), 1, 0, "", 0
	s.due = now + min(answerMin<<min(s.tries, 10), answerMax)
	if c := s.config.Consumer; c != nil { // created by the user: after a reset, it delivers everything again that was not acknowledged
		s.send(s.api()+".CONSUMER.RESET."+s.config.Name+"."+c.Name, nil)
		return
	}
	deliver := "$JS.S"
	if s.mirror {
		deliver = "$JS.M"
	}
	if e := s.config.External; e != nil && e.DeliverPrefix != "" {
		deliver = e.DeliverPrefix
	}
	deliver += "." + token()
	if s.config.External.Relayed() {
		s.subscribe(deliver) // the program that relays the messages cannot see yet whether there is a subscriber
	}
	q := jsapi.CreateConsumerRequest{Stream: s.config.Name, Config: s.consumerConfig(deliver)}
	to := s.api() + ".CONSUMER.CREATE." + s.config.Name
	if q.Config.FilterSubject != "" {
		to += "." + q.Config.Name + "." + q.Config.FilterSubject
	}
	s.send(to, jsapi.Encode(&q))
}

// send sends a request, whose answer goes to answered.
func (s *Source) send(to string, body []byte) {
	var header []byte
	if !s.old {
		header = fmt.Appendf(nil, "NATS/1.0\r\n%s: %d\r\n", jsapi.HdrRequiredAPILevel, jsapi.APILevel)
		if !s.mirror {
			header = fmt.Appendf(header, "%s: %s\r\n", jsapi.HdrStreamIdentity, s.at.Ident)
		}
		header = append(header, "\r\n"...)
	}
	reply := replySubject()
	s.reply = reply
	s.answer = s.to.Client.Subscribe(reply, "", func(m *local.Msg) {
		var a jsapi.ConsumerResponse
		if len(m.Payload) == 0 {
			a.Error = jsapi.ErrSourceConsumerSetupFailed.With("no server answers requests at " + s.api())
		} else if err := jsapi.Decode(m.Payload, &a, false); err != nil {
			a.Error = err
		}
		identity := string(wire.Field(m.Header, jsapi.HdrStreamIdentity))
		s.to.Do(func() { s.answered(reply, identity, &a) })
	})
	s.to.Client.Request(to, reply, header, body)
}

func (s *Source) consumerConfig(deliver string) jsapi.ConsumerConfig {
	label := "_nats.src."
	if s.mirror {
		label = "_nats.mirror."
	}
	c := jsapi.ConsumerConfig{
		Name: s.name(), DeliverSubject: deliver, AckPolicy: jsapi.AckNone, AckWait: 22 * time.Hour, MaxDeliver: 1,
		FlowControl: true, Heartbeat: time.Second, InactiveThreshold: time.Duration(silenceMax), Direct: true, Sourcing: !s.old,
		FilterSubject: s.config.FilterSubject,
		Metadata:      map[string]string{label + "stream": s.to.Stream, label + "acc": s.to.Client.Account().Name},
	}
	if d := s.to.Domain; d != "" {
		c.Metadata[label+"domain"] = d
	}
	if s.old {
		c.Name += "_" + token()
	}
	switch {
	case s.at.Seq > 0:
		c.DeliverPolicy, c.OptStartSeq = jsapi.DeliverByStartSequence, s.at.Seq+1
	case s.config.OptStartSeq > 0:
		c.DeliverPolicy, c.OptStartSeq = jsapi.DeliverByStartSequence, s.config.OptStartSeq
	case s.config.OptStartTime != nil:
		c.DeliverPolicy, c.OptStartTime = jsapi.DeliverByStartTime, s.config.OptStartTime
	}
	for _, t := range s.subjects {
		c.FilterSubjects = append(c.FilterSubjects, t.from)
	}
	if len(c.FilterSubjects) == 1 {
		c.FilterSubject, c.FilterSubjects = c.FilterSubjects[0], nil
	}
	return c
}

// answered subscribes to the messages of the consumer, if the response contains one.
func (s *Source) answered(reply, identity string, a *jsapi.ConsumerResponse) {
	if s.reply != reply {
		return // there is a later request
	}
	s.answer.Unsubscribe()
	s.answer, s.reply = nil, ""
	now := s.to.Now()
	if a.Error != nil || a.ConsumerInfo == nil || a.Config == nil {
		s.refused(now, a.Error)
		return
	}
	deliver := a.Config.DeliverSubject
	if c := s.config.Consumer; c != nil {
		if a.Config.AckPolicy != jsapi.AckFlowControl {
			why := jsapi.ErrSourceConsumerRequiresAckFC
			if s.mirror {
				why = jsapi.ErrMirrorConsumerRequiresAckFC
			}
			s.refused(now, why)
			return
		}
		deliver = c.DeliverSubject // the other account may export it under another name
	}
	if !subject.ValidLiteral(deliver) || identity != "" && !subject.Fits(identity) { // any client may have answered
		s.refused(now, jsapi.ErrSourceConsumerSetupFailed.With("the answer has an invalid deliver subject or stream identity"))
		return
	}
	if identity != "" && !s.mirror {
		if s.at.Ident != "" && s.at.Ident != identity {
			s.at.Seq = 0
		}
		s.identity, s.at.Ident = identity, identity
	}
	s.consumer, s.err, s.recreated = a.Name, nil, false
	s.active = now
	s.setLag(a.NumPending)
	s.due = now + s.silence()
	if s.sub == nil {
		s.subscribe(deliver)
	}
}

// subscribe subscribes to the messages of the consumer.
func (s *Source) subscribe(deliver string) {
	s.sub = sublist.NewSub(s, []byte(deliver), nil, nil)
	account := s.to.Client.Account()
	account.Subscribe(s.sub)
	account.Tell(false)
}

// refused changes the request if that may help, otherwise it repeats it later.
func (s *Source) refused(now int64, why *jsapi.Error) {
	if why == nil {
		why = jsapi.ErrSourceConsumerSetupFailed.With("the answer has no consumer")
	}
	is := func(err *jsapi.Error) bool { return why.ErrCode == err.ErrCode }
	switch {
	case is(jsapi.ErrConsumerStreamIdentityMismatch) && !s.recreated:
		s.warn(fmt.Sprintf("copies its source %q again from the start: that stream was deleted and created again", s.config.Name))
		s.recreated, s.identity = true, ""
	case !s.old && (is(jsapi.ErrRequiredApiLevel) || is(jsapi.ErrInvalidJSON)):
		s.old = true
	default:
		s.err = why
		s.retry(now)
		return
	}
	s.Stop()
	s.request(now)
}

package sourcing

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"dunlin/internal/core/mapping"
	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Host runs the stream into which messages are copied.
type Host interface {
	// Receive adds messages to the host's queue, and makes its goroutine process them. It returns how many were added.
	// The goroutines of publishers call it.
	Receive(from *Source, run []wire.Msg, sub *sublist.Sub, b *sublist.Batch) int
	// Do makes the host's goroutine call run, unless the host ends first. Any goroutine may call it.
	Do(run func())

	// Only the host's goroutine calls the following methods.

	Now() int64
	// Copied is how far a source has been copied.
	Copied(key string) stream.Position
	// Propose proposes a command, and calls applied with its outcome. If it returns an error, the command will never be
	// applied.
	Propose(command []byte, applied func(*stream.Outcome)) *jsapi.Error
	// AfterProposed calls run once everything that was proposed before has been applied.
	AfterProposed(run func())
	// Send publishes a message that has only a header.
	Send(subject, header []byte)
}

// Target is the stream into which messages are copied.
type Target struct {
	Host
	Stream, Domain string
	Client         *local.Client // of the stream's account
	// API returns the prefix of API subjects for a prefix in a configuration; "" means the account's own streams.
	API func(external string) string
	Log *slog.Logger
}

// Source copies the messages of another stream.
type Source struct {
	to       *Target
	config   *jsapi.StreamSource
	text     string // the configuration as JSON
	mirror   bool
	key      string // identifies the source in the target's record of what was copied; "" for a mirror
	subjects []transform

	identity  string // of the other stream, if its server sends one
	recreated bool   // the other stream was deleted and created again
	old       bool   // the server there does not support the current API

	answer *local.Subscription // to the pending request for a consumer
	reply  string              // its subject
	sub    *sublist.Sub        // of the deliver subject; nil while there is no consumer

	consumer string
	due      int64 // when to request a consumer, or to stop waiting; 0: never
	tries    int   // since the last message
	next     uint64
	at       stream.Position // of the last message in a command
	taken    int             // messages in the command that is being built
	lag      uint64
	reached  bool   // the consumer has had nothing left to send
	goal     uint64 // the last message that it had sent when that first happened
	active   int64  // when the consumer last sent anything; 0: never
	err      *jsapi.Error
	stalled  string // the subject on which the consumer is still waiting for an answer to flow control
	stalls   int    // how many heartbeats have reported it
}

// transform changes the subjects of messages that match its source.
type transform struct {
	from string
	to   *mapping.Transform // nil: the subject stays
}

const (
	silenceMax = int64(10 * time.Second) // heartbeats come each second
	answerMin  = int64(time.Second)      // how long the first request waits for its response
	answerMax  = int64(10 * time.Second)
	retryMin   = int64(200 * time.Millisecond)
	retryMax   = int64(30 * time.Second)
	retryFull  = int64(time.Second) // if the target had no space
	// relayedMax replaces silenceMax and retryMax for messages that a program relays. That program may have been
	// restarted, and a person is waiting for it.
	relayedMax = int64(3 * time.Second)
)

// New returns a source that begins to copy at the next call of Tend.
func New(to *Target, config *jsapi.StreamSource, mirror bool) (*Source, error) {
	s := &Source{to: to, config: config, text: string(jsapi.Encode(config)), mirror: mirror, due: to.Now()}
	if !mirror {
		s.key = config.Key()
	}
	for _, t := range config.SubjectTransforms {
		as := transform{from: cmp.Or(t.Source, ">")}
		if t.Destination != "" {
			var err error
			if as.to, err = mapping.NewTransform(as.from, t.Destination); err != nil {
				return nil, err
			}
		}
		s.subjects = append(s.subjects, as)
	}
	return s, nil
}

// Copies reports whether s corresponds to a configuration.
func (s *Source) Copies(config *jsapi.StreamSource, mirror bool) bool {
	return s.mirror == mirror && s.text == string(jsapi.Encode(config))
}

// Mirror reports whether the target is a mirror of the other stream.
func (s *Source) Mirror() bool { return s.mirror }

// CaughtUp reports whether the target has, at some time, had all messages of the other stream.
func (s *Source) CaughtUp() bool { return s.reached && s.to.Copied(s.key).Seq >= s.goal }

// setLag records how many messages follow the last one that was received.
func (s *Source) setLag(lag uint64) {
	if s.lag = lag; lag == 0 && !s.reached {
		s.reached, s.goal = true, s.at.Seq
	}
}

// Of reports whether s copies the stream with this name in its own account.
func (s *Source) Of(name string) bool { return s.config.Name == name && s.config.External == nil }

// Due is when Tend next has something to do; 0: never.
func (s *Source) Due() int64 { return s.due }

// Tend requests a consumer if that is due, or if the last one has fallen silent.
func (s *Source) Tend(now int64) {
	if s.due == 0 || now < s.due {
		return
	}
	if s.consumer != "" && now < s.active+s.silence() {
		s.due = s.active + s.silence()
		return
	}
	if s.reply != "" {
		s.err = jsapi.ErrSourceConsumerSetupFailed.With(fmt.Sprintf("no answer to requests at %s; is the stream's server running, and its API imported?", s.api()))
		s.tries++
	}
	s.Stop()
	s.request(now)
}

// silence is how long a consumer may send nothing.
func (s *Source) silence() int64 {
	if s.config.External.Relayed() {
		return relayedMax
	}
	return silenceMax
}

// Restart makes Tend request a new consumer immediately.
func (s *Source) Restart() {
	s.Stop()
	s.due, s.tries = s.to.Now(), 0
}

// Stop stops copying for now. The consumer remains, for the next leader of the target.
func (s *Source) Stop() {
	if s.answer != nil {
		s.answer.Unsubscribe()
	}
	if s.sub != nil {
		account := s.to.Client.Account()
		account.Unsubscribe(s.sub)
		account.Tell(false)
	}
	s.answer, s.sub, s.reply, s.consumer, s.due = nil, nil, "", "", 0
}

// Delete stops copying permanently, and deletes the consumer, because it may keep messages in the other stream.
func (s *Source) Delete() {
	name := s.consumer
	s.Stop()
	if s.config.Consumer != nil {
		return // the user has created it
	}
	if name == "" {
		name = s.name()
	}
	s.to.Client.Request(s.api()+".CONSUMER.DELETE."+s.config.Name+"."+name, replySubject(), nil, nil)
}

// retry requests a new consumer later, with increasing delays.
func (s *Source) retry(now int64) {
	longest := retryMax
	if s.config.External.Relayed() {
		longest = relayedMax
	}
	s.retryAfter(now, min(retryMin<<min(s.tries, 10), longest))
	s.tries++
}

// retryAfter varies the delay, so that sources that failed together do not retry together.
func (s *Source) retryAfter(now, delay int64) {
	s.Stop()
	s.due = now + delay/2 + rand.Int64N(delay)
}

// Info is what the API reports about the source.
func (s *Source) Info() *jsapi.SourceInfo {
	i := &jsapi.SourceInfo{
		Name: s.config.Name, External: s.config.External, Lag: s.lag, Active: -1, Error: s.err,
		FilterSubject: s.config.FilterSubject, SubjectTransforms: s.config.SubjectTransforms,
	}
	if !s.mirror {
		i.Seq = s.position().Seq
	}
	if s.active > 0 {
		i.Active = time.Duration(max(0, s.to.Now()-s.active))
	}
	return i
}

func (s *Source) warn(what string) {
	s.to.Log.Warn(fmt.Sprintf("Stream %q of account %q %s", s.to.Stream, s.to.Client.Account().Name, what))
}

// token returns a unique subject token.
func token() string { return jsapi.NewID(rand.IntN)[:8] }

func replySubject() string { return "$JSC.R." + token() }

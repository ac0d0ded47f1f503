package jsapi

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"dunlin/internal/proto/subject"
)

func streamMirror(c *StreamConfig, scope *StreamScope) *Error {
	if c.Mirror == nil {
		return nil
	}
	switch {
	case c.FirstSeq > 0:
		return ErrMirrorWithFirstSeq
	case len(c.Subjects) > 0:
		return ErrMirrorWithSubjects
	case len(c.Sources) > 0:
		return ErrMirrorWithSources
	case c.AllowMsgCounter:
		return ErrMirrorWithCounters
	case c.AllowAtomic:
		return ErrMirrorWithAtomicPublish
	case c.AllowBatched:
		return ErrMirrorWithBatchPublish
	case c.AllowMsgSchedules:
		return ErrMirrorWithMsgSchedules
	}
	return checkSource(c, c.Mirror, scope, &mirrorErrors)
}

func streamSources(c *StreamConfig, scope *StreamScope) *Error {
	if len(c.Sources) > 0 && c.AllowMsgSchedules {
		return ErrSourceWithMsgSchedules
	}
	keys := make(map[string]bool, len(c.Sources))
	for i, s := range c.Sources {
		if s == nil {
			return ErrSourceInvalidStreamName
		}
		if err := checkSource(c, s, scope, &sourceErrors); err != nil {
			return err
		}
		key := s.Key()
		if keys[key] && !scope.hasTwice(c.Name, key) {
			return ErrSourceDuplicateDetected
		}
		keys[key] = true
		for _, before := range c.Sources[:i] {
			switch {
			case s.Name != before.Name || !reflect.DeepEqual(s.External, before.External):
			case s.Consumer != nil && before.Consumer != nil && s.Consumer.Name == before.Consumer.Name:
				return ErrSourceDurableConsumerDuplicateDetected
			}
		}
	}
	return nil
}

// hasTwice reports whether a stream that exists, or is being restored, may keep two spellings of one source. Earlier
// versions accepted them.
func (s *StreamScope) hasTwice(stream, key string) bool {
	same := 0
	if old := s.stream(stream); old != nil {
		for _, other := range old.Sources {
			if other.Key() == key {
				same++
			}
		}
	}
	return same > 1 || s.Restoring
}

// Key distinguishes the sources of a stream, however they were written. The stream stores how far it has copied each
// source under this key, and it appears in [HdrStreamSource], in nats-server's form.
func (s *StreamSource) Key() string {
	name, filters, destinations := s.Name, cmp.Or(s.FilterSubject, ">"), ">"
	if s.External != nil {
		name += ":" + Hash(s.External.APIPrefix)
	}
	if s.Consumer != nil {
		name += ":C=" + Hash(s.Consumer.Name)
	}
	if len(s.SubjectTransforms) > 0 {
		var from, to []string
		for _, t := range s.SubjectTransforms {
			from, to = append(from, cmp.Or(t.Source, ">")), append(to, cmp.Or(t.Destination, ">"))
		}
		filters, destinations = strings.Join(from, "\f"), strings.Join(to, "\f")
	}
	return name + " " + filters + " " + destinations
}

// copyErrors are the errors for mirrors or those for sources.
type copyErrors struct {
	name, filters, transformSource, transform, overlap, consumer, msgSize *Error
	filter                                                                string
}

var mirrorErrors = copyErrors{
	ErrMirrorInvalidStreamName, ErrMirrorMultipleFiltersNotAllowed, ErrMirrorInvalidSubjectFilter, ErrMirrorInvalidTransformDestination,
	ErrMirrorOverlappingSubjectFilters, ErrMirrorDurableConsumerCfgInvalid, ErrMirrorMaxMessageSizeTooBig,
	"subject filter '%s' for the mirror invalid subject",
}

var sourceErrors = copyErrors{
	ErrSourceInvalidStreamName, ErrSourceMultipleFiltersNotAllowed, ErrSourceInvalidSubjectFilter, ErrSourceInvalidTransformDestination,
	ErrSourceOverlappingSubjectFilters, ErrSourceDurableConsumerCfgInvalid, ErrSourceMaxMessageSizeTooBig,
	"subject filter '%s' for the source: invalid subject",
}

func checkSource(c *StreamConfig, s *StreamSource, scope *StreamScope, errs *copyErrors) *Error {
	switch {
	case !validName(s.Name):
		return errs.name
	case s.FilterSubject != "" && len(s.SubjectTransforms) > 0:
		return errs.filters
	case s.FilterSubject != "" && !subject.Valid(s.FilterSubject):
		return ErrStreamCreate.With(fmt.Sprintf(errs.filter, s.FilterSubject))
	case s.Consumer != nil && !validSourceConsumer(s):
		return errs.consumer
	}
	for i, t := range s.SubjectTransforms {
		if err := checkTransform(t, scope, errs.transformSource, errs.transform); err != nil {
			return err
		}
		for _, before := range s.SubjectTransforms[:i] {
			if a, b := t.Source, before.Source; a == b || subject.Covers(a, b) || subject.Covers(b, a) {
				return errs.overlap // partly overlapping ones are allowed
			}
		}
	}
	if s.External != nil {
		return checkExternal(s.External, scope.Beside)
	}
	if origin := scope.stream(s.Name); origin != nil && c.MaxMsgSize > 0 && c.MaxMsgSize < origin.MaxMsgSize {
		return errs.msgSize
	}
	return nil
}

// validSourceConsumer requires that the start and the filter are set in the consumer, not in s.
func validSourceConsumer(s *StreamSource) bool {
	return validName(s.Consumer.Name) && subject.ValidLiteral(s.Consumer.DeliverSubject) &&
		s.OptStartSeq == 0 && s.OptStartTime == nil && s.FilterSubject == ""
}

func checkExternal(e *ExternalStream, beside bool) *Error {
	switch {
	case e.APIPrefix == "$JS.API" && !beside:
		return ErrStreamExternalApiOverlap.With(e.APIPrefix, "$JS.API")
	case e.APIPrefix != "" && !subject.ValidLiteral(e.APIPrefix):
		return invalid("stream external api prefix %q must be a valid subject without wildcards", e.APIPrefix)
	case e.DeliverPrefix != "" && !subject.ValidLiteral(e.DeliverPrefix):
		return ErrStreamInvalidExternalDeliverySubj.With(e.DeliverPrefix)
	}
	return nil
}

func (s *StreamScope) stream(name string) *StreamConfig {
	if s.Others == nil {
		return nil
	}
	return s.Others.Named(name)
}

// copied returns the sources of c, and its mirror, that are streams of the same account.
func (c *StreamConfig) copied() (sources []*StreamSource) {
	for _, s := range append([]*StreamSource{c.Mirror}, c.Sources...) {
		if s != nil && (s.External == nil || s.External.APIPrefix == "") {
			sources = append(sources, s)
		}
	}
	return sources
}

// takes reports whether messages with a subject that matches filter are copied without a change to the subject.
func (s *StreamSource) takes(filter string) bool {
	if len(s.SubjectTransforms) == 0 {
		return s.FilterSubject == "" || subject.Overlap(s.FilterSubject, filter)
	}
	return slices.ContainsFunc(s.SubjectTransforms, func(t SubjectTransform) bool {
		return t.Destination == "" && (t.Source == "" || subject.Overlap(t.Source, filter))
	})
}

// streamCycle follows the sources of c, their sources, and so on. In a cycle, messages would be copied for ever. Like
// nats-server, it also refuses a second path to a stream unless a filter excludes what clients publish to the stream
// that copies.
func streamCycle(c *StreamConfig, scope *StreamScope) *Error {
	type visit struct {
		*StreamConfig
		through []*StreamSource // from c to this stream
	}
	seen := map[string]bool{}
	for left := []visit{{StreamConfig: c}}; len(left) > 0; left = left[1:] {
		at := left[0]
		if seen[at.Name] {
			continue // a stream may be copied twice
		}
		seen[at.Name] = true
		for _, s := range at.copied() {
			if !seen[s.Name] {
				if origin := scope.stream(s.Name); origin != nil {
					left = append(left, visit{origin, append(slices.Clip(at.through), s)})
				}
				continue
			}
			filter := s.FilterSubject
			published := func(own string) bool { return subject.Overlap(own, filter) }
			stopped := func(before *StreamSource) bool { return !before.takes(filter) }
			if filter == "" || s == at.Mirror || slices.ContainsFunc(at.Subjects, published) ||
				s.Name == c.Name && !slices.ContainsFunc(at.through, stopped) {
				return invalid("detected cycle")
			}
		}
	}
	return nil
}

// mirrorDirect lets a mirror answer direct gets if the original stream does.
func mirrorDirect(c *StreamConfig, scope *StreamScope) *Error {
	if c.Mirror == nil {
		if c.MirrorDirect {
			return invalid("stream has no mirror but does have mirror direct")
		}
		return nil
	}
	origin := scope.stream(c.Mirror.Name)
	if origin == nil || c.Mirror.External != nil || origin.AllowDirect == c.MirrorDirect {
		return nil
	}
	if err := scope.pedantic("origin stream has direct get set, mirror has it disabled"); err != nil {
		return err
	}
	c.MirrorDirect = origin.AllowDirect
	return nil
}

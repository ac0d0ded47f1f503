package jsapi

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"dunlin/internal/proto/subject"
)

const (
	nameBytesMax        = 255
	descriptionBytesMax = 4 << 10
	metadataBytesMax    = 128 << 10
	replicasMax         = 5
	windowMin           = 100 * time.Millisecond
	duplicatesDefault   = 2 * time.Minute
	markerTTLMin        = time.Second
)

// StreamScope is what the rules need to know besides the configuration of the stream.
type StreamScope struct {
	Pedantic      bool           // refuse what would otherwise be corrected
	Clustered     bool           // streams can have more than one replica
	Beside        bool           // calls without a domain go to other servers, so a stream can copy from theirs
	Restoring     bool           // the configuration comes from a backup
	DuplicatesMax time.Duration  // of the server; 0: no limit
	Limits        *AccountLimits // nil: none
	// Others are the streams of the account, possibly including this one.
	Others AccountStreams
	// Transform reports what is wrong with a transform of subjects.
	Transform func(source, destination string) error
}

// AccountStreams finds the streams of an account. No two of them have the same name.
type AccountStreams interface {
	// Named returns a stream, or nil.
	Named(name string) *StreamConfig
	// Overlapping returns the streams with a subject that overlaps one of the given ones.
	Overlapping(subjects []string) []*StreamConfig
	// Count returns how many streams have a number of replicas; for 0, how many streams there are.
	Count(replicas int) int
}

func (s *StreamScope) pedantic(text string) *Error {
	if s.Pedantic {
		return ErrPedantic.With(text)
	}
	return nil
}

type streamRule func(*StreamConfig, *StreamScope) *Error

// streamRules are in the order in which nats-server checks them: clients see the first error.
var streamRules = []streamRule{
	streamName, streamTexts, streamLimits, streamReplicas, streamAges, persistMode, streamCounter,
	deleteMarkers, streamSchedules, streamRollup, streamMirror, streamSources, streamCycle,
	streamSubjects, streamRepublish, streamTransform, streamPlacement, streamDeadLetter,
}

// CheckStream sets the defaults of a new stream and reports the first rule that it breaks.
func CheckStream(c *StreamConfig, scope *StreamScope) *Error {
	if err := first(streamCount(c, scope), applyRules(c, scope)); err != nil {
		return err
	}
	if c.Sealed && !scope.Restoring {
		return invalid("stream configuration for create can not be sealed")
	}
	if c.Sealed {
		c.seal()
	}
	return first(mirrorDirect(c, scope), streamAmongOthers(c, scope), streamStorage(c, scope))
}

// streamStorage refuses a stream that could never store a message, because the account has no storage of its type.
func streamStorage(c *StreamConfig, scope *StreamScope) *Error {
	if scope.Limits.Bytes(c) == 0 {
		return ErrExceeded(c.Storage)
	}
	return nil
}

// seal turns off the settings that remove messages.
func (c *StreamConfig) seal() {
	c.MaxAge, c.Discard, c.DenyDelete, c.DenyPurge, c.AllowRollup = 0, DiscardNew, true, true, false
}

// CheckStreamAlone sets the defaults of c and checks the rules that do not depend on anything else.
func CheckStreamAlone(c *StreamConfig, scope *StreamScope) *Error { return applyRules(c, scope) }

// CheckStreamUpdate does the same for c, which is to replace old.
func CheckStreamUpdate(c, old *StreamConfig, scope *StreamScope) *Error {
	if err := applyRules(c, scope); err != nil {
		return err
	}
	if c.Replicas > 1 && !scope.Clustered {
		return ErrStreamReplicasNotSupported
	}
	if err := streamChange(c, old); err != nil {
		return err
	}
	if c.AllowMsgCounter && c.AllowMsgTTL && !old.AllowMsgTTL { // switched on by subject_delete_marker_ttl
		return invalid("counter stream cannot use message TTLs")
	}
	if c.Sealed && !old.Sealed {
		c.seal()
	}
	if c.Mirror != nil {
		if err := mirrorDirect(c, scope); err != nil {
			return err
		}
	}
	if err := streamAmongOthers(c, scope); err != nil || c.Replicas == old.Replicas {
		return err
	}
	return streamStorage(c, scope) // it may be in another tier now
}

func applyRules(c *StreamConfig, scope *StreamScope) *Error {
	for _, rule := range streamRules {
		if err := rule(c, scope); err != nil {
			return err
		}
	}
	c.Metadata = stampLevel(c.Metadata, c.requiredLevel())
	return nil
}

func invalid(format string, args ...any) *Error {
	return ErrStreamInvalidConfig.With(fmt.Sprintf(format, args...))
}

// invalidSubject is the error for a subject or filter that is not subject.Valid.
func invalidSubject(s string) *Error {
	if len(s) > subject.LenMax {
		return invalid("invalid subject: %v", errTooLong)
	}
	return invalid("invalid subject")
}

var errTooLong = fmt.Errorf("a subject may have at most %d bytes", subject.LenMax)

// checkDestination reports what is wrong with a transform whose source is valid.
func (s *StreamScope) checkDestination(source, destination string) error {
	if len(destination) > subject.LenMax {
		return errTooLong
	}
	return s.Transform(source, destination)
}

// SameStream reports whether a new request matches the existing stream.
func SameStream(a, b *StreamConfig) bool {
	x, y := *a, *b
	x.Metadata, y.Metadata = ownMetadata(a.Metadata), ownMetadata(b.Metadata)
	return sameStored(&x, &y)
}

// sameStored reports whether two configurations are equal in the form in which they are stored, where an empty list is
// the same as none.
func sameStored(a, b any) bool { return bytes.Equal(Encode(a), Encode(b)) }

// validName checks the name of a stream or consumer, which must be a single token.
func validName(name string) bool {
	return subject.ValidLiteral(name) && subject.Tokens(name) == 1 && !strings.ContainsAny(name, "*>")
}

func streamName(c *StreamConfig, _ *StreamScope) *Error {
	switch {
	case strings.ContainsAny(c.Name, `/\`):
		return ErrStreamNameContainsPathSeparators
	case !validName(c.Name):
		return invalid(`stream name is required and can not contain '.', '*', '>', '\', '/'`)
	case len(c.Name) > nameBytesMax:
		return invalid("stream name is too long, maximum allowed is %d", nameBytesMax)
	}
	return nil
}

func streamTexts(c *StreamConfig, _ *StreamScope) *Error {
	if len(c.Description) > descriptionBytesMax {
		return invalid("stream description is too long, maximum allowed is %d", descriptionBytesMax)
	}
	if metadataSize(c.Metadata) > metadataBytesMax {
		return invalid("stream metadata exceeds maximum size of %d bytes", metadataBytesMax)
	}
	return nil
}

// limit normalises all ways of writing "no limit" to -1.
func limit[T int | int32 | int64](v *T, name string, scope *StreamScope) *Error {
	if *v < -1 {
		if err := scope.pedantic(name + " must be set to -1"); err != nil {
			return err
		}
	}
	if *v <= 0 {
		*v = -1
	}
	return nil
}

func streamLimits(c *StreamConfig, scope *StreamScope) *Error {
	return first(
		limit(&c.MaxMsgs, "max_msgs", scope),
		limit(&c.MaxMsgsPer, "max_msgs_per_subject", scope),
		limit(&c.MaxBytes, "max_bytes", scope),
		limit(&c.MaxMsgSize, "max_msg_size", scope),
		limit(&c.MaxConsumers, "max_consumers", scope),
	)
}

func first(errs ...*Error) *Error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

func streamReplicas(c *StreamConfig, _ *StreamScope) *Error {
	switch {
	case c.Replicas == 0:
		c.Replicas = 1
	case c.Replicas < 0:
		return ErrReplicasCountCannotBeNegative
	case c.Replicas > replicasMax:
		return invalid("maximum replicas is %d", replicasMax)
	}
	return nil
}

func streamAges(c *StreamConfig, scope *StreamScope) *Error {
	if c.Duplicates == 0 && c.Mirror == nil && len(c.Sources) == 0 {
		c.Duplicates = duplicatesDefault
		if scope.DuplicatesMax > 0 && c.Duplicates > scope.DuplicatesMax {
			if err := scope.pedantic("duplicate window limits are higher than current limits"); err != nil {
				return err
			}
			c.Duplicates = scope.DuplicatesMax
		}
		if c.MaxAge > 0 && c.Duplicates > c.MaxAge {
			if err := scope.pedantic("duplicate window cannot be bigger than max age"); err != nil {
				return err
			}
			c.Duplicates = c.MaxAge
		}
	}
	switch {
	case c.MaxAge < 0:
		return invalid("max age can not be negative")
	case c.MaxAge > 0 && c.MaxAge < windowMin:
		return invalid("max age needs to be >= 100ms")
	case c.Duplicates < 0:
		return invalid("duplicates window can not be negative")
	case c.MaxAge > 0 && c.Duplicates > c.MaxAge:
		return invalid("duplicates window can not be larger then max age")
	case scope.DuplicatesMax > 0 && c.Duplicates > scope.DuplicatesMax:
		return invalid("duplicates window can not be larger then server limit of %v", scope.DuplicatesMax)
	case c.Duplicates > 0 && c.Duplicates < windowMin:
		return invalid("duplicates window needs to be >= 100ms")
	case c.DiscardNewPer && c.Discard != DiscardNew:
		return invalid("discard new per subject requires discard new policy to be set")
	case c.DiscardNewPer && c.MaxMsgsPer <= 0:
		return invalid("discard new per subject requires max msgs per subject > 0")
	}
	return nil
}

func persistMode(c *StreamConfig, _ *StreamScope) *Error {
	if c.PersistMode != PersistAsync {
		return nil
	}
	switch {
	case c.Storage != FileStorage:
		return invalid("async persist mode is only supported on file storage")
	case c.Replicas > 1:
		return invalid("async persist mode is not supported on replicated streams")
	case c.AllowAtomic:
		return invalid("async persist mode is not supported with atomic batch publish")
	}
	return nil
}

func streamCounter(c *StreamConfig, _ *StreamScope) *Error {
	if !c.AllowMsgCounter {
		return nil
	}
	switch {
	case c.Discard == DiscardNew:
		return invalid("counter stream cannot use discard new")
	case c.AllowMsgTTL:
		return invalid("counter stream cannot use message TTLs")
	case c.AllowMsgSchedules:
		return invalid("counter stream cannot use message schedules")
	case c.Retention != RetainLimits:
		return invalid("counter stream can only use limits retention")
	}
	return nil
}

func deleteMarkers(c *StreamConfig, scope *StreamScope) *Error {
	switch {
	case c.DeleteMarkerTTL == 0:
		return nil
	case c.DeleteMarkerTTL < 0:
		return invalid("subject delete marker TTL must not be negative")
	case c.DeleteMarkerTTL < markerTTLMin:
		return invalid("subject delete marker TTL must be at least 1 second")
	case c.Mirror != nil:
		return invalid("subject delete markers forbidden on mirrors")
	case scope.Pedantic && !c.AllowMsgTTL:
		return invalid("subject delete marker cannot be set if message TTLs are disabled")
	case scope.Pedantic && !c.AllowRollup:
		return invalid("subject delete marker cannot be set if roll-ups are disabled")
	}
	c.AllowMsgTTL = true
	forceRollup(c)
	return nil
}

// forceRollup allows rollups for streams that need them. This overrides a setting that denies purging.
func forceRollup(c *StreamConfig) {
	if !c.AllowRollup {
		c.AllowRollup, c.DenyPurge = true, false
	}
}

func streamSchedules(c *StreamConfig, scope *StreamScope) *Error {
	switch {
	case !c.AllowMsgSchedules:
		return nil
	case c.Discard == DiscardNew:
		return invalid("message scheduling cannot use discard new")
	case scope.Pedantic && !c.AllowRollup:
		return invalid("message scheduling cannot be set if roll-ups are disabled")
	}
	forceRollup(c)
	return nil
}

func streamRollup(c *StreamConfig, _ *StreamScope) *Error {
	if c.DenyPurge && c.AllowRollup {
		return invalid("roll-ups require the purge permission")
	}
	return nil
}

// reserved subjects belong to the server. If a stream with such a subject acknowledged messages, it would respond to
// requests that are meant for somebody else.
var reserved = []struct{ subject, but, api string }{
	{"$JS.>", "$JS.EVENT.>", "jetstream"},
	{"$JSC.>", "", "jetstream"},
	{"$NRG.>", "", "jetstream"},
	{"$SYS.>", "$SYS.ACCOUNT.>", "system"},
}

func streamSubjects(c *StreamConfig, _ *StreamScope) *Error {
	if len(c.Subjects) == 0 && c.Mirror == nil && len(c.Sources) == 0 {
		c.Subjects = []string{c.Name}
	}
	for i, s := range c.Subjects {
		if !subject.Valid(s) {
			return invalidSubject(s)
		}
		for _, before := range c.Subjects[:i] {
			if subject.Overlap(before, s) {
				return invalid("subject %q overlaps with %q", before, s)
			}
		}
		switch {
		case s == ">" && !c.NoAck:
			return invalid("capturing all subjects requires no-ack to be true")
		case s == ">" && c.Replicas > 1:
			return invalid("capturing all subjects requires replicas of 1")
		}
		for _, r := range reserved {
			if !c.NoAck && subject.Overlap(s, r.subject) && !(r.but != "" && subject.Covers(r.but, s)) {
				return invalid("subjects that overlap with %s api require no-ack to be true", r.api)
			}
		}
	}
	return nil
}

// implicitRepublish returns what a republish from ">" to ">" stands for if a transform renames all of the stream's
// messages: their stored subjects. Otherwise it returns "".
func (c *StreamConfig) implicitRepublish() string {
	r, t := c.Republish, c.SubjectTransform
	if r.Destination != ">" || cmp.Or(r.Source, ">") != ">" || t == nil || !slices.Equal(c.Subjects, []string{t.Source}) {
		return ""
	}
	return t.Destination
}

func streamRepublish(c *StreamConfig, scope *StreamScope) *Error {
	r := c.Republish
	if r == nil {
		return nil
	}
	if r.Source == "" {
		if err := scope.pedantic("republish source can not be empty"); err != nil {
			return err
		}
		c.Republish = &Republish{">", r.Destination, r.HeadersOnly}
		r = c.Republish
	}
	if stored := c.implicitRepublish(); stored != "" {
		if err := scope.pedantic("implicit republish based on subject transform"); err != nil {
			return err
		}
		c.Republish = &Republish{stored, stored, r.HeadersOnly}
		r = c.Republish
	}
	for _, s := range c.Subjects {
		if subject.Overlap(r.Destination, s) {
			return invalid("stream configuration for republish destination forms a cycle")
		}
	}
	if r.Destination != "" && (!subject.Valid(r.Source) || scope.checkDestination(r.Source, r.Destination) != nil) {
		return invalid("stream configuration for republish with transform from '%s' to '%s' not valid", r.Source, r.Destination)
	}
	return nil
}

func streamTransform(c *StreamConfig, scope *StreamScope) *Error {
	if c.SubjectTransform == nil {
		return nil
	}
	return checkTransform(*c.SubjectTransform, scope, ErrStreamTransformInvalidSource, ErrStreamTransformInvalidDestination)
}

// checkTransform treats an empty source as all subjects, and an empty destination as no change.
func checkTransform(t SubjectTransform, scope *StreamScope, source, destination *Error) *Error {
	if t.Source != "" && !subject.Valid(t.Source) {
		return source.With("invalid subject " + t.Source)
	}
	if t.Destination == "" {
		return nil
	}
	if t.Source == "" {
		t.Source = ">"
	}
	if err := scope.checkDestination(t.Source, t.Destination); err != nil {
		return destination.With(err)
	}
	return nil
}

func streamPlacement(c *StreamConfig, _ *StreamScope) *Error {
	switch p := c.Placement; {
	case p == nil:
	case p.Preferred != "":
		return invalid("preferred server not permitted in placement")
	case p.Cluster == "" && p.Tags == nil:
		c.Placement = nil
	}
	return nil
}

// streamBytes checks the account's requirements for the size of a stream.
func streamBytes(c *StreamConfig, limits *AccountLimits) *Error {
	if limits == nil {
		return nil
	}
	most, all, tooMuch := limits.StorageMaxStreamBytes, limits.MaxStorage, ErrStorageResourcesExceeded
	if c.Storage == MemoryStorage {
		most, all, tooMuch = limits.MemoryMaxStreamBytes, limits.MaxMemory, ErrMemoryResourcesExceeded
	}
	switch {
	case limits.MaxBytesRequired && c.MaxBytes <= 0:
		return ErrStreamMaxBytesRequired
	case all >= 0 && c.MaxBytes > all:
		return tooMuch
	case most > 0 && c.MaxBytes > most:
		return ErrStreamMaxStreamBytesExceeded
	}
	return nil
}

func streamCount(c *StreamConfig, scope *StreamScope) *Error {
	limits := scope.Limits.For(c.Replicas)
	if limits == nil || limits.MaxStreams <= 0 || scope.Others == nil {
		return nil
	}
	tier := 0
	if len(scope.Limits.Tiers) > 0 {
		tier = max(1, c.Replicas)
	}
	n := scope.Others.Count(tier)
	if old := scope.stream(c.Name); old != nil && (tier == 0 || max(1, old.Replicas) == tier) {
		n--
	}
	if n >= limits.MaxStreams {
		return ErrMaximumStreamsLimit
	}
	return nil
}

func streamAmongOthers(c *StreamConfig, scope *StreamScope) *Error {
	if !scope.Limits.Covers(c.Replicas) {
		return ErrNoLimits
	}
	if err := streamBytes(c, scope.Limits.For(c.Replicas)); err != nil {
		return err
	}
	if c.Replicas > 1 && !scope.Clustered {
		return ErrStreamReplicasNotSupported
	}
	if scope.Others == nil {
		return nil
	}
	for _, other := range scope.Others.Overlapping(c.Subjects) {
		if other.Name != c.Name {
			return ErrStreamSubjectOverlap
		}
	}
	return nil
}

func streamChange(c, old *StreamConfig) *Error {
	switch {
	case c.Name != old.Name:
		return invalid("stream configuration name must match original")
	case c.Storage != old.Storage:
		return invalid("stream configuration update can not change storage type")
	case c.Retention != old.Retention && (c.Retention == RetainWork || old.Retention == RetainWork):
		return invalid("stream configuration update can not change retention policy to/from workqueue")
	case old.Sealed && !c.Sealed:
		return invalid("stream configuration update can not unseal a sealed stream")
	case old.DenyDelete && !c.DenyDelete:
		return invalid("stream configuration update can not cancel deny message deletes")
	case old.DenyPurge && !c.DenyPurge:
		return invalid("stream configuration update can not cancel deny purge")
	case old.AllowMsgSchedules && !c.AllowMsgSchedules:
		return invalid("message schedules can not be disabled")
	case old.AllowMsgTTL && !c.AllowMsgTTL:
		return invalid("message TTL status can not be disabled")
	case old.AllowMsgCounter != c.AllowMsgCounter:
		return invalid("stream configuration update can not change message counter setting")
	case old.PersistMode != c.PersistMode:
		return invalid("stream configuration update can not change persist mode")
	case c.Mirror != nil && !sameMirror(c.Mirror, old.Mirror):
		return ErrStreamMirrorNotUpdatable // without a mirror, it would become an ordinary stream
	}
	return nil
}

// sameMirror treats an empty list of transforms like a missing one: a stored configuration does not keep the difference.
func sameMirror(a, b *StreamSource) bool {
	if b == nil || !sameTime(a.OptStartTime, b.OptStartTime) || !slices.Equal(a.SubjectTransforms, b.SubjectTransforms) {
		return false
	}
	x, y := *a, *b
	x.OptStartTime, y.OptStartTime = nil, nil
	x.SubjectTransforms, y.SubjectTransforms = nil, nil
	return reflect.DeepEqual(x, y)
}

// sameTime compares times regardless of their time zones.
func sameTime(a, b *time.Time) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Equal(*b)
}

package jsapi

import (
	"errors"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"dunlin/internal/proto/subject"
)

// AckWaitDefault is how long a client has to acknowledge a message, unless its consumer sets a time.
const AckWaitDefault = 30 * time.Second

const (
	ackPendingDefault  = 1000
	waitingDefault     = 512
	inactiveDefault    = 5 * time.Second
	pinnedDefault      = 2 * time.Minute
	heartbeatMin       = 100 * time.Millisecond
	ackHeartbeat       = time.Second // for consumers that acknowledge through flow control
	expiresMin         = time.Millisecond
	groupNameBytesMax  = 16
	groupNameCharacter = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789/_=-"
)

// ConsumerScope is what the rules need to know besides the configuration of the consumer. Limits of 0 mean none.
type ConsumerScope struct {
	Pedantic        bool
	Clustered       bool
	Stream          *StreamConfig
	AckPendingMax   int // of server and account
	RequestBatchMax int // of the server
	ConsumersMax    int // of the account, per stream
	ConsumersUsual  int // of the server, if neither stream nor account has a limit
	// Account decides which consumers are in the same tier, and so count towards ConsumersMax; it may be nil.
	Account *AccountLimits
	// Others are the consumers of the stream, possibly including this one.
	Others iter.Seq[*ConsumerConfig]
	// Bound says, for an update, that a client is currently receiving from the push consumer.
	Bound bool
}

func (s *ConsumerScope) pedantic(text string) *Error {
	if s.Pedantic {
		return ErrPedantic.With(text)
	}
	return nil
}

// NameConsumer checks the name in the subject of a create request against the one in the request. If neither has a
// name, the caller generates one.
func NameConsumer(a *Address, r *CreateConsumerRequest) *Error {
	c := &r.Config
	switch {
	case r.Stream != a.Stream:
		return ErrStreamMismatch
	case a.Call == ConsumerDurableCreate && c.Durable == "":
		return ErrConsumerDurableNameNotSet
	case a.Consumer == "" && c.Durable != "":
		return ErrConsumerEphemeralWithDurableName
	case a.Consumer == "":
		return nil
	case c.Durable != "" && c.Durable != a.Consumer:
		return ErrConsumerDurableNameNotMatchSubject
	case a.Filter != "" && len(c.FilterSubjects) > 0:
		return ErrConsumerMultipleFiltersNotAllowed
	case a.Filter != "" && a.Filter != c.FilterSubject:
		return ErrConsumerCreateFilterSubjectMismatch
	}
	c.Name = a.Consumer
	return nil
}

type consumerRule func(*ConsumerConfig, *ConsumerScope) *Error

// consumerRules are in the order in which nats-server checks them.
var consumerRules = []consumerRule{
	consumerMinus, consumerDefaults, consumerLimits, consumerName, consumerReplicas, consumerTexts, ackTimes, ackByFlowControl,
	pushOnly, pullOnWorkQueue, pullOnly, deliverPolicy, consumerFilters, sampling, priorityGroups, orderBy, deadLetter,
}

// CheckConsumer sets the defaults of a new consumer and reports the first rule that it breaks.
func CheckConsumer(c *ConsumerConfig, scope *ConsumerScope) *Error {
	if err := applyConsumerRules(c, scope); err != nil {
		return err
	}
	if c.InactiveThreshold == 0 && c.Durable == "" {
		c.InactiveThreshold = inactiveDefault
	}
	return first(consumerCount(c, scope), onWorkQueue(c, scope))
}

// CheckConsumerAgain checks a repeated request to create the consumer old. The configuration must be unchanged.
func CheckConsumerAgain(c, old *ConsumerConfig, scope *ConsumerScope) *Error {
	if err := applyConsumerRules(c, scope); err != nil {
		return err
	}
	keepEphemeral(c, old)
	if !SameConsumer(c, old.FitTo(scope.Stream)) {
		return ErrConsumerAlreadyExists
	}
	return nil
}

// keepEphemeral gives c the default inactive threshold if old, which it replaces, was created without a durable name.
func keepEphemeral(c, old *ConsumerConfig) {
	if c.InactiveThreshold == 0 && old.Durable == "" && old.InactiveThreshold > 0 {
		c.InactiveThreshold = inactiveDefault
	}
}

// CheckConsumerUpdate is CheckConsumer for c, which is to replace old. An update cannot change the pause, not even by
// omitting it.
func CheckConsumerUpdate(c, old *ConsumerConfig, scope *ConsumerScope) *Error {
	if c.PauseUntil = old.PauseUntil; c.PauseUntil != nil {
		until := c.PauseUntil.UTC()
		c.PauseUntil = &until
	}
	if err := applyConsumerRules(c, scope); err != nil {
		return err
	}
	if c.Push() && old.Push() && c.DeliverSubject != old.DeliverSubject && scope.Bound {
		return ErrConsumerNameExist
	}
	if text := consumerChange(c, old); text != "" {
		return ErrConsumerCreate.With(text)
	}
	keepEphemeral(c, old)
	return onWorkQueue(c, scope)
}

func applyConsumerRules(c *ConsumerConfig, scope *ConsumerScope) *Error {
	for _, rule := range consumerRules {
		if err := rule(c, scope); err != nil {
			return err
		}
	}
	c.Metadata = stampLevel(c.Metadata, c.requiredLevel())
	return nil
}

// SameConsumer reports whether a new request matches the existing consumer. The pause is ignored.
func SameConsumer(a, b *ConsumerConfig) bool {
	x, y := *a, *b
	x.PauseUntil, y.PauseUntil = nil, nil
	x.Metadata, y.Metadata = ownMetadata(a.Metadata), ownMetadata(b.Metadata)
	return sameStored(&x, &y)
}

// consumerMinus replaces negative numbers by the defaults.
func consumerMinus(c *ConsumerConfig, scope *ConsumerScope) *Error {
	if c.MaxDeliver < -1 {
		if err := scope.pedantic("max_deliver must be set to -1"); err != nil {
			return err
		}
	}
	if c.MaxDeliver <= 0 {
		c.MaxDeliver = -1
	}
	if c.MaxAckPending < -1 {
		if err := scope.pedantic("max_ack_pending must be set to -1"); err != nil {
			return err
		}
		c.MaxAckPending = -1
	}
	return first(
		notNegative(&c.MaxWaiting, "max_waiting", scope),
		notNegative(&c.MaxRequestBatch, "max_batch", scope),
		notNegative(&c.MaxRequestExpires, "max_expires", scope),
		notNegative(&c.MaxRequestMaxBytes, "max_bytes", scope),
		notNegative(&c.Heartbeat, "idle_heartbeat", scope),
		notNegative(&c.InactiveThreshold, "inactive_threshold", scope),
		notNegative(&c.PinnedTTL, "priority_timeout", scope),
	)
}

func notNegative[T int | time.Duration](v *T, name string, scope *ConsumerScope) *Error {
	if *v >= 0 {
		return nil
	}
	*v = 0
	return scope.pedantic(name + " must not be negative")
}

func consumerDefaults(c *ConsumerConfig, scope *ConsumerScope) *Error {
	if c.AckWait == 0 && (c.AckPolicy == AckExplicit || c.AckPolicy == AckAll) {
		c.AckWait = AckWaitDefault
	}
	if len(c.BackOff) > 0 && c.AckWait != c.BackOff[0] {
		if err := scope.pedantic("first backoff value has to equal batch AckWait"); err != nil {
			return err
		}
		if c.AckPolicy != AckFlowControl {
			c.AckWait = c.BackOff[0]
		}
	}
	if !c.Push() && c.MaxWaiting == 0 {
		c.MaxWaiting = waitingDefault
	}
	if c.PriorityPolicy == PriorityPinned && c.PinnedTTL == 0 {
		c.PinnedTTL = pinnedDefault
	}
	if c.AckPolicy != AckFlowControl || !c.Push() {
		return nil
	}
	if !c.FlowControl && scope.Pedantic {
		return ErrConsumerAckFCRequiresFC
	}
	if c.Heartbeat != ackHeartbeat && scope.Pedantic {
		return invalid("flow control ack policy heartbeat needs to be %v", ackHeartbeat)
	}
	c.FlowControl, c.Heartbeat = true, ackHeartbeat
	return nil
}

// consumerLimits applies the limits of the stream, then those of the account and the server.
func consumerLimits(c *ConsumerConfig, scope *ConsumerScope) *Error {
	limits := scope.Stream.ConsumerLimits
	if c.MaxAckPending == 0 && limits.MaxAckPending > 0 {
		if err := scope.pedantic("max_ack_pending must be set if it's configured in stream limits"); err != nil {
			return err
		}
		c.MaxAckPending = limits.MaxAckPending
	}
	if c.InactiveThreshold == 0 && limits.InactiveThreshold > 0 {
		if err := scope.pedantic("inactive_threshold must be set if it's configured in stream limits"); err != nil {
			return err
		}
		c.InactiveThreshold = limits.InactiveThreshold
	}
	if c.MaxAckPending == 0 && c.AckPolicy != AckNone {
		c.MaxAckPending = ackPendingDefault
		if scope.AckPendingMax > 0 {
			c.MaxAckPending = min(c.MaxAckPending, scope.AckPendingMax)
		}
	}
	if c.MaxRequestBatch == 0 && scope.RequestBatchMax > 0 {
		if err := scope.pedantic("max_request_batch must be set if it's JetStream limits are set"); err != nil {
			return err
		}
		c.MaxRequestBatch = scope.RequestBatchMax
	}
	for _, most := range []int{limits.MaxAckPending, scope.AckPendingMax} {
		if most > 0 && c.MaxAckPending > most {
			return ErrConsumerMaxPendingAckExcess.With(most)
		}
	}
	switch {
	case limits.InactiveThreshold > 0 && c.InactiveThreshold > limits.InactiveThreshold:
		return ErrConsumerInactiveThresholdExcess.With(limits.InactiveThreshold)
	case scope.RequestBatchMax > 0 && c.MaxRequestBatch > scope.RequestBatchMax:
		return ErrConsumerMaxRequestBatchExceeded.With(scope.RequestBatchMax)
	}
	return nil
}

// Allow reports whether an existing consumer complies with the limits.
func (l ConsumerLimits) Allow(c *ConsumerConfig) bool {
	return (l.MaxAckPending <= 0 || c.MaxAckPending <= l.MaxAckPending) && (l.InactiveThreshold <= 0 || c.InactiveThreshold <= l.InactiveThreshold)
}

func consumerName(c *ConsumerConfig, _ *ConsumerScope) *Error {
	if c.Name == "" {
		c.Name = c.Durable
	}
	switch {
	case strings.ContainsAny(c.Name, `/\`):
		return ErrConsumerNameContainsPathSeparators
	case !validName(c.Name):
		return invalid(`consumer name can not contain '.', '*', '>', '\', '/'`)
	case len(c.Name) > nameBytesMax:
		return ErrConsumerNameTooLong.With(nameBytesMax)
	case c.Durable != "" && c.Durable != c.Name:
		return ErrConsumerCreateDurableAndNameMismatch
	}
	return nil
}

func consumerReplicas(c *ConsumerConfig, scope *ConsumerScope) *Error {
	switch {
	case c.Replicas < 0:
		return ErrReplicasCountCannotBeNegative
	case c.Replicas > 1 && !scope.Clustered:
		return ErrStreamReplicasNotSupported
	case c.Replicas > scope.Stream.Replicas:
		return ErrConsumerReplicasExceedsStream
	case c.Replicas != 0 && c.Replicas != scope.Stream.Replicas && scope.Stream.Retention != RetainLimits:
		return ErrConsumerReplicasShouldMatchStream
	}
	return nil
}

// FitTo returns a copy of c whose number of replicas is valid for the stream, whose replicas or retention
// may have changed since the consumer was created.
func (c *ConsumerConfig) FitTo(stream *StreamConfig) *ConsumerConfig {
	fitted := *c
	if c.Replicas > stream.Replicas || c.Replicas > 0 && stream.Retention != RetainLimits {
		fitted.Replicas = stream.Replicas
	}
	return &fitted
}

func consumerTexts(c *ConsumerConfig, _ *ConsumerScope) *Error {
	if len(c.Description) > descriptionBytesMax {
		return ErrConsumerDescriptionTooLong.With(descriptionBytesMax)
	}
	if metadataSize(c.Metadata) > metadataBytesMax {
		return ErrConsumerMetadataLength.With("128KB")
	}
	return nil
}

func ackTimes(c *ConsumerConfig, _ *ConsumerScope) *Error {
	switch {
	case c.AckWait < 0 && len(c.BackOff) == 0:
		return ErrConsumerAckWaitNegative
	case slices.ContainsFunc(c.BackOff, func(d time.Duration) bool { return d < 0 }):
		return ErrConsumerBackOffNegative
	case c.MaxDeliver > 0 && len(c.BackOff) > c.MaxDeliver && c.AckPolicy != AckFlowControl: // which allows no backoff at all
		return ErrConsumerMaxDeliverBackoff
	}
	return nil
}

func ackByFlowControl(c *ConsumerConfig, _ *ConsumerScope) *Error {
	switch {
	case c.AckPolicy != AckFlowControl:
		return nil
	case !c.Push():
		return ErrConsumerAckFCRequiresPush
	case c.MaxAckPending <= 0:
		return ErrConsumerAckFCRequiresMaxAckPending
	case c.AckWait != 0 || len(c.BackOff) > 0:
		return ErrConsumerAckFCRequiresNoAckWait
	case c.MaxDeliver > 0:
		return ErrConsumerAckFCRequiresNoMaxDeliver
	}
	return nil
}

func pushOnly(c *ConsumerConfig, scope *ConsumerScope) *Error {
	if !c.Push() {
		return nil
	}
	switch {
	case !subject.Valid(c.DeliverSubject):
		return ErrConsumerInvalidDeliverSubject
	case !subject.IsLiteral(c.DeliverSubject):
		return ErrConsumerDeliverToWildcards
	case slices.ContainsFunc(scope.Stream.Subjects, func(s string) bool { return subject.Overlap(s, c.DeliverSubject) }):
		return ErrConsumerDeliverCycle
	case c.MaxWaiting != 0:
		return ErrConsumerPushMaxWaiting
	case c.MaxAckPending > 0 && c.AckPolicy == AckNone:
		return ErrConsumerMaxPendingAckPolicyRequired
	case c.Heartbeat > 0 && c.Heartbeat < heartbeatMin:
		return ErrConsumerSmallHeartbeat
	case c.FlowControl && c.Heartbeat == 0:
		return ErrConsumerWithFlowControlNeedsHeartbeats
	case c.Direct && c.Durable != "":
		return ErrConsumerDirectRequiresEphemeral
	case c.PriorityPolicy != PriorityNone:
		return ErrConsumerPushWithPriorityGroup
	}
	return nil
}

func pullOnly(c *ConsumerConfig, _ *ConsumerScope) *Error {
	if c.Push() {
		return nil
	}
	switch {
	case c.RateLimit > 0:
		return ErrConsumerPullWithRateLimit
	case c.Heartbeat > 0:
		return ErrConsumerHBRequiresPush
	case c.FlowControl:
		return ErrConsumerFCRequiresPush
	case c.MaxRequestExpires > 0 && c.MaxRequestExpires < expiresMin:
		return ErrConsumerMaxRequestExpiresTooSmall
	case c.Direct:
		return ErrConsumerDirectRequiresPush
	}
	return nil
}

var policyTexts = [...]string{"deliver all", "deliver last", "deliver new", "deliver by start sequence", "deliver by start time", "deliver last per subject"}

func deliverPolicy(c *ConsumerConfig, _ *ConsumerScope) *Error {
	wrong := func(what string) *Error {
		return ErrConsumerInvalidPolicy.With("consumer delivery policy is " + policyTexts[c.DeliverPolicy] + ", but optional " + what)
	}
	switch {
	case c.DeliverPolicy == DeliverByStartSequence && c.OptStartSeq == 0:
		return wrong("start sequence is not set")
	case c.DeliverPolicy == DeliverByStartTime && c.OptStartTime == nil:
		return wrong("start time is not set")
	case c.DeliverPolicy == DeliverByStartTime && c.OptStartSeq != 0:
		return wrong("start start sequence is also set") // clients know this exact text
	case c.DeliverPolicy != DeliverByStartSequence && c.OptStartSeq != 0:
		return wrong("start sequence is also set")
	case c.DeliverPolicy != DeliverByStartTime && c.OptStartTime != nil:
		return wrong("start time is also set")
	case c.DeliverPolicy == DeliverLastPerSubject && len(c.Filters()) == 0:
		return wrong("filter subject is not set")
	}
	return nil
}

func consumerFilters(c *ConsumerConfig, _ *ConsumerScope) *Error {
	if c.FilterSubject != "" && len(c.FilterSubjects) > 0 {
		return ErrConsumerDuplicateFilterSubjects
	}
	for i, f := range c.Filters() {
		switch {
		case f == "":
			return ErrConsumerEmptyFilter
		case !subject.Valid(f):
			return invalidSubject(f)
		}
		for _, before := range c.FilterSubjects[:i] {
			if subject.Covers(f, before) || subject.Covers(before, f) {
				return ErrConsumerOverlappingSubjectFilters // partly overlapping ones are allowed
			}
		}
	}
	return nil
}

// SampleRate returns the percentage of acknowledgements that are measured.
func (c *ConsumerConfig) SampleRate() (int, error) {
	if c.SampleFrequency == "" {
		return 0, nil
	}
	percent, err := strconv.Atoi(strings.TrimSuffix(c.SampleFrequency, "%"))
	if err == nil && percent < 0 {
		err = errors.New("a share can not be negative")
	}
	return min(percent, 100), err
}

func sampling(c *ConsumerConfig, _ *ConsumerScope) *Error {
	if _, err := c.SampleRate(); err != nil {
		return ErrConsumerInvalidSampling.With(err)
	}
	return nil
}

func priorityGroups(c *ConsumerConfig, _ *ConsumerScope) *Error {
	switch {
	case c.PriorityPolicy == PriorityNone && len(c.PriorityGroups) > 0:
		return ErrConsumerPriorityGroupWithPolicyNone
	case c.PriorityPolicy == PriorityNone && c.PinnedTTL > 0:
		return ErrConsumerPinnedTTLWithoutPriorityPolicyNone
	case c.PriorityPolicy != PriorityNone && len(c.PriorityGroups) == 0:
		return ErrConsumerPriorityPolicyWithoutGroup
	}
	for _, group := range c.PriorityGroups {
		switch {
		case group == "":
			return ErrConsumerEmptyGroupName
		case !validGroup(group):
			return ErrConsumerInvalidGroupName
		}
	}
	return nil
}

func validGroup(name string) bool {
	return len(name) <= groupNameBytesMax && strings.Trim(name, groupNameCharacter) == ""
}

// Check reports what is wrong with the name of the group.
func (q *UnpinRequest) Check() *Error {
	switch {
	case q.Group == "":
		return ErrInvalidJSON.With("consumer group not specified")
	case !validGroup(q.Group):
		return ErrConsumerInvalidGroupName
	}
	return nil
}

// Copies reports whether the consumer belongs to a mirror or source.
func (c *ConsumerConfig) Copies() bool { return c.Direct || c.Sourcing }

// pullOnWorkQueue refuses a pull consumer without acknowledgements, which would never remove its messages.
func pullOnWorkQueue(c *ConsumerConfig, scope *ConsumerScope) *Error {
	if scope.Stream.Retention == RetainWork && !c.Copies() && c.AckPolicy == AckNone && !c.Push() {
		return ErrConsumerPullRequiresAck
	}
	return nil
}

// onWorkQueue ensures that each message of a work queue goes to only one consumer. Consumers of mirrors and sources do
// not count, because they take no work from it.
func onWorkQueue(c *ConsumerConfig, scope *ConsumerScope) *Error {
	if scope.Stream.Retention != RetainWork || c.Copies() {
		return nil
	}
	switch {
	case c.AckPolicy != AckExplicit && c.AckPolicy != AckFlowControl:
		return ErrConsumerWQRequiresExplicitAck
	case c.DeliverPolicy != DeliverAll:
		return ErrConsumerWQConsumerNotDeliverAll
	case scope.Others == nil:
		return nil
	}
	for other := range scope.Others {
		switch {
		case other.Name == c.Name, other.Copies():
		case len(c.Filters()) == 0:
			return ErrConsumerWQMultipleUnfiltered
		case len(other.Filters()) == 0 || overlap(c.Filters(), other.Filters()):
			return ErrConsumerWQConsumerNotUnique
		}
	}
	return nil
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(x string) bool {
		return slices.ContainsFunc(b, func(y string) bool { return subject.Overlap(x, y) })
	})
}

// consumerCount applies the limits on the number of consumers. Those of mirrors and sources do not count towards the
// stream's. Since any client can claim to be one, the durable ones count towards the account's.
func consumerCount(c *ConsumerConfig, scope *ConsumerScope) *Error {
	limit := scope.Stream.MaxConsumers
	if limit <= 0 && scope.ConsumersMax <= 0 {
		limit = scope.ConsumersUsual
	}
	if scope.Others == nil || limit <= 0 && scope.ConsumersMax <= 0 {
		return nil
	}
	ofStream, ofAccount, tier := 0, 0, scope.Account.ConsumerTier(c, scope.Stream)
	for other := range scope.Others {
		if other.Name == c.Name || other.Direct {
			continue
		}
		if scope.Account.ConsumerTier(other, scope.Stream) == tier {
			ofAccount++
		}
		if !other.Sourcing {
			ofStream++
		}
	}
	if limit > 0 && ofStream >= limit && !c.Copies() || scope.ConsumersMax > 0 && ofAccount >= scope.ConsumersMax && !c.Direct {
		return ErrMaximumConsumersLimit
	}
	return nil
}

// consumerChange names a changed field that cannot be updated, or returns "".
func consumerChange(c, old *ConsumerConfig) string {
	switch {
	case c.DeliverPolicy != old.DeliverPolicy:
		return "deliver policy can not be updated"
	case c.OptStartSeq != old.OptStartSeq:
		return "start sequence can not be updated"
	case !sameTime(c.OptStartTime, old.OptStartTime):
		return "start time can not be updated"
	case c.AckPolicy != old.AckPolicy:
		return "ack policy can not be updated"
	case c.ReplayPolicy != old.ReplayPolicy:
		return "replay policy can not be updated"
	case c.Heartbeat != old.Heartbeat:
		return "heart beats can not be updated"
	case c.FlowControl != old.FlowControl:
		return "flow control can not be updated"
	case c.Push() && !old.Push():
		return "can not update pull consumer to push based"
	case !c.Push() && old.Push():
		return "can not update push consumer to pull based"
	case c.MaxWaiting != old.MaxWaiting:
		return "max waiting can not be updated"
	case c.MemoryStorage != old.MemoryStorage:
		return "storage type can not be updated"
	case c.Sourcing != old.Sourcing:
		return "sourcing can not be updated"
	}
	return ""
}

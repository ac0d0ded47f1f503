package jsapi

// In an account with tiers, a consumer counts in the tier of the replicas that it asks for, which may be fewer than its
// stream has. An ephemeral consumer of a stream with limits retention asks for one, unless it names a number.

// ConsumerCounts has the number of a stream's consumers for each result of replicasAsked.
type ConsumerCounts [askedEphemeral + 1]int32

// askedEphemeral stands for an ephemeral consumer that names no number of replicas.
const askedEphemeral = replicasMax + 1

// replicasAsked is what a consumer asks for, regardless of its stream; 0 is as many as that has.
func (c *ConsumerConfig) replicasAsked() int {
	switch {
	case c.Copies():
		return 0
	case c.Replicas == 0 && c.Durable == "":
		return askedEphemeral
	}
	return min(max(0, c.Replicas), replicasMax)
}

// Add changes the number of consumers like c by n.
func (counts *ConsumerCounts) Add(c *ConsumerConfig, n int32) { counts[c.replicasAsked()] += n }

// ByTier adds the consumers to the tiers in which they count, by name.
func (counts *ConsumerCounts) ByTier(into map[string]int, stream *StreamConfig, l *AccountLimits) {
	for asked, n := range counts {
		if n > 0 {
			into[TierOf(l.tierFor(asked, stream))] += int(n)
		}
	}
}

// ConsumerTier returns the number of replicas whose tier applies to a consumer.
func (l *AccountLimits) ConsumerTier(c *ConsumerConfig, stream *StreamConfig) int {
	return l.tierFor(c.replicasAsked(), stream)
}

// tierFor falls back to the tier of the stream if the account has none for the consumer.
func (l *AccountLimits) tierFor(asked int, stream *StreamConfig) int {
	if asked == askedEphemeral {
		asked = 1
	}
	if l == nil || len(l.Tiers) == 0 || asked == 0 || asked > stream.Replicas || stream.Retention != RetainLimits || !l.Covers(asked) {
		return stream.Replicas
	}
	return asked
}

package jsapi

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The marks that "dunlin migrate" leaves in the metadata of streams.
const (
	MetaHeld = "dunlin.held" // on the old side: the previous configuration, as JSON
	MetaCopy = "dunlin.copy" // on the new side: the stream is incomplete
)

// ownPrefix begins the metadata keys that mean something to Dunlin.
const ownPrefix = "dunlin."

// The keys with that prefix that streams and consumers may have.
var (
	StreamKeys   = []string{MetaDeadLetter, MetaHeld, MetaCopy}
	ConsumerKeys = []string{MetaDeadLetter, MetaOrderBy}
)

// CheckStreamKeys refuses a metadata key that looks like a setting but would have no effect. old is nil for a new stream.
//
// What exists must keep working, whatever its keys are. So the keys of old are accepted, as is everything in a stream
// that is being migrated, and backups are not checked.
func CheckStreamKeys(c, old *StreamConfig) *Error {
	var before map[string]string
	if old != nil {
		before = old.Metadata
	}
	if key := strayKey(c.Metadata, before, StreamKeys); key != "" && c.Metadata[MetaCopy] == "" {
		return invalid("metadata key %.100q has no effect on a stream; expected %s, or a key that does not begin with %q", key, MetaDeadLetter, ownPrefix)
	}
	return nil
}

// CheckConsumerKeys is CheckStreamKeys for a consumer of the stream of.
func CheckConsumerKeys(c, old *ConsumerConfig, of *StreamConfig) *Error {
	var before map[string]string
	if old != nil {
		before = old.Metadata
	}
	if key := strayKey(c.Metadata, before, ConsumerKeys); key != "" && of.Metadata[MetaCopy] == "" {
		return ErrConsumerCreate.With(fmt.Sprintf("metadata key %.100q has no effect on a consumer; expected %s, or a key that does not begin with %q",
			key, strings.Join(ConsumerKeys, " or "), ownPrefix))
	}
	return nil
}

// strayKey returns the first key with Dunlin's prefix, in upper or lower case, that is neither known nor in before.
func strayKey(metadata, before map[string]string, known []string) string {
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		_, stored := before[key]
		if !stored && strings.HasPrefix(strings.ToLower(key), ownPrefix) && !slices.Contains(known, key) {
			return key
		}
	}
	return ""
}

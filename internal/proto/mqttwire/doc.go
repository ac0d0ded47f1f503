// Package mqttwire reads and writes MQTT packets of versions 3.1, 3.1.1 and 5, and translates
// topics into subjects.
//
// Owns: the format of packets and properties, which of them are malformed, the mapping between
// topics and subjects. Does not own: the order in which packets may come (peer/mqtt), packet
// ids and what is in flight (core/mqttsession).
//
// Invariants: whatever is read is a slice of the buffer given and valid as long as that is. No
// input panics or allocates more than its own size. A subject made from a topic can be published
// to, and leads back to the same topic.
package mqttwire

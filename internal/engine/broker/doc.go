// Package broker delivers published messages.
//
// Owns: the order of the steps (mapping, match, plain subscribers, one member of each queue group), the state that a
// publisher keeps from message to message, what is reported about traced messages, flushing and back-pressure at the
// end of a batch, where a user may make the server publish (Rights), keeping those messages away from control subjects.
// Does not own: whether the client may publish (peer/client asks core/perm), how a subscriber writes.
//
// Concurrency: a Publisher belongs to one connection's reader. Invariants: in the steady state, messages allocate
// nothing; a queue group receives a message once, through the first member that accepts it, starting with a random one.
package broker

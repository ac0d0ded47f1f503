// Package perm decides what a user may publish and subscribe to.
//
// Owns: the configured permissions of one user (Permissions), their compiled form (Set), the record of reply
// subjects that a connection may publish to (ReplyTracker), and which subjects control a server (IsControl).
//
// Does not own: who the user is (engine/authn), caching of answers per connection, the text of the refusal
// (proto/wire).
//
// Concurrency: a Set is immutable and shared by all connections of a user. A ReplyTracker belongs to one connection;
// its owner serialises the calls.
//
// Invariants: a check allocates nothing and accepts arbitrary bytes. Nothing here reads a clock: the time is an
// argument. A nil *Set allows everything.
//
// The rules: a subject is compared with the lists token by token, and a wildcard in the subject of a subscription
// counts as an ordinary token: "w.>" matches the entry "w.*", and "x.*.*" does not match "x.*.z". This is what
// nats-server 2.15 does, so subscriptions that it accepts are accepted here. Because the comparison is coarse, such a
// subscription may reach further than its owner's permissions. It is then marked (FiltersDelivery), and every message
// for it is checked by its own literal subject (DeniesDelivery). nats-server does this second step for denied subjects
// only: with allow "foo.*" and a subscription to "foo.>", it also delivers foo.a.b. Dunlin does not.
//
// Source: https://docs.nats.io/running-a-nats-service/configuration/securing_nats/authorization
package perm

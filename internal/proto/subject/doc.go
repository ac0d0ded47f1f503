// Package subject defines the syntax of subjects: tokens separated by '.', the wildcards '*' (one token) and '>' (one
// or more trailing tokens), and which subjects are valid.
//
// Owns: validation, the length limit, iterating over tokens, matching literals and patterns against patterns.
// Does not own: which subscriptions match (core/sublist), who may use a subject (core/perm), mappings
// (core/mapping).
//
// Concurrency: pure functions. Invariants: only Intersect, Escape and Shorten allocate, and no input causes a panic.
//
// Source: https://docs.nats.io/nats-concepts/subjects. Cases that the rules leave open follow recordings of nats-server
// 2.15.2.
package subject

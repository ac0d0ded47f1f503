// Package ocsp asks certificate authorities whether certificates have been revoked.
//
// Owns: questions to responders, and checking their answers; the cache of answers, in memory and on disk; the answers
// that the server staples to its own certificates; the decision about a certificate that a client or another server
// presents.
//
// Does not own: the TLS configuration to which it adds this (base/tlsconf), events about refusals (ops/system).
//
// Concurrency: handshakes on any number of goroutines may use a Service. There is only one question about a certificate
// at a time, however many handshakes wait for the answer, and nobody else waits for a responder. One goroutine saves
// the cache, and one for each of the server's certificates renews its staple.
//
// Invariants: an answer is only valid if it names the certificate's issuer and serial number, and was signed by that
// issuer or with a certificate that the issuer has created for this purpose; answers from disk are checked like those
// from the network. A responder that is down prevents neither a start nor a reload.
package ocsp

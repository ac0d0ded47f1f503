// Package oidc verifies tokens of OpenID Connect issuers.
//
// Owns: whether a token is genuine, currently valid and meant for this server; the issuers' keys.
//
// Does not own: who the client is as a result, and what it may do (engine/authn).
//
// Concurrency: any number of clients at once; they share the requests to an issuer. One goroutine for each issuer
// refreshes its keys. Invariants: unknown keys do not make the server ask an issuer more than once every few seconds,
// and while an issuer is down, its last valid answer remains in force.
//
// Source: https://openid.net/specs/openid-connect-core-1_0.html
package oidc

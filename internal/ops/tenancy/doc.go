// Package tenancy describes the settings of accounts, whether they come from a configuration or from JWTs.
//
// Owns: the settings of an account (Account), which imports its exports allow and which lead in a circle (CheckSharing),
// and the translation of JWTs into these terms (ReadSigned). Does not own: reading files (ops/config), verifying JWTs
// (core/claims), and accounts at run time (core/account).
//
// Concurrency: everything runs in the caller's goroutine.
package tenancy

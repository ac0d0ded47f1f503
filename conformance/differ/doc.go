// Package differ searches for unexpected differences between Dunlin and nats-server.
//
// From a seed, it generates a case: JetStream API requests, messages with headers, pulls and acknowledgements, at
// random but mostly valid. Both servers get the same case. The package then compares their responses, and the resulting
// streams and consumers. A difference that is not listed in testdata/deviations.txt is a failure. It is printed with
// its seed and the smallest case that still shows it.
//
// A [Search] does the same in a [Topology] of several servers, with clients on random ones.
//
// A case depends only on its seed, so steps can be removed from it. Values that depend on the time are masked. A
// difference only counts if it occurs again when the case is repeated.
package differ

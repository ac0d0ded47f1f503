// Package bench measures NATS servers as users' programs see them: through the official Go client. Its user interface
// is the command "dunlin bench".
//
// Owns: the scenarios, their load and its connections, latencies, the tables and the plot.
//
// Does not own: flags and signals (cmd/dunlin). The module bench/ compares Dunlin with nats-server, without the
// client library and with pinned processors.
//
// Concurrency: one scenario runs at a time. Its goroutines have ended when [Bench.Play] returns.
//
// Invariants:
//   - Streams and buckets have unique names, which begin with "dunlin-bench-". They are deleted at the end of their
//     scenario, even if it fails or is interrupted. None has more than 1 GiB.
//   - At most window messages are between publishers and subscribers, so none is lost and memory is limited.
package bench

// Package streamapi answers the JetStream API: it decodes a request, finds the server that has to answer, checks the
// request, and sends the response.
//
// Owns: the subscriptions to $JS.API, calls that wait for a leader, backups and restores.
//
// Does not own: the format and the rules of a configuration (proto/jsapi), the list of streams (a Directory), or the
// state of a stream (engine/partition).
//
// # The life of a call
//
//  1. Every server of the cluster receives it ([Service.Deliver]). The stream's leader answers, or the meta leader if the
//     call is about the list of streams. Without a leader, the call waits for one.
//  2. Its handler runs on the goroutine of the account's client. Calls that change the metadata wait
//     for each other in a queue of their own, so that they delay no others.
//  3. A call about one stream continues in the loop of its partition, through a partition.Handle.
//
// Each call is answered exactly once, and the number of an account's open calls is limited.
package streamapi

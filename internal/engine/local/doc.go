// Package local provides the server's own clients: they subscribe, answer requests and publish like any other client,
// but without a connection.
//
// Owns: the queue between publishers and handlers, running the handlers, the encodings of what the server publishes.
// Does not own: the answers (the handlers of other packages).
//
// Concurrency: any goroutine may call Subscribe, Publish, Request and Close. The handlers of a Client run one after the other,
// in a goroutine that exists while something is waiting. A handler may publish and subscribe.
//
// Invariants: the queue is limited; further messages are refused and counted, and a requester gets the error that there
// is no responder. Messages published by one goroutine are sent in order. A panic of a handler costs only its
// message.
package local

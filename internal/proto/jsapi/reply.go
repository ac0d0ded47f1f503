package jsapi

import "bytes"

// IsRequestReply reports whether a message with this reply subject is a request. What a server publishes for a user
// either has no reply subject, or one for an acknowledgement, flow control, a snapshot chunk or a dead letter.
func IsRequestReply(reply []byte) bool {
	return len(reply) > 0 && !bytes.HasPrefix(reply, []byte(apiRoot)) && !bytes.HasPrefix(reply, []byte(DeadLetterInbox))
}

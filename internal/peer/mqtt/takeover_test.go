package mqtt_test

import (
	"testing"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestWildcardIsNoServer: a client that watches all subjects is taken neither for a server that has the session, nor
// for one that has streams.
func TestWildcardIsNoServer(t *testing.T) {
	for _, streams := range []bool{true, false} {
		s := testkit.StartMQTT(t, func(o *server.Options) {
			o.JetStream, o.LeafNodes.Host, o.LeafNodes.Port = streams, "127.0.0.1", -1 // so that sessions could be elsewhere
		})
		n := testkit.Join(t, s.Address(), "")
		n.Send("SUB > 1\r\n")
		n.Sync()
		testkit.JoinMQTT(t, s.MQTTAddr(), "lamp").Sync()
	}
}

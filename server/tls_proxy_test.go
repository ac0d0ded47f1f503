package server_test

import (
	"strings"
	"testing"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestTLSAtAProxy: clients that ask the proxy for TLS refuse a server that does not offer it.
func TestTLSAtAProxy(t *testing.T) {
	t.Parallel()
	s := testkit.Start(t, &server.Options{TLS: &server.TLS{}, AllowNonTLS: true})
	c := testkit.Open(t, s.Address())
	c.ReadInfo()
	if info := c.Info; !strings.Contains(info, `"tls_available":true`) || strings.Contains(info, `"tls_required":true`) {
		t.Errorf("the server says %s", info)
	}
	c.Send("CONNECT {\"verbose\":false}\r\n")
	c.Sync()
}

package client

import (
	"fmt"
	"testing"

	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
)

// BenchmarkConsumeRestricted is BenchmarkConsume for a user with permissions, whose messages may name destinations.
func BenchmarkConsumeRestricted(b *testing.B) {
	const header = "NATS/1.0\r\nNats-Msg-Id: 1234567\r\n\r\n"
	for name, format := range map[string]string{
		"pull":             "PUB $JS.API.CONSUMER.MSG.NEXT.S.c _INBOX.0123456789012345678901.%d 1\r\n1\r\n",
		"get":              "PUB $JS.API.DIRECT.GET.KV_b.$KV.b.key _INBOX.0123456789012345678901.%d 0\r\n\r\n",
		"pull-other-inbox": "PUB $JS.API.CONSUMER.MSG.NEXT.S.c ann.0123456789012345678901.%d 1\r\n1\r\n",
		"ack":              "PUB $JS.ACK.S.c.1.%d 4\r\n+ACK\r\n",
		"header":           fmt.Sprintf("HPUB orders %d %d\r\n%s%%04d\r\n", len(header), len(header)+4, header),
	} {
		b.Run(name, func(b *testing.B) {
			c := benchClient(b)
			auth, err := authn.New(&authn.Config{Users: []*authn.User{{Name: "ann", Password: "ann", Permissions: &perm.Permissions{
				Publish: &perm.Subjects{Allow: []string{"$JS.API.>", "$JS.ACK.>", "orders"}}, Subscribe: &perm.Subjects{Allow: []string{"_INBOX.>", "ann.>"}},
			}}}})
			if err != nil {
				b.Fatal(err)
			}
			c.cfg.Auth = auth
			if _, _, ok := c.Consume([]byte(`CONNECT {"verbose":false,"pedantic":false,"headers":true,"user":"ann","pass":"ann"}` + "\r\n")); !ok {
				b.Fatal("refused")
			}
			const count = 256
			var buf []byte
			for i := range count {
				buf = fmt.Appendf(buf, format, i)
			}
			b.ReportAllocs()
			b.ResetTimer()
			for i := 0; i < b.N; i += count {
				used, _, ok := c.Consume(buf)
				c.EndBatch()
				if used != len(buf) || !ok || c.refused {
					b.Fatal(used, ok)
				}
			}
		})
	}
}

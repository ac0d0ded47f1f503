package client

import (
	"fmt"
	"testing"
)

// BenchmarkConsumeDistinct is BenchmarkConsume for messages that each have another subject, as acknowledgements do.
func BenchmarkConsumeDistinct(b *testing.B) {
	for name, prefix := range map[string]string{"ack": "$JS.ACK.ORDERS.work.1", "pull": "$JS.API.CONSUMER.MSG.NEXT.ORDERS", "plain": "orders"} {
		b.Run(name, func(b *testing.B) {
			c := benchClient(b)
			if _, _, ok := c.Consume([]byte("CONNECT {\"verbose\":false,\"pedantic\":false}\r\n")); !ok {
				b.Fatal("refused")
			}
			const count = 256
			var buf []byte
			for i := range count {
				buf = fmt.Appendf(buf, "PUB %s.%d 4\r\n+ACK\r\n", prefix, i)
			}
			b.ReportAllocs()
			b.ResetTimer()
			for i := 0; i < b.N; i += count {
				used, _, ok := c.Consume(buf)
				c.EndBatch()
				if used != len(buf) || !ok {
					b.Fatal(used, ok)
				}
			}
		})
	}
}

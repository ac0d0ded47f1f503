package routewire

import (
	"strings"
	"testing"

	"dunlin/internal/proto/wire"

	"pgregory.net/rapid"
)

// TestWhatFitsCanBeRead: in every form, the line of a message that fits stays within LineMax.
func TestWhatFitsCanBeRead(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		word := func(most int) string { return strings.Repeat("w", rapid.IntRange(1, most).Draw(t, "length")) }
		account, origin, via := word(100), []byte(word(100)), []byte(Via("abcdef", "abcdef"))
		var m wire.Msg
		m.Compose(nil, []byte(word(leafSubjectMax)), []byte(word(40<<10)), []byte("NATS/1.0\r\n\r\n"), []byte("x"))
		queues := strings.Fields(word(4000) + strings.Repeat(" q", LineMax/2))
		fit, ok := MsgFits(&m, len(account)+len(origin)+len(via), queues)
		if !ok || fit == len(queues) {
			t.Fatalf("%d of %d queues fit: %v", fit, len(queues), ok)
		}
		queues = queues[:fit]
		for _, text := range [][]byte{
			AppendMsg(nil, account, &m, via, queues), AppendGroups(nil, account, &m, via, queues), AppendFromLeaf(nil, origin, account, &m, via, queues),
		} {
			p := Parser{MaxControlLine: LineMax, MaxPayload: -1}
			if op, n, err := p.Next(text); op != OpMsg || n != len(text) || len(p.Queues) != fit {
				t.Fatalf("%.20q: operation %d, %d queues, %v", text, op, len(p.Queues), err)
			}
		}
	})
}

func TestWhatDoesNotFit(t *testing.T) {
	long := strings.Repeat("s", LineMax)
	for _, c := range [][3]string{{"", "", "q"}, {"a\rb", "", "q"}, {"a", "b c", "q"}, {long, "", "q"}, {"a", long, "q"}, {"a", "", long}} {
		if _, ok := MsgFits(&wire.Msg{Subject: []byte(c[0]), Reply: []byte(c[1])}, 0, c[2:]); ok {
			t.Errorf("the message %.20q fits", c)
		}
	}
	for _, c := range [][3]string{{"", "", ""}, {"", "a..b", ""}, {"", "a b", ""}, {"", "a", "q\r"}, {"o o", "a", ""}, {"", long, ""}, {"", "a", long}} {
		if InterestFits(c[0], "A", c[1], c[2]) {
			t.Errorf("the interest %.20q fits", c)
		}
	}
}

// TestUnfitMessagesAreSkipped: the connection continues after a message that may not be passed on.
func TestUnfitMessagesAreSkipped(t *testing.T) {
	for _, words := range []string{"a\rb", "a r\r\rr", "a | q\r", strings.Repeat("s", leafSubjectMax+1)} {
		p, text := Parser{MaxControlLine: LineMax, MaxPayload: -1, Own: true, Leaf: true}, "LMSG "+words+" 1\r\nx\r\n"
		if op, n, err := p.Next([]byte(text + "PING\r\n")); op != OpUnfit || n != len(text) {
			t.Errorf("%.20q: operation %d of %d bytes, %v", words, op, n, err)
		}
	}
}

func BenchmarkMsgFits(b *testing.B) {
	for name, reply := range map[string]string{"plain": "", "request": "_INBOX.0123456789abcdefghijkl.12345678"} {
		b.Run(name, func(b *testing.B) {
			m := wire.Msg{Subject: []byte("bench.flow.001"), Reply: []byte(reply)}
			b.ReportAllocs()
			for b.Loop() {
				MsgFits(&m, 2, nil)
			}
		})
	}
}

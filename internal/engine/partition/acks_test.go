package partition_test

import (
	"fmt"
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/local"
	"dunlin/internal/testkit/streamtest"
)

// TestAnswersKeepTheirOrder: the messages of several publishers are combined in one command. Each publisher must get
// its acknowledgements and errors in the order of its messages.
func TestAnswersKeepTheirOrder(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
	const publishers, messages = 3, 300
	var inboxes [publishers]chan string
	for i := range inboxes {
		c := make(chan string, messages)
		inboxes[i] = c
		w.Client.Subscribe(fmt.Sprint("inbox.", i), "", func(m *local.Msg) { c <- string(m.Payload) })
	}
	var want [publishers][]string
	seq := 0
	for n := range publishers * messages {
		who, header, answer := n/5%publishers, "", "" // a few from each in turn
		if n%11 == 0 {
			header, answer = "NATS/1.0\r\nNats-Expected-Stream: another\r\n\r\n", "expected stream does not match"
		} else {
			seq++
			answer = fmt.Sprintf(`"seq":%d}`, seq)
		}
		want[who] = append(want[who], answer)
		if !w.Client.Publish("s.a", fmt.Sprint("inbox.", who), []byte(header), []byte("x")) {
			t.Fatal("the client takes no more")
		}
	}
	for who, answers := range want {
		for n, answer := range answers {
			if got := <-inboxes[who]; !strings.Contains(got, answer) {
				t.Fatalf("answer %d to publisher %d: %s, want %s", n, who, got, answer)
			}
		}
	}
}

package mqtt_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/testkit"
)

// TestMessageExpiry: a message that has expired while it waited reaches no version and no group. One whose delivery
// has begun is completed.
func TestMessageExpiry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := simulate(t)
		connect3 := func(id string) *testkit.MQTT { return c.connect(1, "MQTT", 4, keepSession, 0, 0, id) }
		connect5 := func(id string) *testkit.MQTT {
			return c.connect(2, "MQTT", 5, keepSession, 0, 0, properties(0x11, 0, 0, 1, 0), id)
		}
		old, member, begun := connect3("old"), connect5("member"), connect5("begun")
		old.Send(0x82, 0, 1, "t", 1)
		old.Want(0x90, 0, 1, 1)
		member.Send(0x82, 0, 1, 0, "$share/g/t", 1)
		member.Want(0x90, 0, 1, 0, 1)
		begun.Send(0x82, 0, 1, 0, "t", 2)
		begun.Want(0x90, 0, 1, 0, 2)
		leave(old)
		leave(member)
		p := connect5("p")
		publish5(p, 4, "t", "brief", 0x02, 0, 0, 0, 5)
		publish5(p, 2, "t", "lasting", 0x02, 0, 0, 0, 100)
		expect(t, begun, 5, "brief")
		begun.Close()
		time.Sleep(10 * time.Second)
		expect(t, connect3("old"), 4, "lasting")
		if left, _ := expect(t, connect5("member"), 5, "lasting").Props.Get(mqttwire.MessageExpiry); left.Num > 90 {
			t.Errorf("the message has %d seconds left", left.Num)
		}
		expect(t, connect5("begun"), 5, "brief")
	})
}

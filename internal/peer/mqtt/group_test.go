package mqtt_test

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/testkit"
)

// subscribe subscribes an MQTT 3.1.1 client to one filter.
func subscribe(m *testkit.MQTT, filter string, qos int) *testkit.MQTT {
	m.Send(0x82, 0, 1, filter, qos)
	m.Want(0x90, 0, 1, qos)
	return m
}

// TestGroupWithMixedQoS: each message goes to one member, also while members change their QoS.
func TestGroupWithMixedQoS(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	p := join5(t, s.MQTTAddr())
	a := subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "a"), "$share/g/jobs", 0)
	b := subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "b"), "$share/g/jobs", 1)
	const jobs = 20
	for range jobs {
		publish5(p, 2, "jobs", "x")
		b.Send(0x40, idOf(expect(t, b, 4, "x")))
	}
	a.Sync()
	leave(a)
	subscribe(b, "$share/g/jobs", 0)
	for i := range jobs {
		publish5(p, 2, "jobs", fmt.Sprint(i))
		b.Want(0x30, "jobs", []byte(fmt.Sprint(i)))
	}
	b.Sync()
}

// TestGroupEndsWithLastSession: its next member gets nothing older, but an offline member keeps it alive.
func TestGroupEndsWithLastSession(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	p := join5(t, s.MQTTAddr())
	subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "watcher"), "#", 1)
	for name, c := range map[string]struct {
		flags int
		end   func(m *testkit.MQTT, filter string)
		first string
	}{
		"offline": {keepSession, func(m *testkit.MQTT, _ string) { leave(m) }, "old"},
		"clean":   {cleanSession, func(m *testkit.MQTT, _ string) { leave(m); testkit.JoinMQTT(t, s.MQTTAddr(), "clean") }, "new"},
		"unsubscribed": {keepSession, func(m *testkit.MQTT, filter string) {
			m.Send(0xa2, 0, 2, filter)
			m.Want(0xb0, 0, 2)
		}, "new"},
	} {
		filter := "$share/g/" + name
		c.end(subscribe(login{}.connect(t, s, name, c.flags, 0), filter, 1), filter)
		publish5(p, 2, name, "old")
		late := subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "late"), filter, 1)
		publish5(p, 2, name, "new")
		expect(t, late, 4, c.first)
	}
}

// TestAbandonedGroupHoldsNothing: the log is cleaned once a group's last session has expired. The group of a session
// whose server has crashed keeps its messages.
func TestAbandonedGroupHoldsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := simulate(t)
		p := c.connect(1, "MQTT", 5, cleanSession, 0, 0, 0, "p")
		brief := c.connect(2, "MQTT", 5, keepSession, 0, 0, properties(0x11, 0, 0, 0, 20), "brief")
		brief.Send(0x82, 0, 1, 0, "$share/g/jobs", 1)
		brief.Want(0x90, 0, 1, 0, 1)
		leave(brief)
		subscribe(c.connect(3, "MQTT", 4, keepSession, 0, 0, "lamp"), "$share/g/home/lamp", 1)
		time.Sleep(10 * time.Second)
		c.servers[2].Kill()
		time.Sleep(8 * time.Second)
		publish5(p, 2, "jobs", "x")
		publish5(p, 2, "home/lamp", "on")
		late := subscribe(c.connect(2, "MQTT", 4, cleanSession, 0, 0, "late"), "$share/g/home/lamp", 1)
		expect(t, late, 4, "on")
		late.Close()
		time.Sleep(time.Minute)
		receive(t, c.connect(2, "MQTT", 4, keepSession, 0, 0, "lamp"), "on")
		time.Sleep(20 * time.Second)
		p.Send(0x82, 0, 2, 0, "$SYS/broker/store/messages/count", 0)
		p.Want(0x90, 0, 2, 0, 0)
		expect(t, p, 5, "0")
	})
}

// TestMemberReplacesConsumer: a group whose consumer was removed goes on.
func TestMemberReplacesConsumer(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	m := subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "m"), "$share/g/home/lamp", 1)
	log := streamOf(t, s, "$MQTT_msgs")
	pulling := func() (name string) {
		testkit.Eventually(t, "the member pulls", func() bool {
			for c := range log.ListConsumers(t.Context()).Info() {
				if c.NumWaiting > 0 {
					name = c.Name
				}
			}
			return name != ""
		})
		return name
	}
	if err := log.DeleteConsumer(t.Context(), pulling()); err != nil {
		t.Fatal(err)
	}
	pulling()
	login{}.publish(t, s, "on")
	receive(t, m, "on")
}

// TestGroupHidesDollarTopics: a leading wildcard does not match them in a group either.
func TestGroupHidesDollarTopics(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	m, p := subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "m"), "$share/g/#", 1), join5(t, s.MQTTAddr())
	publish5(p, 2, "$hidden", "hidden")
	publish5(p, 2, "plain", "plain")
	expect(t, m, 4, "plain")
}

// TestGroupIsFoundedTwice: a member that joins at another server at the same time does not end the first one's group.
func TestGroupIsFoundedTwice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := simulate(t)
		for a := range byte(3) {
			c.network.SetDelay(netip.AddrFrom4([4]byte{127, 0, 0, a + 1}), netip.AddrFrom4([4]byte{127, 0, 0, (a+1)%3 + 1}), 20*time.Millisecond)
		}
		var clients [3]*testkit.MQTT
		for i := range clients {
			clients[i] = c.connect(i+1, "MQTT", 4, cleanSession, 0, 0, fmt.Sprint("c", i))
		}
		for round := range 45 {
			first, second, topic := clients[round%3], clients[(round+1)%3], fmt.Sprint("jobs", round)
			first.Send(0x82, 0, 1, "$share/g/"+topic, 1)
			go func() {
				time.Sleep(time.Duration(round/3) * 10 * time.Millisecond)
				second.Send(0x82, 0, 1, "$share/g/"+topic, 1)
			}()
			first.Want(0x90, 0, 1, 1)
			first.Send(0x32, topic, 0, 1, []byte("x"))
			time.Sleep(time.Second)
			got := 0
			for _, m := range []*testkit.MQTT{first, second} {
				m.Send(0xc0)
				for p := m.Read(); p[0] != 0xd0; p = m.Read() {
					if p[0]>>4 == 3 {
						got++
						m.Send(0x40, p[len(p)-3:len(p)-1])
					}
				}
			}
			if got != 1 {
				t.Errorf("round %d: the members got %d messages", round, got)
			}
		}
	})
}

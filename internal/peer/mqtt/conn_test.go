package mqtt_test

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

func TestMQTTAndNATS(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	n := testkit.Join(t, s.Address(), "")
	m := testkit.JoinMQTT(t, s.MQTTAddr(), "m")
	m.Send(0x82, 0, 1, "a/#", 0, "+/x", 0, "Living Room", 1, "bad/#/b", 0)
	m.Want(0x90, 0, 1, 0, 0, 1, 0x80)
	n.Send("SUB a.> 1\r\n")
	n.Sync()

	m.Send(0x30, "a/b c", []byte("one"))
	m.Want(0x30, "a/b c", []byte("one"))
	n.Want("HMSG a.b/_c 1 25 28", "NATS/1.0", "Nmqtt-Pub:0", "", "one")
	n.Send("PUB a 3\r\ntwo\r\nPUB a.x 5\r\nthree\r\nPUB $b.x 1\r\n-\r\nPUB Living/_Room 2\r\non\r\nPUB a.+ 1\r\n-\r\nPUB a.end 0\r\n\r\n")
	m.Want(0x30, "a", []byte("two"))
	m.Want(0x30, "a/x", []byte("three"))
	m.Want(0x30, "a/x", []byte("three")) // both filters match; $b/x neither
	m.Want(0x30, "Living Room", []byte("on"))
	m.Want(0x30, "a/end")

	m.Send(0xa2, 0, 2, "a/#", "unknown")
	m.Want(0xb0, 0, 2)
	m.Send(0x30, "a/b", []byte("nobody"))
	m.Sync()
	m.Send(0xe0)
	m.Closed()
}

// lasting connects with version 3.1.1 and a session that lasts; present is what the server says of it.
func lasting(t *testing.T, s *testkit.Server, id string, present int) *testkit.MQTT {
	t.Helper()
	m := testkit.OpenMQTT(t, s.MQTTAddr())
	m.Send(0x10, "MQTT", 4, 0, 0, 0, id)
	m.Want(0x20, present, 0)
	return m
}

// hangUp ends a connection without DISCONNECT, and waits until the server has noticed. Until then, the server would
// count new messages as sent.
func hangUp(t *testing.T, m *testkit.MQTT) {
	t.Helper()
	if err := m.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	m.Closed()
}

// storedSession returns the stored record of a client's session, or "" if there is none. The last message of the
// stream may belong to any client, because connections store their sessions independently.
func storedSession(t *testing.T, sessions jetstream.Stream, client string) string {
	t.Helper()
	info := testkit.Must[*jetstream.StreamInfo](t)(sessions.Info(t.Context(), jetstream.WithSubjectFilter("$MQTT.sess.*")))
	for subject := range info.State.Subjects {
		m, err := sessions.GetLastMsgForSubject(t.Context(), subject)
		if err == nil && strings.Contains(string(m.Data), `"client":"`+client+`"`) {
			return string(m.Data)
		}
	}
	return ""
}

func TestMQTTQoS1(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	n := testkit.Join(t, s.Address(), "")
	n.Send("SUB q.* 1\r\n")
	n.Sync()
	sub := lasting(t, s, "sub", 0)
	sub.Send(0x82, 0, 1, "q/+", 1, "q/#", 1)
	sub.Want(0x90, 0, 1, 1, 1)
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "pub")
	p.Send(0x32, "unwanted", 0, 9, []byte("x"))
	p.Want(0x40, 0, 9)
	p.Send(0x32, "q/x", 0, 3, []byte("one"))
	p.Want(0x40, 0, 3)
	n.Want("HMSG q.x 1 25 28", "NATS/1.0", "Nmqtt-Pub:1", "", "one")
	first := sub.Read() // once, although two filters match
	id := first[7:9]
	if want := testkit.Packet(0x32, "q/x", id, []byte("one")); string(first) != string(want) {
		t.Fatalf("got % x, expected % x", first, want)
	}
	n.Send("PUB q.x 4\r\nnats\r\n")
	sub.Want(0x30, "q/x", []byte("nats"))
	sub.Want(0x30, "q/x", []byte("nats"))

	// It is not acknowledged, and comes again with the same id; what came meanwhile follows.
	hangUp(t, sub)
	for i := range 3 {
		p.Send(0x32, "q/x", 0, 10+i, []byte{byte('a' + i)})
		p.Want(0x40, 0, 10+i)
	}
	p.Send(0x30, "q/x", []byte("QoS 0"))
	p.Sync()
	sub = lasting(t, s, "sub", 1)
	sub.Want(0x3a, "q/x", id, []byte("one"))
	for i := range 3 {
		got := sub.Read()
		if want := testkit.Packet(0x32, "q/x", got[7:9], []byte{byte('a' + i)}); string(got) != string(want) {
			t.Fatalf("got % x, expected % x", got, want)
		}
		sub.Send(0x40, got[7:9])
	}
	sub.Send(0x40, id)
	sub.Send(0xe0)
	sub.Closed()
	sub = lasting(t, s, "sub", 1)
	p.Send(0x32, "q/x", 0, 20, []byte("last"))
	p.Want(0x40, 0, 20)
	if got := sub.Read(); string(got[9:]) != "last" {
		t.Fatalf("got % x after everything was acknowledged", got)
	}

	// A clean session ends it.
	clean := testkit.JoinMQTT(t, s.MQTTAddr(), "sub")
	sub.Closed()
	clean.Send(0xe0)
	clean.Closed()
	lasting(t, s, "sub", 0).Sync()
}

func TestMQTTQoS2(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	sub := lasting(t, s, "sub", 0)
	sub.Send(0x82, 0, 1, "q", 2)
	sub.Want(0x90, 0, 1, 2)
	p := lasting(t, s, "pub", 0)
	p.Send(0x34, "q", 0, 77, []byte("exactly"))
	p.Want(0x50, 0, 77)
	p.Send(0x3c, "q", 0, 77, []byte("exactly"))
	p.Want(0x50, 0, 77)
	p.Close()
	p = lasting(t, s, "pub", 1)
	p.Send(0x62, 0, 77)
	p.Want(0x70, 0, 77)
	p.Send(0x62, 0, 77)
	p.Want(0x70, 0, 77)
	got := sub.Read()
	id := got[5:7]
	if want := testkit.Packet(0x34, "q", id, []byte("exactly")); string(got) != string(want) {
		t.Fatalf("got % x, expected % x", got, want)
	}
	sub.Send(0x50, id)
	sub.Want(0x62, id)
	sub.Close()
	sub = lasting(t, s, "sub", 1)
	sub.Want(0x62, id)
	sub.Send(0x70, id)
	sub.Sync()
	sub.Close()
	lasting(t, s, "sub", 1).Sync()
}

func TestMQTTRetained(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "pub")
	p.Send(0x31, "r/1", []byte("keep"))
	p.Send(0x33, "r/2", 0, 1, []byte("keep2"))
	p.Want(0x40, 0, 1)
	p.Sync()
	sub := testkit.JoinMQTT(t, s.MQTTAddr(), "sub")
	sub.Send(0x82, 0, 1, "r/#", 1)
	sub.Want(0x90, 0, 1, 1)
	sub.Want(0x31, "r/1", []byte("keep"))
	got := sub.Read()
	if want := testkit.Packet(0x33, "r/2", got[7:9], []byte("keep2")); string(got) != string(want) {
		t.Fatalf("got % x, expected % x", got, want)
	}
	sub.Send(0x40, got[7:9])
	p.Send(0x31, "r/1")
	sub.Want(0x30, "r/1")
	p.Sync()
	other := testkit.JoinMQTT(t, s.MQTTAddr(), "other")
	other.Send(0x82, 0, 1, "r/+", 0)
	other.Want(0x90, 0, 1, 0)
	other.Want(0x31, "r/2", []byte("keep2"))
	other.Sync()
}

// TestMQTTRestart: sessions and retained messages are there after a restart, and the wills of connected clients are published.
func TestMQTTRestart(t *testing.T) {
	dir := t.TempDir()
	start := func() *testkit.Server { return testkit.StartMQTT(t, func(o *server.Options) { o.StoreDir = dir }) }
	s := start()
	away := lasting(t, s, "away", 0)
	away.Send(0x82, 0, 1, "a/+", 1)
	away.Want(0x90, 0, 1, 1)
	away.Close()
	there := lasting(t, s, "there", 0)
	there.Send(0x82, 0, 1, "a/+", 1)
	there.Want(0x90, 0, 1, 1)
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "pub")
	p.Send(0x33, "a/b", 0, 1, []byte("x"))
	p.Want(0x40, 0, 1)
	s.Shutdown()

	s = start()
	p = testkit.JoinMQTT(t, s.MQTTAddr(), "pub")
	p.Send(0x32, "a/c", 0, 1, []byte("y"))
	p.Want(0x40, 0, 1)
	for _, id := range []string{"away", "there"} {
		m := lasting(t, s, id, 1)
		for _, payload := range []string{"x", "y"} {
			if got := m.Read(); string(got[9:]) != payload {
				t.Errorf("%s got % x, expected %s", id, got, payload)
			}
		}
	}
}

func TestMQTTRefusals(t *testing.T) {
	s := testkit.StartMQTT(t, func(o *server.Options) { o.MaxPayload = 1000 })
	connect := testkit.Packet(0x10, "MQTT", 4, 2, 0, 60, "c1")
	for name, c := range map[string]struct{ sends, gets string }{
		"level 4 with the name of 3.1": {"\x10\x10\x00\x06MQIsdp\x04\x02\x00<\x00\x02c1", "\x20\x02\x00\x01"},
		"version 6":                    {"\x10\x0e\x00\x04MQTT\x06\x02\x00<\x00\x02c1", "\x20\x02\x00\x01"},
		"no id, persistent session":    {"\x10\x0c\x00\x04MQTT\x04\x00\x00<\x00\x00", "\x20\x02\x00\x02"},
		"PUBLISH first":                {"\x30\x04\x00\x01xx", ""},
		"NATS":                         {"CONNECT {}\r\n", ""},
		"five bytes of length":         {"\x10\xff\xff\xff\xff\xff\x01", ""},
		"CONNECT of 1 MB":              {"\x10\x80\x80\x40", ""},
		"second CONNECT":               {string(connect) + string(connect), "\x20\x02\x00\x00"},
		"type 0":                       {string(connect) + "\x00\x00", "\x20\x02\x00\x00"},
		"AUTH":                         {string(connect) + "\xf0\x00", "\x20\x02\x00\x00"},
		"CONNACK":                      {string(connect) + "\x20\x02\x00\x00", "\x20\x02\x00\x00"},
		"wildcard in a topic":          {string(connect) + "\x30\x06\x00\x03a/+x", "\x20\x02\x00\x00"},
		"line break in a topic":        {string(connect) + "\x30\x06\x00\x03a\r\nx", "\x20\x02\x00\x00"},
		"too large":                    {string(connect) + string(testkit.Packet(0x30, "a", make([]byte, 1001))), "\x20\x02\x00\x00"},
		"endless":                      {string(connect) + "\x30\xff\xff\xff\x7f", "\x20\x02\x00\x00"},
	} {
		t.Run(name, func(t *testing.T) {
			m := testkit.OpenMQTT(t, s.MQTTAddr())
			if _, err := m.Write([]byte(c.sends)); err != nil {
				t.Fatal(err)
			}
			if c.gets != "" {
				if got := m.Read(); string(got) != c.gets {
					t.Errorf("the answer is % x, expected % x", got, c.gets)
				}
			}
			m.Closed()
		})
	}
}

// TestMQTTHalfAConnect: who does not log in in time is disconnected.
func TestMQTTHalfAConnect(t *testing.T) {
	s := testkit.StartMQTT(t, func(o *server.Options) { o.MQTT.AuthTimeout = 50 * time.Millisecond })
	m := testkit.OpenMQTT(t, s.MQTTAddr())
	if _, err := m.Write([]byte("\x10\x0e\x00\x04MQ")); err != nil {
		t.Fatal(err)
	}
	m.Closed()
}

func TestMQTTLogins(t *testing.T) {
	s := testkit.StartMQTT(t, func(o *server.Options) {
		o.Accounts = []*server.Account{{Name: "A", JetStream: &server.AccountStreams{}}}
		o.Auth.Users = []*server.User{
			{Name: "u", Password: "p", Account: "A"},
			{Name: "nomqtt", Password: "p", Account: "A", ConnectionTypes: []string{"STANDARD"}},
			{Name: "lim", Password: "p", Account: "A", Permissions: &server.Permissions{
				Publish: &server.Subjects{Allow: []string{"ok.>"}}, Subscribe: &server.Subjects{Allow: []string{"ok.>"}},
			}},
		}
	})
	join := func(flags int, credentials ...any) *testkit.MQTT {
		m := testkit.OpenMQTT(t, s.MQTTAddr())
		m.Send(0x10, append([]any{"MQTT", 4, flags, 0, 60, "c"}, credentials...)...)
		return m
	}
	for _, refused := range []*testkit.MQTT{join(0xc2, "u", "x"), join(2), join(0xc2, "nomqtt", "p")} {
		refused.Want(0x20, 0, 5)
		refused.Closed()
	}
	u := join(0xc2, "u", "p")
	u.Want(0x20, 0, 0)
	u.Send(0x82, 0, 1, "+/1", 0)
	u.Want(0x90, 0, 1, 0)
	lim := join(0xc2, "lim", "p")
	lim.Want(0x20, 0, 0)
	lim.Send(0x82, 0, 1, "ok/#", 0, "no/#", 0, "#", 0)
	lim.Want(0x90, 0, 1, 0x80, 0x80, 0x80) // ok/# also matches ok
	lim.Send(0x82, 0, 2, "ok/+", 0)
	lim.Want(0x90, 0, 2, 0)
	lim.Send(0x30, "no/1", []byte("x"))
	lim.Send(0x30, "ok/1", []byte("y"))
	lim.Want(0x30, "ok/1", []byte("y"))
	u.Want(0x30, "ok/1", []byte("y"))
}

func TestMQTTWill(t *testing.T) {
	t.Parallel()
	s := testkit.StartMQTT(t, nil)
	n := testkit.Join(t, s.Address(), "")
	n.Send("SUB will 1\r\n")
	n.Sync()
	with := func() *testkit.MQTT {
		m := testkit.OpenMQTT(t, s.MQTTAddr())
		m.Send(0x10, "MQTT", 4, 6, 0, 1, "w", "will", "gone")
		m.Want(0x20, 0, 0)
		return m
	}
	polite := with()
	polite.Send(0xe0)
	polite.Closed()
	with().Close()
	n.Want("HMSG will 1 25 29", "NATS/1.0", "Nmqtt-Pub:0", "", "gone")
	with().Closed() // it is silent for one and a half seconds
	n.Want("HMSG will 1 25 29", "NATS/1.0", "Nmqtt-Pub:0", "", "gone")
	if more := n.Sync(); len(more) > 0 {
		t.Errorf("a client that said goodbye left a will, or a second one came: %q", more)
	}
}

// join5 connects with MQTT 5.
func join5(t *testing.T, at net.Addr, props ...any) *testkit.MQTT {
	m := testkit.OpenMQTT(t, at)
	list := testkit.Pack(props...)
	m.Send(0x10, "MQTT", 5, 2, 0, 0, len(list), list, "")
	if got := m.Read(); len(got) < 4 || string(got[2:4]) != "\x00\x00" {
		t.Fatalf("the answer to CONNECT is % x", got)
	}
	return m
}

func TestMQTT5(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	n := testkit.Join(t, s.Address(), "")
	n.Send("SUB *.* 1\r\n")
	n.Sync()
	m := join5(t, s.MQTTAddr(), 0x27, 0, 0, 0, 60) // packets of 60 bytes at most
	m.Send(0x82, 0, 1, 2, 0x0b, 7, "a/b", 0, "own/x", 4)
	m.Want(0x90, 0, 1, 0, 0, 0)

	// Properties become headers and come back; the second message only has the alias of its topic.
	m.Send(0x30, "a/b", 10, 0x23, 0, 1, 0x26, "k", "v", []byte("x"))
	n.Want("HMSG a.b 1 30 31", "NATS/1.0", "Nmqtt-Pub:0", "k:v", "", "x")
	m.Want(0x30, "a/b", 9, 0x0b, 7, 0x26, "k", "v", []byte("x"))
	m.Send(0x30, "", 3, 0x23, 0, 1, []byte("y"))
	m.Want(0x30, "a/b", 2, 0x0b, 7, []byte("y"))
	n.Want("HMSG a.b 1 25 26", "NATS/1.0", "Nmqtt-Pub:0", "", "y")

	// A response topic is the reply subject, in both directions.
	n.Send("PUB a.b r.1 1\r\n?\r\n")
	m.Want(0x30, "a/b", 8, 0x0b, 7, 0x08, "r/1", []byte("?"))
	n.Want("MSG a.b 1 r.1 1", "?")
	m.Send(0x30, "a/c", 6, 0x08, "r/2", []byte("?"))
	n.Want("HMSG a.c 1 r.2 25 26", "NATS/1.0", "Nmqtt-Pub:0", "", "?")

	// Too large for the client, and its own message with the option no local.
	n.Send("PUB a.b 60\r\n%s\r\n", strings.Repeat("x", 60))
	m.Send(0x30, "own/x", 0, []byte("mine"))
	m.Sync()

	m.Send(0xa2, 0, 2, 0, "a/b", "unknown")
	m.Want(0xb0, 0, 2, 0, 0, 0x11)
	m.Send(0x30, "", 3, 0x23, 0, 2) // an alias without a topic
	m.Want(0xe0, 0x94)
	m.Closed()

	extended := testkit.OpenMQTT(t, s.MQTTAddr())
	extended.Send(0x10, "MQTT", 5, 2, 0, 0, 8, 0x15, "SCRAM", "five")
	extended.Want(0x20, 0, 140, 0)
	extended.Closed()

	last := join5(t, s.MQTTAddr())
	go s.Shutdown()
	last.Want(0xe0, 139)
	last.Closed()
}

// TestMQTTRequest: a client with MQTT 5 asks a NATS service, whose answer has the correlation data of the request.
func TestMQTTRequest(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL()))
	defer nc.Close()
	testkit.Must[*nats.Subscription](t)(nc.Subscribe("svc", func(m *nats.Msg) {
		if err := m.Respond(append([]byte("re: "), m.Data...)); err != nil {
			t.Error(err)
		}
	}))
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	m := join5(t, s.MQTTAddr(), 0x22, 0, 2) // it takes two topic aliases
	m.Send(0x82, 0, 1, 0, "answers/+", 0)
	m.Want(0x90, 0, 1, 0, 0)
	m.Send(0x30, "svc", 15, 0x08, "answers/1", 0x09, "", []byte("?"))
	m.Want(0x30, "answers/1", 3, 0x23, 0, 1, []byte("re: ?"))
	for range 2 {
		m.Send(0x30, "svc", 17, 0x08, "answers/1", 0x09, "\x00\n", []byte("?"))
		m.Want(0x30, "", 8, 0x09, "\x00\n", 0x23, 0, 1, []byte("re: ?"))
	}

	// A device with MQTT 5 answers it, too: the response topic and the data come as they were sent.
	device := join5(t, s.MQTTAddr())
	device.Send(0x82, 0, 1, 0, "dev", 0)
	device.Want(0x90, 0, 1, 0, 0)
	m.Send(0x30, "dev", 17, 0x08, "answers/1", 0x09, "\x00\n", []byte("?"))
	device.Want(0x30, "dev", 17, 0x08, "answers/1", 0x09, "\x00\n", []byte("?"))
	device.Send(0x30, "answers/1", 5, 0x09, "\x00\n", []byte("!"))
	m.Want(0x30, "", 8, 0x09, "\x00\n", 0x23, 0, 1, []byte("!"))
}

// TestMQTTWillDelay: the will comes after its delay, unless the client is back before.
func TestMQTTWillDelay(t *testing.T) {
	t.Parallel()
	s := testkit.StartMQTT(t, nil)
	n := testkit.Join(t, s.Address(), "")
	n.Send("SUB will.* 1\r\n")
	n.Sync()
	join := func(id string, delay int) *testkit.MQTT {
		m := testkit.OpenMQTT(t, s.MQTTAddr())
		m.Send(0x10, "MQTT", 5, 4, 0, 0, 5, 0x11, 0, 0, 0, 100, id, 5, 0x18, 0, 0, 0, delay, "will/"+id, "gone")
		m.Read()
		return m
	}
	join("back", 100).Close()
	join("away", 1).Close()
	join("back", 100).Send(0xe0)
	n.Want("HMSG will.away 1 25 29", "NATS/1.0", "Nmqtt-Pub:0", "", "gone")
	if more := n.Sync(); len(more) > 0 {
		t.Errorf("another will came: %q", more)
	}
}

func TestMQTTSharedSubscription(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	members := [2]*testkit.MQTT{}
	for i := range members {
		members[i] = testkit.JoinMQTT(t, s.MQTTAddr(), fmt.Sprint(i))
		members[i].Send(0x82, 0, 1, "$share/g/jobs/+", 0)
		members[i].Want(0x90, 0, 1, 0)
	}
	n := testkit.Join(t, s.Address(), "")
	n.Send("SUB jobs.* g 1\r\n")
	n.Sync()
	const jobs = 200
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "p")
	for range jobs {
		p.Send(0x30, "jobs/1", []byte("x"))
	}
	p.Sync()
	got := len(n.Sync()) / 5 // lines of a message
	if got == 0 {
		t.Error("the NATS client of the group got nothing")
	}
	for _, m := range members {
		m.Send(0xc0)
		some := 0
		for m.Read()[0] == 0x30 {
			some++
		}
		if some == 0 {
			t.Error("a member of the group got nothing")
		}
		got += some
	}
	if got != jobs {
		t.Errorf("the group got %d messages, expected %d", got, jobs)
	}
}

// TestMQTTGroupWithBlank: the name of a group may have a blank, which a queue group cannot have.
func TestMQTTGroupWithBlank(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	m := testkit.JoinMQTT(t, s.MQTTAddr(), "m")
	m.Send(0x82, 0, 1, "$share/a b/jobs", 0)
	m.Want(0x90, 0, 1, 0)
	n := testkit.Join(t, s.Address(), "")
	n.Send("SUB jobs a/_b 1\r\n")
	n.Sync()
	const jobs = 50
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "p")
	for range jobs {
		p.Send(0x30, "jobs", []byte("x"))
	}
	p.Sync()
	got := len(n.Sync()) / 5 // lines of a message
	m.Send(0xc0)
	for m.Read()[0] == 0x30 {
		got++
	}
	if got != jobs {
		t.Errorf("the group got %d messages, expected %d", got, jobs)
	}
}

// TestMQTTLowersQoS: a client that goes back to QoS 0 gets each message once.
func TestMQTTLowersQoS(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	m, p := testkit.JoinMQTT(t, s.MQTTAddr(), "m"), testkit.JoinMQTT(t, s.MQTTAddr(), "p")
	for _, qos := range []int{1, 0} {
		m.Send(0x82, 0, 1, "a", qos)
		m.Want(0x90, 0, 1, qos)
	}
	for i := range 3 {
		p.Send(0x32, "a", 0, 1+i, []byte{byte('a' + i)})
		p.Want(0x40, 0, 1+i)
		m.Want(0x30, "a", []byte{byte('a' + i)})
	}
	m.Sync()
}

// TestMQTTAliasOfLongMessage: a client does not learn the alias of a topic from a message that is too long for it.
func TestMQTTAliasOfLongMessage(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	m, p := join5(t, s.MQTTAddr(), 0x22, 0, 5, 0x27, 0, 0, 0, 40), testkit.JoinMQTT(t, s.MQTTAddr(), "p")
	m.Send(0x82, 0, 1, 0, "a", 0)
	m.Want(0x90, 0, 1, 0, 0)
	p.Send(0x30, "a", make([]byte, 50))
	p.Send(0x30, "a", []byte("x"))
	m.Want(0x30, "a", 3, 0x23, 0, 1, []byte("x"))
	p.Send(0x30, "a", []byte("y"))
	m.Want(0x30, "", 3, 0x23, 0, 1, []byte("y"))
}

// TestMQTT5EndsSession: a client can end its session with DISCONNECT.
func TestMQTT5EndsSession(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	connect := func(present byte) *testkit.MQTT {
		m := testkit.OpenMQTT(t, s.MQTTAddr())
		m.Send(0x10, "MQTT", 5, 0, 0, 0, 5, 0x11, 0, 0, 0, 100, "c")
		if got := m.Read(); got[2] != present || got[3] != 0 {
			t.Fatalf("the answer to CONNECT is % x", got)
		}
		return m
	}
	m := connect(0)
	m.Send(0x82, 0, 1, 0, "a", 1)
	m.Want(0x90, 0, 1, 0, 1)
	m.Send(0xe0)
	m.Closed()
	m = connect(1)
	m.Send(0xe0, 0, 5, 0x11, 0, 0, 0, 0)
	m.Closed()
	connect(0)
}

// TestMQTTOwnTopics: clients have no access to what the server stores for them.
func TestMQTTOwnTopics(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	m, p := testkit.JoinMQTT(t, s.MQTTAddr(), "m"), testkit.JoinMQTT(t, s.MQTTAddr(), "p")
	m.Send(0x82, 0, 1, "a", 1, "$MQTT/msgs/#", 0)
	m.Want(0x90, 0, 1, 1, 0x80)
	p.Send(0x32, "$MQTT/msgs/a", 0, 1, []byte("x"))
	p.Want(0x40, 0, 1)
	p.Send(0x30, "a", []byte("y"))
	m.Want(0x30, "a", []byte("y"))
}

// TestMQTTRefusedAgain: a client that may not have a filter with a higher QoS loses it, and can subscribe to it once more.
func TestMQTTRefusedAgain(t *testing.T) {
	s := testkit.StartMQTT(t, func(o *server.Options) { o.MaxSubs = 1 })
	m := testkit.JoinMQTT(t, s.MQTTAddr(), "m")
	for range 2 {
		m.Send(0x82, 0, 1, "a", 0, "a", 1)
		m.Want(0x90, 0, 1, 0, 0x80)
		m.Send(0xa2, 0, 2, "a")
		m.Want(0xb0, 0, 2)
	}
	m.Send(0x82, 0, 3, "a", 0)
	m.Want(0x90, 0, 3, 0)
}

func TestMQTTMonitoring(t *testing.T) {
	t.Parallel()
	s := testkit.StartMQTT(t, nil)
	testkit.JoinMQTT(t, s.MQTTAddr(), "lamp").Sync()
	testkit.JoinMQTT(t, s.MQTTAddr(), "other").Sync()
	var page struct {
		Connections []struct {
			Type string `json:"type"`
			ID   string `json:"mqtt_client"`
		} `json:"connections"`
	}
	s.Page(t, "/connz?mqtt_client=lamp", &page)
	if len(page.Connections) != 1 || page.Connections[0].ID != "lamp" || page.Connections[0].Type != "mqtt" {
		t.Errorf("connz shows %+v", page.Connections)
	}
	var v struct{ MQTT struct{ Host string } }
	s.Page(t, "/varz", &v)
	if v.MQTT.Host != "127.0.0.1" {
		t.Errorf("varz shows %+v", v)
	}
	m := testkit.JoinMQTT(t, s.MQTTAddr(), "counted")
	m.Send(0x82, 0, 1, "a", 1, "$SYS/broker/clients/connected", 0)
	m.Want(0x90, 0, 1, 1, 0)
	m.Send(0x30, "a", []byte("x"))
	m.Want(0x30, "a", []byte("x"))
	m.Sync()
	text := s.Text(t, "/metrics")
	for _, line := range []string{"dunlin_mqtt_clients 3", `dunlin_mqtt_messages_total{direction="in",qos="0"} 1`, `dunlin_mqtt_messages_total{direction="out",qos="0"} 1`} {
		if !strings.Contains(text, line+"\n") {
			t.Errorf("/metrics does not have %s", line)
		}
	}
	m.Want(0x30, "$SYS/broker/clients/connected", []byte("3"))
}

// TestMQTTOverTLS: the certificate of a client names its user, and a reload brings a new certificate of the server.
func TestMQTTOverTLS(t *testing.T) {
	ca := testkit.NewAuthority(t)
	first, second, lamp := ca.Issue("first"), ca.Issue("second"), ca.Issue("lamp")
	o := &server.Options{
		MQTT: server.MQTT{Host: "127.0.0.1", Port: -1, TLS: &server.TLS{CertFile: first.CertFile, KeyFile: first.KeyFile, CAFile: ca.File, Verify: true, VerifyAndMap: true}},
		Auth: server.Auth{Users: []*server.User{{Name: "lamp"}}},
	}
	s := testkit.Start(t, o)
	join := func(name string) {
		t.Helper()
		m := testkit.OpenMQTT(t, s.MQTTAddr())
		tc := tls.Client(m.Conn, ca.Client(lamp))
		if err := tc.Handshake(); err != nil {
			t.Fatal(err)
		}
		if got := tc.ConnectionState().PeerCertificates[0].Subject.CommonName; got != name {
			t.Errorf("the server shows the certificate %q, expected %q", got, name)
		}
		m = testkit.MQTTOn(t, tc)
		m.Send(0x10, "MQTT", 4, 2, 0, 0, "m")
		m.Want(0x20, 0, 0)
		m.Sync()
	}
	join("first")
	next := testkit.Local(o)
	next.MQTT.TLS.CertFile, next.MQTT.TLS.KeyFile = second.CertFile, second.KeyFile
	if err := s.ReloadOptions(next); err != nil {
		t.Fatal(err)
	}
	join("second")
}

func TestMQTTToken(t *testing.T) {
	s := testkit.StartMQTT(t, func(o *server.Options) { o.Auth.Token = "secret" })
	m := testkit.OpenMQTT(t, s.MQTTAddr())
	m.Send(0x10, "MQTT", 4, 0xc2, 0, 0, "c", "anybody", "secret")
	m.Want(0x20, 0, 0)
	if _, err := nats.Connect(s.ClientURL()); err == nil {
		t.Error("a client without the token was let in")
	}
}

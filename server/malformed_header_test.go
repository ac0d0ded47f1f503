package server_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

var malformedHeaders = []string{
	"x", "\n", "\r\n", "NATS/1.0", "NATS/1.0 503", "NATS/1.0\r\nA: b", "NATS/1.0\r\nA: b\r\n", "A: b\r\n\r\n", "NATS/1.0\r\n\r\nA: b\r\n\r\n",
	"NATS/1.0\r\nA: b\nNats-Request-Info: {\"acc\":\"forged\"}\r\n\r\n",
	"NATS/1.0\r\nNats-Trace-Dest: traces", "NATS/1.0\r\nNats-Trace-Dest: traces\r\nNats-Trace-Hop:\r",
	"\nX-B3-Sampled: 1\n\n", "NATS/1.0\r\nNmqtt-Pub:", "NATS/1.0\r\nNmqtt-Pub:\xff\r\nNmqtt-Message-Expiry:",
}

func publishRaw(c *testkit.Client, subject, reply, header string) {
	c.Send("HPUB %s %s %d %d\r\n%s{}\r\n", subject, reply, len(header), len(header)+2, header)
}

func subscribed(t *testing.T, nc *nats.Conn, subject string) *nats.Subscription {
	t.Helper()
	sub, err := nc.SubscribeSync(subject)
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	return sub
}

func nextMsg(t *testing.T, sub *nats.Subscription) *nats.Msg {
	t.Helper()
	m, err := sub.NextMsg(testkit.Patience)
	if err != nil {
		t.Fatalf("waiting for a message on %s: %v", sub.Subject, err)
	}
	return m
}

// TestMalformedHeaderToService: whatever header a request has, a service in another account learns who sent it.
func TestMalformedHeaderToService(t *testing.T) {
	t.Parallel()
	o := &server.Options{Trace: true, TraceHeaders: true}
	sharers(o)
	o.Accounts[0].Exports[1].Latency = &server.Latency{Subject: "times"}
	s := testkit.Start(t, o)
	requests, answers := subscribed(t, testkit.ConnectAs(t, s, "a"), "svc.one"), subscribed(t, testkit.ConnectAs(t, s, "b"), "answer")
	sender := sharer(t, s, "b")
	for _, header := range malformedHeaders {
		publishRaw(sender, "my.one", "unused", header)
		if from := nextMsg(t, requests).Header.Values("Nats-Request-Info"); len(from) != 1 || !strings.Contains(from[0], `"acc":"B"`) {
			t.Errorf("with the header %q, the request is from %q", header, from)
		}
		publishRaw(sender, "$SYS.REQ.USER.INFO", "answer", header)
		if info := string(nextMsg(t, answers).Data); !strings.Contains(info, `"account":"B"`) {
			t.Errorf("with the header %q, the user is %s", header, info)
		}
	}
}

// TestMalformedHeaderFromLeafNode: a message with any header crosses a leaf node connection, reaches an MQTT client, and
// can be read from a stream.
func TestMalformedHeaderFromLeafNode(t *testing.T) {
	t.Parallel()
	h := topo.StartHub(t, "H", func(o *server.Options) {
		o.JetStream, o.StoreDir, o.MQTT = true, t.TempDir(), server.MQTT{Host: "127.0.0.1", Port: -1}
	})
	sender := testkit.Join(t, topo.StartLeaf(t, "L", nil, h).Address(), "")
	nc := testkit.ConnectAs(t, h, "")
	callAPI(t, nc, "STREAM.CREATE.S", `{"name":"S","subjects":["s"],"allow_direct":true,"republish":{"src":"s","dest":"again"}}`)
	republished := subscribed(t, nc, "again")
	device := testkit.JoinMQTT(t, h.MQTTAddr(), "device")
	device.Send(0x82, 0, 1, "s", 0)
	device.Want(0x90, 0, 1, 0)
	probe := testkit.Join(t, h.Address(), "")
	probe.Send("SUB probe 1\r\n")
	sender.Reached(probe, "probe")
	for _, header := range malformedHeaders {
		publishRaw(sender, "s", "unused", header)
		device.Want(0x30, "s", []byte("{}"))
		seq := nextMsg(t, republished).Header.Get("Nats-Sequence")
		m, err := nc.Request("$JS.API.DIRECT.GET.S.s", nil, testkit.Patience)
		if err != nil {
			t.Fatal(err)
		}
		if seq == "" || m.Header.Get("Nats-Sequence") != seq || string(m.Data) != "{}" {
			t.Errorf("with the header %q, message %q is read as %v %q", header, seq, m.Header, m.Data)
		}
	}
}

// callAPI returns the response to a JetStream request, which must not be an error.
func callAPI(t *testing.T, nc *nats.Conn, call, body string) string {
	t.Helper()
	m, err := nc.Request("$JS.API."+call, []byte(body), testkit.Patience)
	if err != nil {
		t.Fatalf("%s: %v", call, err)
	}
	if strings.Contains(string(m.Data), `"error"`) {
		t.Fatalf("%s: %s", call, m.Data)
	}
	return string(m.Data)
}

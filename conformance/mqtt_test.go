package conformance

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/eclipse/paho.mqtt.golang/packets"
	"github.com/nats-io/nats.go"

	"dunlin/conformance/target"
)

// serveMQTT starts the server under test with a port for MQTT, whose address it returns.
func serveMQTT(t *testing.T) (s *served, addr string) {
	t.Helper()
	port, err := target.FreePort()
	must(t, err)
	addr = net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	return serve(t, fmt.Sprintf("jetstream { store_dir: %q }\nmqtt { listen: %q }", t.TempDir(), addr)), addr
}

// device connects Paho for MQTT 3.1.1 with a persistent session.
func device(t *testing.T, addr, id string, each func(m mqtt.Message)) mqtt.Client {
	t.Helper()
	o := mqtt.NewClientOptions().AddBroker("tcp://" + addr).SetClientID(id).SetCleanSession(false).SetOrderMatters(true).
		SetAutoReconnect(true).SetMaxReconnectInterval(50 * time.Millisecond).SetConnectRetryInterval(20 * time.Millisecond).SetConnectTimeout(soon)
	if each != nil {
		o.SetDefaultPublishHandler(func(_ mqtt.Client, m mqtt.Message) { each(m) })
	}
	c := mqtt.NewClient(o)
	done(t, "CONNECT", c.Connect())
	t.Cleanup(func() { c.Disconnect(100) })
	return c
}

// done waits for what a token stands for.
func done(t *testing.T, what string, token mqtt.Token) {
	t.Helper()
	if !token.WaitTimeout(4 * soon) {
		t.Fatalf("%s is not answered", what)
	}
	must(t, token.Error())
}

// TestPahoMQTT3: what devices do with MQTT 3.1.1, and what NATS clients see of it.
func TestPahoMQTT3(t *testing.T) {
	t.Parallel()
	s, addr := serveMQTT(t)
	nc := dial(t, s)
	seen, err := nc.SubscribeSync("home.>")
	must(t, err)
	must(t, nc.Flush())
	came := make(chan string, 20)
	lamp := device(t, addr, "lamp", func(m mqtt.Message) {
		came <- fmt.Sprint(m.Topic(), " ", string(m.Payload()), " ", m.Qos(), m.Retained())
	})
	done(t, "SUBSCRIBE", lamp.SubscribeMultiple(map[string]byte{"home/lamp/#": 2}, nil))
	panel := device(t, addr, "panel", nil)
	for qos := range byte(3) {
		done(t, "PUBLISH", panel.Publish("home/lamp/on", qos, false, strconv.Itoa(int(qos))))
		got(t, "message", receive(t, came, "a message"), fmt.Sprintf("home/lamp/on %d %d false", qos, qos))
		m, err := seen.NextMsg(soon)
		must(t, err)
		got(t, "on the NATS side", m.Subject+" "+string(m.Data)+" "+m.Header.Get("Nmqtt-Pub"), fmt.Sprintf("home.lamp.on %d %d", qos, qos))
	}
	must(t, nc.Publish("home.lamp", []byte("from nats")))
	got(t, "message of a NATS client", receive(t, came, "a message"), "home/lamp from nats 0 false")
	done(t, "PUBLISH", panel.Publish("home/lamp/state", 1, true, "kept"))
	got(t, "live", receive(t, came, "a message"), "home/lamp/state kept 1 false")
	late := make(chan string, 1)
	done(t, "SUBSCRIBE", panel.Subscribe("home/+/state", 1, func(_ mqtt.Client, m mqtt.Message) { late <- fmt.Sprint(string(m.Payload()), m.Retained()) }))
	got(t, "retained", receive(t, late, "the retained message"), "kepttrue")
}

// TestPahoMQTT5: a device answers a NATS client, and a NATS service a device.
func TestPahoMQTT5(t *testing.T) {
	t.Parallel()
	if *real {
		t.Skip("nats-server 2.15.2 has no MQTT 5")
	}
	s, addr := serveMQTT(t)
	nc := dial(t, s)
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	came := make(chan *paho.Publish, 10)
	var c *paho.Client
	c = paho.NewClient(paho.ClientConfig{Conn: conn, OnPublishReceived: []func(paho.PublishReceived) (bool, error){
		func(p paho.PublishReceived) (bool, error) {
			if to := p.Packet.Properties.ResponseTopic; to != "" {
				_, err := c.Publish(context.Background(), &paho.Publish{Topic: to, Payload: append([]byte("re: "), p.Packet.Payload...)})
				return true, err
			}
			came <- p.Packet
			return true, nil
		},
	}})
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()
	ack, err := c.Connect(ctx, &paho.Connect{KeepAlive: 30, CleanStart: true, Properties: &paho.ConnectProperties{}})
	must(t, err)
	if ack.Properties.AssignedClientID == "" {
		t.Error("the server has assigned no client id")
	}
	_, err = c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "dev", QoS: 1}, {Topic: "answers/#", QoS: 1}}})
	must(t, err)
	m, err := nc.Request("dev", []byte("state"), soon)
	must(t, err)
	got(t, "answer of the device", string(m.Data), "re: state")

	_, err = nc.Subscribe("svc", func(m *nats.Msg) { _ = m.Respond([]byte("hello " + m.Header.Get("name"))) })
	must(t, err)
	must(t, nc.Flush())
	props := &paho.PublishProperties{ResponseTopic: "answers/1", CorrelationData: []byte("42")}
	props.User.Add("name", "lamp")
	_, err = c.Publish(ctx, &paho.Publish{Topic: "svc", QoS: 0, Properties: props})
	must(t, err)
	p := receive(t, came, "the answer of the service")
	got(t, "answer of the service", p.Topic+" "+string(p.Payload)+" "+string(p.Properties.CorrelationData), "answers/1 hello lamp 42")
	must(t, c.Disconnect(&paho.Disconnect{}))
}

// receiver takes messages with QoS 2 as the standard says. Paho for MQTT 3.1.1 hands each repetition on.
type receiver struct {
	addr string
	open map[uint16]bool // packet ids that the server has not released

	mu    sync.Mutex
	times map[string]int // how often each message was taken
}

// run connects again and again until ctx ends. ready gets the result of the first subscription.
func (r *receiver) run(ctx context.Context, ready chan<- error) {
	for first := true; ctx.Err() == nil; first = false {
		conn, err := net.Dial("tcp", r.addr)
		if err != nil {
			<-time.After(10 * time.Millisecond)
			continue
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		hello := packets.NewControlPacket(packets.Connect).(*packets.ConnectPacket)
		hello.ProtocolName, hello.ProtocolVersion, hello.ClientIdentifier = "MQTT", 4, "receiver"
		err = hello.Write(conn)
		if first && err == nil {
			sub := packets.NewControlPacket(packets.Subscribe).(*packets.SubscribePacket)
			sub.MessageID, sub.Topics, sub.Qoss = 1, []string{"q/#"}, []byte{2}
			err = sub.Write(conn)
		}
		for err == nil {
			var p packets.ControlPacket
			if p, err = packets.ReadPacket(conn); err == nil {
				err = r.take(conn, p, ready)
			}
		}
		stop()
		_ = conn.Close()
	}
}

func (r *receiver) take(conn net.Conn, p packets.ControlPacket, ready chan<- error) error {
	answer := func(kind byte, id uint16) error {
		a := packets.NewControlPacket(kind)
		switch a := a.(type) {
		case *packets.PubackPacket:
			a.MessageID = id
		case *packets.PubrecPacket:
			a.MessageID = id
		case *packets.PubcompPacket:
			a.MessageID = id
		}
		return a.Write(conn)
	}
	switch p := p.(type) {
	case *packets.SubackPacket:
		ready <- nil
	case *packets.PubrelPacket:
		delete(r.open, p.MessageID)
		return answer(packets.Pubcomp, p.MessageID)
	case *packets.PublishPacket:
		if !r.open[p.MessageID] {
			r.mu.Lock()
			r.times[string(p.Payload)]++
			r.mu.Unlock()
		}
		if p.Qos == 1 {
			return answer(packets.Puback, p.MessageID)
		}
		r.open[p.MessageID] = true
		return answer(packets.Pubrec, p.MessageID)
	}
	return nil
}

// sender publishes as the standard says. After a reconnect, Paho for MQTT 3.1.1 publishes a message again that it has
// already released, which makes it a new message.
type sender struct {
	addr string
	conn net.Conn
	open []packets.ControlPacket // PUBLISH or PUBREL, in their order
}

// connect resumes the session, and repeats what is not acknowledged.
func (s *sender) connect(t *testing.T) {
	t.Helper()
	conn, err := net.Dial("tcp", s.addr)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(4*soon)))
	hello := packets.NewControlPacket(packets.Connect).(*packets.ConnectPacket)
	hello.ProtocolName, hello.ProtocolVersion, hello.ClientIdentifier = "MQTT", 4, "sender"
	got(t, "the code in CONNACK", fmt.Sprint(exchange[*packets.ConnackPacket](t, conn, hello).ReturnCode), "0")
	s.conn = conn
	for _, p := range s.open {
		if p, ok := p.(*packets.PublishPacket); ok {
			p.Dup = true
		}
		must(t, p.Write(conn))
	}
}

func (s *sender) publish(t *testing.T, id uint16, qos byte, payload string) {
	t.Helper()
	p := packets.NewControlPacket(packets.Publish).(*packets.PublishPacket)
	p.MessageID, p.Qos, p.TopicName, p.Payload = id, qos, fmt.Sprint("q/", qos), []byte(payload)
	s.open = append(s.open, p)
	must(t, p.Write(s.conn))
}

// settle handles acknowledgements until only so many messages are open.
func (s *sender) settle(t *testing.T, left int) {
	t.Helper()
	for len(s.open) > left {
		ack, err := packets.ReadPacket(s.conn)
		must(t, err)
		id := ack.Details().MessageID
		s.open = slices.DeleteFunc(s.open, func(p packets.ControlPacket) bool { return p.Details().MessageID == id })
		if _, ok := ack.(*packets.PubrecPacket); ok {
			release := packets.NewControlPacket(packets.Pubrel).(*packets.PubrelPacket)
			release.MessageID = id
			s.open = append(s.open, release)
			must(t, release.Write(s.conn))
		}
	}
}

// TestMQTTCrashes kills the server while devices publish: nothing that was acknowledged is lost, and nothing with QoS 2 comes twice.
func TestMQTTCrashes(t *testing.T) {
	t.Parallel()
	if *real {
		t.Skip("nats-server does not promise it")
	}
	s, addr := serveMQTT(t)
	r := &receiver{addr: addr, open: map[uint16]bool{}, times: map[string]int{}}
	ready := make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		r.run(ctx, ready)
	}()
	defer func() {
		cancel()
		<-ended
	}()
	must(t, receive(t, ready, "the first SUBACK"))
	p := &sender{addr: addr}
	p.connect(t)
	const each, crashes = 300, 4
	for n := range crashes {
		for i := range each {
			qos := byte(1 + i%2)
			p.publish(t, uint16(1+i), qos, fmt.Sprintf("%d/%d/%d", qos, n, i))
		}
		p.settle(t, each*(crashes-n)/(crashes+1)) // each crash finds the exchanges at another step
		s.Kill()
		s.start()
		p.connect(t)
		p.settle(t, 0)
	}
	eventually(t, "all messages come", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.times) == each*crashes
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	for what, n := range r.times {
		if what[0] == '2' && n != 1 {
			t.Errorf("the message %s with QoS 2 came %d times", what, n)
		}
	}
}

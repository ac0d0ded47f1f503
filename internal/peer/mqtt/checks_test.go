package mqtt_test

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// limitedServer is a server with the users admin and ann. Ann's permissions change with each call of limit.
type limitedServer struct {
	*testkit.Server
	t       *testing.T
	options *server.Options
}

var annLogin = login{"ann", "ann", nil}

func startLimited(t *testing.T, p *server.Permissions, change func(*server.Options)) *limitedServer {
	s := &limitedServer{t: t}
	s.Server = testkit.StartMQTT(t, func(o *server.Options) {
		o.Auth.Users = []*server.User{{Name: "admin", Password: "admin"}, {Name: "ann", Password: "ann", Permissions: p}}
		if s.options = o; change != nil {
			change(o)
		}
	})
	return s
}

func (s *limitedServer) reload(change func(*server.Options)) {
	s.t.Helper()
	s.options = s.options.Clone()
	change(s.options)
	if err := s.ReloadOptions(testkit.Local(s.options)); err != nil {
		s.t.Fatal(err)
	}
}

func (s *limitedServer) limit(p *server.Permissions) {
	s.t.Helper()
	s.reload(func(o *server.Options) { o.Auth.Users[1].Permissions = p })
}

// denying denies both publishing and subscribing.
func denying(subjects ...string) *server.Permissions {
	return &server.Permissions{Publish: &server.Subjects{Deny: subjects}, Subscribe: &server.Subjects{Deny: subjects}}
}

// properties returns MQTT 5 properties with their length.
func properties(parts ...any) []byte {
	list := testkit.Pack(parts...)
	return append(binary.AppendUvarint(nil, uint64(len(list))), list...)
}

// connect5 connects with MQTT 5 and a session that lasts 100 seconds. will has its properties, topic and payload.
func (l login) connect5(t *testing.T, s *testkit.Server, id string, willFlags int, will ...any) (m *testkit.MQTT, code byte) {
	t.Helper()
	m = testkit.OpenMQTT(t, s.MQTTAddr())
	m.Send(0x10, "MQTT", 5, 0xc0|willFlags, 0, 0, properties(0x11, 0, 0, 0, 100), id, testkit.Pack(will...), l.user, l.password)
	return m, m.Read()[3]
}

// TestLongTopics: what is too long as a subject is refused, in every place that has a topic.
func TestLongTopics(t *testing.T) {
	t.Parallel()
	s := startLimited(t, nil, nil)
	longest := strings.Repeat(".", 15<<10/2)
	long := longest + "x"
	m, _ := admin.connect5(t, s.Server, "c", 0)
	m.Send(0x82, 0, 1, 0, longest, 1, long, 0, "$share/g/"+long, 0, "$share/"+strings.Repeat(" ", 9000)+"/a", 0)
	m.Want(0x90, 0, 1, 0, 1, 0x8f, 0x8f, 0x8f)
	m.Send(0x33, longest, 0, 1, properties(0x08, longest, 0x09, strings.Repeat("c", 256)), []byte("x"))
	first, second := m.Read(), m.Read()
	if kinds := first[0] | second[0]; kinds != 0x40|0x32 {
		t.Errorf("the longest topic gives the packets %x, expected the message and its acknowledgement", kinds)
	}
	for _, packet := range [][]byte{
		testkit.Packet(0x30, long, 0), testkit.Packet(0x32, long, 0, 1, 0), testkit.Packet(0x34, long, 0, 1, 0),
		testkit.Packet(0x30, "a", properties(0x08, long)), testkit.Packet(0x34, "a", 0, 1, properties(0x08, long)),
	} {
		m, _ := admin.connect5(t, s.Server, "p", 0)
		testkit.Must[int](t)(m.Write(packet))
		if got := m.Read(); got[0] != 0xe0 || got[2] != 0x90 {
			t.Errorf("a packet of type %x is answered with % x", packet[0], got)
		}
	}
	for _, will := range [][]any{{0, long, "x"}, {properties(0x08, long), "a", "x"}} {
		if _, code := admin.connect5(t, s.Server, "w", 4, will...); code != 0x90 {
			t.Errorf("a will with a long topic gives the code %x", code)
		}
	}
}

// TestStoredLongFilter: a session from a version without the limit keeps its other filters.
func TestStoredLongFilter(t *testing.T) {
	t.Parallel()
	s := startLimited(t, nil, nil)
	storeSample(t, s.Server, "admin")
	record := `{"format":1,"client":"lamp","user":"admin","away":true,"from":1,"filters":[{"filter":"` + strings.Repeat(".", 40000) + `","qos":1},{"filter":"home/+","qos":1}]}`
	nc := testkit.Connect(t, s.Server, nats.UserInfo("admin", "admin"))
	testkit.Must[*nats.Msg](t)(nc.Request("$MQTT.sess."+mqttsession.Key("admin", "lamp"), []byte(record), testkit.Patience))
	receive(t, admin.connect(t, s.Server, "lamp", keepSession, 1), "waiting")
	s.Log.Wait(t, "without the filter")
}

// TestSizeWithHeaders: max_payload limits the NATS message that a PUBLISH or a will becomes.
func TestSizeWithHeaders(t *testing.T) {
	t.Parallel()
	s := startLimited(t, nil, func(o *server.Options) { o.MaxPayload = 1000 })
	fits, escaped := strings.Repeat("x", 1000-25), properties(0x26, "Nats-A", strings.Repeat("%", 400))
	holder, _ := admin.connect5(t, s.Server, "w", 4, 0, "a", fits)
	for _, will := range [][]any{{0, "a", fits + "x"}, {escaped, "a", ""}} {
		if _, code := admin.connect5(t, s.Server, "w", 4, will...); code != 0x95 {
			t.Errorf("a will that is too large gives the code %x", code)
		}
	}
	holder.Sync()
	for _, large := range [][]byte{testkit.Packet(0x30, "a", 0, []byte(fits+"x")), testkit.Packet(0x34, "a", 0, 1, escaped)} {
		m, _ := admin.connect5(t, s.Server, "p", 0)
		m.Send(0x30, "a", 0, []byte(fits))
		m.Sync()
		testkit.Must[int](t)(m.Write(append(testkit.Packet(0x30, "a", 0), large...))) // so that it could be a repetition
		if got := m.Read(); got[0] != 0xe0 || got[2] != 0x95 {
			t.Errorf("a packet of type %x is answered with % x", large[0], got)
		}
	}
}

// TestResponseTopicNeedsRights: a responder publishes there with its own permissions.
func TestResponseTopicNeedsRights(t *testing.T) {
	t.Parallel()
	p := denying("secret")
	p.Publish.Deny = []string{"secret", "inbox", "stored"}
	s := startLimited(t, p, nil)
	nc := testkit.Connect(t, s.Server, nats.UserInfo("admin", "admin"))
	testkit.Must[*nats.Msg](t)(nc.Request("$JS.API.STREAM.CREATE.S", []byte(`{"name":"S","subjects":["stored"]}`), testkit.Patience))
	service := testkit.Receive(t, nc, "service")
	ann, _ := annLogin.connect5(t, s.Server, "ann", 0)
	root, _ := admin.connect5(t, s.Server, "admin", 0)
	for to, m := range map[string]*testkit.MQTT{"secret": ann, "stored": ann, "$JS/API/STREAM/DELETE/S": root, "$SYS/REQ/x": root, "$MQTT/msgs/x": root} {
		for _, props := range [][]byte{properties(0x08, to), properties(0x08, to, 0x09, "id")} {
			m.Send(0x30, "service", props, []byte(to))
			m.Send(0x33, "service", 0, 1, props, []byte(to))
			m.Want(0x40, 0, 1, 0x87)
			m.Send(0x34, "service", 0, 2, props, []byte(to))
			m.Want(0x50, 0, 2, 0x87)
		}
	}
	for _, to := range []string{"inbox", "open"} {
		ann.Send(0x30, "service", properties(0x08, to), []byte(to))
		if got := service(testkit.Patience); got != "service "+to {
			t.Errorf("the service got %q, expected the request with responses to %s", got, to)
		}
	}

	root.Send(0x82, 0, 1, 0, "service", 0)
	root.Want(0x90, 0, 1, 0, 0)
	forged := &nats.Msg{Subject: "service", Header: nats.Header{"Nmqtt-Response-Topic": {"$JS/API/STREAM/DELETE/S"}, "A": {"b"}}}
	if err := nc.PublishMsg(forged); err != nil {
		t.Fatal(err)
	}
	root.Want(0x30, "service", properties(0x26, "A", "b"))
}

// TestResponseNeedsRights: a response with correlation data does not bypass the deny list of a wildcard subscription.
func TestResponseNeedsRights(t *testing.T) {
	t.Parallel()
	s := startLimited(t, &server.Permissions{Subscribe: &server.Subjects{Deny: []string{"r.secret"}}}, nil)
	nc := testkit.Connect(t, s.Server, nats.UserInfo("admin", "admin"))
	testkit.Must[*nats.Subscription](t)(nc.Subscribe("service", func(m *nats.Msg) { _ = m.Respond(nil) }))
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	m, _ := annLogin.connect5(t, s.Server, "ann", 0)
	m.Send(0x82, 0, 1, 0, "r/+", 0)
	m.Want(0x90, 0, 1, 0, 0)
	m.Send(0x30, "service", properties(0x08, "r/secret", 0x09, "1"))
	m.Send(0x30, "service", properties(0x08, "r/open", 0x09, "2"))
	m.Want(0x30, "r/open", properties(0x09, "2"))
}

// TestDeniedIsNotStored: without the permission, nothing is retained, deleted, or kept for a session or a PUBREL.
func TestDeniedIsNotStored(t *testing.T) {
	t.Parallel()
	s := startLimited(t, denying("secret"), nil)
	root, _ := admin.connect5(t, s.Server, "admin", 0)
	root.Send(0x33, "secret", 0, 1, 0, []byte("kept"))
	root.Want(0x40, 0, 1)
	m, _ := annLogin.connect5(t, s.Server, "ann", 0x24, 0, "secret", "will")
	m.Send(0x31, "secret", 0)
	m.Send(0x33, "secret", 0, 1, 0, []byte("x"))
	m.Want(0x40, 0, 1, 0x87)
	m.Send(0x35, "secret", 0, 2, 0, []byte("x"))
	m.Want(0x50, 0, 2, 0x87)
	m.Send(0x62, 0, 2)
	m.Want(0x70, 0, 2, 0x92)

	m.Send(0x35, "later", 0, 3, 0, []byte("x"))
	m.Want(0x50, 0, 3)
	s.limit(denying("secret", "later"))
	m.Send(0x62, 0, 3)
	m.Want(0x70, 0, 3)
	hangUp(t, m)
	annLogin.connect5(t, s.Server, "ann", 0) // it waits for the will
	root = admin.connect(t, s.Server, "reader", cleanSession, 0)
	root.Send(0x82, 0, 1, "+", 0)
	root.Want(0x90, 0, 1, 0)
	root.Want(0x31, "secret", []byte("kept"))
	root.Sync()
}

// TestResumeWithFewerRights: neither waiting, unacknowledged nor retained messages reach a user who may no longer see them.
func TestResumeWithFewerRights(t *testing.T) {
	t.Parallel()
	s := startLimited(t, nil, nil)
	m := annLogin.connect(t, s.Server, "lamp", keepSession, 0)
	m.Send(0x82, 0, 1, "home/+", 1, "bank", 2)
	m.Want(0x90, 0, 1, 1, 2)
	p := admin.connect(t, s.Server, "p", cleanSession, 0)
	publish := func() {
		for _, topic := range []string{"home/safe", "bank"} {
			p.Send(0x33, topic, 0, 1, []byte("secret"))
			p.Want(0x40, 0, 1)
		}
	}
	publish()
	m.Read()
	m.Read()
	hangUp(t, m)
	publish()
	admin.publish(t, s.Server, "waiting")
	s.limit(denying("home.safe", "bank"))
	m = annLogin.connect(t, s.Server, "lamp", keepSession, 1)
	receive(t, m, "waiting")
	s.Log.Wait(t, `without the filter "bank"`)
	m.Send(0x82, 0, 2, "+/safe", 0, "home/+", 1)
	m.Want(0x90, 0, 2, 0, 1)
	publish()
	admin.publish(t, s.Server, "live")
	receive(t, m, "live")
}

// TestSubscribeAgainAfterReload: SUBACK tells the truth about a filter whose permission has gone or come back.
func TestSubscribeAgainAfterReload(t *testing.T) {
	t.Parallel()
	s := startLimited(t, nil, nil)
	m := annLogin.connect(t, s.Server, "lamp", cleanSession, 0)
	m.Send(0x82, 0, 1, "home/lamp", 1, "bank", 0)
	m.Want(0x90, 0, 1, 1, 0)
	s.limit(denying("home.lamp", "bank"))
	m.Send(0x82, 0, 2, "bank", 0)
	m.Want(0x90, 0, 2, 0x80)
	s.limit(nil)
	m.Send(0x82, 0, 3, "home/lamp", 1)
	m.Want(0x90, 0, 3, 1)
	admin.publish(t, s.Server, "on")
	receive(t, m, "on")
}

// TestGroupKeepsDeniedMessage: it waits for a member that may have it, instead of circling.
func TestGroupKeepsDeniedMessage(t *testing.T) {
	t.Parallel()
	s := startLimited(t, &server.Permissions{Subscribe: &server.Subjects{Deny: []string{"home.lamp g"}}}, nil)
	naks := testkit.Receive(t, testkit.Connect(t, s.Server, nats.UserInfo("admin", "admin")), "$JS.ACK.>")
	join := func(l login) *testkit.MQTT {
		m := l.connect(t, s.Server, "member", cleanSession, 0)
		m.Send(0x82, 0, 1, "$share/g/home/+", 1)
		m.Want(0x90, 0, 1, 1)
		return m
	}
	ann := join(annLogin)
	admin.publish(t, s.Server, "on")
	naks(testkit.Patience)
	if got := naks(testkit.Patience); !strings.HasSuffix(got, `-NAK {"delay":100000000}`) {
		t.Errorf("the message is returned for the second time with %q", got)
	}
	receive(t, join(admin), "on")
	ann.Sync()
}

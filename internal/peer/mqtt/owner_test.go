package mqtt_test

import (
	"crypto/tls"
	"os"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/testkit"
	"dunlin/server"
	"dunlin/servertest"
)

// login is what a client presents.
type login struct {
	user, password string
	tls            *tls.Config
}

// Flags of CONNECT.
const keepSession, cleanSession = 0, 2

// connect connects with version 3.1.1; present is what the server must say of the session.
func (l login) connect(t *testing.T, s *testkit.Server, id string, flags, present int) *testkit.MQTT {
	t.Helper()
	m := testkit.OpenMQTT(t, s.MQTTAddr())
	if l.tls != nil {
		m = testkit.MQTTOn(t, tls.Client(m.Conn, l.tls))
	}
	if l.user+l.password == "" {
		m.Send(0x10, "MQTT", 4, flags, 0, 0, id)
	} else {
		m.Send(0x10, "MQTT", 4, flags|0xc0, 0, 0, id, l.user, l.password)
	}
	m.Want(0x20, present, 0)
	return m
}

// publish publishes to home/lamp with QoS 1.
func (l login) publish(t *testing.T, s *testkit.Server, payload string) {
	t.Helper()
	p := l.connect(t, s, "publisher", cleanSession, 0)
	p.Send(0x32, "home/lamp", 0, 1, []byte(payload))
	p.Want(0x40, 0, 1)
	leave(p)
}

func leave(m *testkit.MQTT) {
	m.Send(0xe0)
	m.Closed()
}

// receive reads a QoS 1 message of home/lamp and acknowledges it.
func receive(t *testing.T, m *testkit.MQTT, payload string) {
	t.Helper()
	got := m.Read()
	if len(got) < 15 || got[0]&^8 != 0x32 || string(got[15:]) != payload {
		t.Fatalf("got %q, expected the message %q", got, payload)
	}
	m.Send(0x40, got[13:15])
	m.Sync()
}

// startWithIssuer returns a server for which the first function makes tokens. A user may subscribe below its areas.
func startWithIssuer(t *testing.T, change func(*server.Options)) (*testkit.Server, func(name string, areas ...string) string) {
	i := testkit.NewIssuer(t)
	s := testkit.StartMQTT(t, func(o *server.Options) {
		o.Auth.OIDC = []*server.OIDC{{Issuer: i.URL, Audience: "nats", Permissions: &server.Permissions{
			Subscribe: &server.Subjects{Allow: []string{"{{claim(areas)}}.>"}},
		}}}
		o.Auth.Users = []*server.User{{Name: "admin", Password: "admin"}}
		if change != nil {
			change(o)
		}
	})
	return s, func(name string, areas ...string) string { return i.Token(map[string]any{"sub": name, "areas": areas}) }
}

// startWithService returns a server whose callout service accepts everybody, under the name in the password.
func startWithService(t *testing.T) *testkit.Server {
	issuer := testkit.NewSigner(t, nkeys.CreateAccount)
	s := testkit.StartMQTT(t, func(o *server.Options) {
		o.Auth.Users = []*server.User{{Name: "auth", Password: "auth"}}
		o.Auth.Callout = &server.Callout{Issuer: issuer.ID, Users: []string{"auth"}}
	})
	nc := testkit.Connect(t, s, nats.UserInfo("auth", "auth"))
	testkit.Must[*nats.Subscription](t)(nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		r, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
		if err != nil {
			t.Error(err)
			return
		}
		u, a := jwt.NewUserClaims(r.UserNkey), jwt.NewAuthorizationResponseClaims(r.UserNkey)
		u.Name, u.Audience, a.Audience = r.ConnectOptions.Password, "$G", r.Server.ID
		a.Jwt = issuer.Sign(u)
		_ = m.Respond([]byte(issuer.Sign(a))) // the login fails without it
	}))
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	return s
}

// kindsOfLogin start a server, and return a user's login, another login of the same user, and the login of a stranger
// that gives the same name where that is possible.
var kindsOfLogin = map[string]func(t *testing.T) (s *testkit.Server, first, again, stranger login){
	"JWT": func(t *testing.T) (*testkit.Server, login, login, login) {
		op := testkit.NewOperator(t, nil)
		a, system := op.Account("A"), op.Account("SYS")
		a.Claims.Limits.DiskStorage, a.Claims.Limits.Streams, a.Claims.Limits.Consumer = -1, -1, -1
		s := testkit.StartMQTT(t, func(o *server.Options) {
			o.Operator, o.SystemAccount = testkit.OperatorOptions(op, a, system).Operator, system.ID
		})
		bearer := func(c *jwt.UserClaims) { c.BearerToken = true }
		ann := a.User("ann", bearer).JWT
		return s, login{"device", ann, nil}, login{"other", ann, nil}, login{"device", a.User("ann", bearer).JWT, nil}
	},
	"OIDC": func(t *testing.T) (*testkit.Server, login, login, login) {
		s, token := startWithIssuer(t, nil)
		return s, login{"device", token("ann", "home"), nil}, login{"other", token("ann", "home", "work"), nil}, login{"device", token("bob", "home"), nil}
	},
	"password": func(t *testing.T) (*testkit.Server, login, login, login) {
		s, token := startWithIssuer(t, nil)
		return s, login{"admin", "admin", nil}, login{"admin", "admin", nil}, login{"admin", token("admin", "home"), nil}
	},
	"token": func(t *testing.T) (*testkit.Server, login, login, login) {
		s, token := startWithIssuer(t, func(o *server.Options) { o.Auth.Users, o.Auth.Token = nil, "secret" })
		return s, login{"device", "secret", nil}, login{"other", "secret", nil}, login{"device", token("device", "home"), nil}
	},
	"no_auth_user": func(t *testing.T) (*testkit.Server, login, login, login) {
		s, token := startWithIssuer(t, func(o *server.Options) { o.Auth.NoAuthUser = "admin" })
		return s, login{}, login{}, login{"", token("bob", "home"), nil}
	},
	"callout": func(t *testing.T) (*testkit.Server, login, login, login) {
		return startWithService(t), login{"device", "ann", nil}, login{"other", "ann", nil}, login{"device", "bob", nil}
	},
	"callout without a name": func(t *testing.T) (*testkit.Server, login, login, login) {
		return startWithService(t), login{"ann", "ann", nil}, login{"other", "ann", nil}, login{"ann", "", nil}
	},
	"certificate": func(t *testing.T) (*testkit.Server, login, login, login) {
		ca := testkit.NewAuthority(t)
		pair, ann := ca.Issue("server"), ca.Client(ca.Issue("ann"))
		s := testkit.StartMQTT(t, func(o *server.Options) {
			o.MQTT.TLS = &server.TLS{CertFile: pair.CertFile, KeyFile: pair.KeyFile, CAFile: ca.File, Verify: true, VerifyAndMap: true}
			o.Auth.Users = []*server.User{{Name: "ann"}, {Name: "bob"}}
		})
		return s, login{"ann", "", ann}, login{"", "", ann}, login{"ann", "", ca.Client(ca.Issue("bob"))}
	},
}

// TestSessionBelongsToIdentity: another user with the same name and client ID neither gets a session, nor ends it, nor
// closes its connection, which would publish its will.
func TestSessionBelongsToIdentity(t *testing.T) {
	for name, start := range kindsOfLogin {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, first, again, stranger := start(t)
			m := first.connect(t, s, "lamp", keepSession, 0)
			m.Send(0x82, 0, 1, "home/+", 1)
			m.Want(0x90, 0, 1, 1)
			leave(stranger.connect(t, s, "lamp", keepSession, 0))
			leave(stranger.connect(t, s, "lamp", cleanSession, 0))
			m.Sync()
			leave(m)
			first.publish(t, s, "on")
			leave(stranger.connect(t, s, "lamp", cleanSession, 0))
			m = again.connect(t, s, "lamp", keepSession, 1)
			receive(t, m, "on")
			first.connect(t, s, "lamp", cleanSession, 0)
			m.Closed()
		})
	}
}

var admin = login{"admin", "admin", nil}

// storeSample stores the session of client lamp as a server without owners has stored it, for another user name than
// "device" if necessary, and then the message "waiting".
func storeSample(t *testing.T, s *testkit.Server, user string) (stored func(key string) string) {
	t.Helper()
	sample := string(testkit.Must[[]byte](t)(os.ReadFile("testdata/session-without-owner.json")))
	leave(admin.connect(t, s, "first", cleanSession, 0)) // so that the streams are there
	nc := testkit.Connect(t, s, nats.UserInfo("admin", "admin"))
	sample = strings.Replace(sample, "device", user, 1)
	testkit.Must[*nats.Msg](t)(nc.Request("$MQTT.sess."+mqttsession.Key(user, "lamp"), []byte(sample), testkit.Patience))
	if s.MonitorAddr() != nil { // a cluster stores the message in any case
		testkit.Eventually(t, "the offline session", func() bool { return strings.Contains(s.Text(t, "/varz"), "away_sessions") })
	}
	admin.publish(t, s, "waiting")
	return func(key string) string {
		return string(testkit.Must[*nats.Msg](t)(nc.Request("$JS.API.DIRECT.GET.$MQTT_sess.$MQTT.sess."+key, nil, testkit.Patience)).Data)
	}
}

// TestSessionWithoutOwner: the first client that could have created it gets it, and from then on nobody else.
func TestSessionWithoutOwner(t *testing.T) {
	t.Parallel()
	s, token := startWithIssuer(t, nil)
	stored := storeSample(t, s, "device")
	ann, bob := login{"device", token("ann", "home"), nil}, login{"device", token("bob", "home"), nil}
	leave(login{"device", token("eve", "garden"), nil}.connect(t, s, "lamp", cleanSession, 0))
	s.Log.Wait(t, `may not subscribe to "home/+"`)

	m := ann.connect(t, s, "lamp", keepSession, 1)
	if r := stored(mqttsession.Key("device", "lamp")); !strings.Contains(r, `#ann"`) || !strings.Contains(r, `"user":"device"`) {
		t.Errorf("after CONNACK, the key that older servers read has %s", r)
	}
	receive(t, m, "waiting")
	leave(bob.connect(t, s, "lamp", keepSession, 0))
	leave(bob.connect(t, s, "lamp", cleanSession, 0))
	m.Sync()
	leave(m)
	admin.publish(t, s, "later")
	m = ann.connect(t, s, "lamp", keepSession, 1)
	receive(t, m, "later")

	clean := ann.connect(t, s, "lamp", cleanSession, 0)
	m.Closed()
	ann.connect(t, s, "lamp", keepSession, 0)
	clean.Closed()
	if r := stored(mqttsession.Key("device", "lamp")); r != "" {
		t.Errorf("a clean session has left %s", r)
	}
}

// TestSessionOfPasswordIsNotInherited: a password proves the name, so such a session has never been anybody else's.
func TestSessionOfPasswordIsNotInherited(t *testing.T) {
	t.Parallel()
	s, token := startWithIssuer(t, nil)
	storeSample(t, s, "admin")
	leave(login{"admin", token("admin", "home"), nil}.connect(t, s, "lamp", cleanSession, 0))
	receive(t, admin.connect(t, s, "lamp", keepSession, 1), "waiting")
}

// TestInheritedSessionMakesWay: a user who is added later, with the name of an inherited session, does not get it.
func TestInheritedSessionMakesWay(t *testing.T) {
	t.Parallel()
	var o *server.Options
	s, token := startWithIssuer(t, func(given *server.Options) { o = given })
	storeSample(t, s, "device")
	ann := login{"device", token("ann", "home"), nil}
	connected := ann.connect(t, s, "lamp", keepSession, 1)
	connected.Read() // it does not acknowledge the message
	o = o.Clone()
	o.Auth.Users = append(o.Auth.Users, &server.User{Name: "device", Password: "secret"})
	if err := s.ReloadOptions(testkit.Local(o)); err != nil {
		t.Fatal(err)
	}
	m := login{"device", "secret", nil}.connect(t, s, "lamp", keepSession, 0)
	connected.Closed()
	receive(t, ann.connect(t, s, "lamp", keepSession, 1), "waiting")
	m.Sync()
}

// TestInheritedSessionInCluster: it follows its owner from server to server, and stays away from others.
func TestInheritedSessionInCluster(t *testing.T) {
	t.Parallel()
	i := testkit.NewIssuer(t)
	var n []*testkit.Server
	for _, s := range servertest.RunCluster(t, &server.Options{MQTT: server.MQTT{Host: "127.0.0.1", Port: -1}, Auth: server.Auth{
		OIDC: []*server.OIDC{{Issuer: i.URL, Audience: "nats"}}, Users: []*server.User{{Name: "admin", Password: "admin"}},
	}}) {
		n = append(n, &testkit.Server{Server: s})
	}
	storeSample(t, n[0], "device")
	ann := login{"device", i.Token(map[string]any{"sub": "ann"}), nil}
	first := ann.connect(t, n[1], "lamp", keepSession, 1)
	receive(t, first, "waiting")
	second := ann.connect(t, n[2], "lamp", keepSession, 1)
	first.Closed()
	login{"device", i.Token(map[string]any{"sub": "bob"}), nil}.connect(t, n[0], "lamp", keepSession, 0)
	admin.publish(t, n[0], "later")
	receive(t, second, "later")
}

// TestSessionFromBothVersions: during an upgrade, a client with a session from a new server has reached an old one, and
// begun a second session there. Back on a new server it has one, with the filters and messages of both.
func TestSessionFromBothVersions(t *testing.T) {
	t.Parallel()
	s, token := startWithIssuer(t, nil)
	ann := login{"device", token("ann", "home", "work"), nil}
	m := ann.connect(t, s, "lamp", keepSession, 0)
	m.Send(0x82, 0, 1, "work/desk", 1)
	m.Want(0x90, 0, 1, 1)
	leave(m)
	p := admin.connect(t, s, "sensor", cleanSession, 0)
	p.Send(0x32, "work/desk", 0, 1, []byte("early"))
	p.Want(0x40, 0, 1)
	stored := storeSample(t, s, "device")

	m = ann.connect(t, s, "lamp", keepSession, 1)
	if got := m.Read(); !strings.HasSuffix(string(got), "early") {
		t.Errorf("got %q, expected the message of the first session", got)
	}
	receive(t, m, "waiting")
	own := testkit.Must[*mqttsession.Record](t)(mqttsession.ParseRecord([]byte(stored(mqttsession.Key("device", "lamp"))))).Owner
	if r := stored(own.Key("lamp")); own == "" || r != "" {
		t.Errorf("the owner is %q, and the session that nobody will resume is still there: %s", own, r)
	}
}

// TestInheritedSessionKeepsMessages: other servers take what a session needs from its latest record. So the record that
// names the owner must not repeat that nothing was waiting at the disconnect.
func TestInheritedSessionKeepsMessages(t *testing.T) {
	t.Parallel()
	s, token := startWithIssuer(t, nil)
	storeSample(t, s, "device")
	records := testkit.Receive(t, testkit.Connect(t, s, nats.UserInfo("admin", "admin")), "$MQTT.sess.*")
	login{"device", token("ann", "home"), nil}.connect(t, s, "lamp", keepSession, 1)
	if r := records(testkit.Patience); !strings.Contains(r, `"away":true,"from":1,`) {
		t.Errorf("the record %s lets other servers purge the waiting message", r)
	}
}

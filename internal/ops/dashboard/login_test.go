package dashboard_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"dunlin/internal/testkit"
	"dunlin/server"
	"dunlin/servertest"
)

// throughPage connects a client in the same way as the pages of the dashboard.
func throughPage(s *server.Server, o ...nats.Option) (*nats.Conn, error) {
	return nats.Connect("ws://"+s.MonitorAddr().String(), append(o, nats.ProxyPath("ui/nats"), nats.NoReconnect())...)
}

// TestPagesLogInAsClients: the user's permissions apply, and everything that does not normally need a login needs one
// here.
func TestPagesLogInAsClients(t *testing.T) {
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	public, err := key.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	s := servertest.Run(t, &server.Options{HTTPPort: -1, Auth: server.Auth{Users: []*server.User{
		{Name: "ada", Password: "secret", Permissions: &server.Permissions{Publish: &server.Subjects{Allow: []string{"open"}}}},
		{Nkey: public},
		{Name: "device", Password: "secret", ConnectionTypes: []string{"STANDARD"}},
	}}})
	ada, err := throughPage(s, nats.UserInfo("ada", "secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer ada.Close()
	sub, err := ada.SubscribeSync("*")
	if err != nil {
		t.Fatal(err)
	}
	for _, subject := range []string{"closed", "open"} {
		if err := ada.Publish(subject, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	if m, err := sub.NextMsg(testkit.Patience); err != nil || m.Subject != "open" {
		t.Errorf("got %v, %v; want only what ada may publish", m, err)
	}
	signed, err := throughPage(s, nats.Nkey(public, key.Sign))
	if err != nil {
		t.Errorf("with an nkey: %v", err)
	} else {
		signed.Close()
	}
	for name, o := range map[string]nats.Option{
		"a wrong password": nats.UserInfo("ada", "wrong"), "nothing": nats.Name("nobody"), "a user for other connections": nats.UserInfo("device", "secret"),
	} {
		if nc, err := throughPage(s, o); err == nil {
			nc.Close()
			t.Errorf("%s let a page in", name)
		}
	}
}

// TestNoAuthUserIsForThisMachine: users on other machines have to log in.
func TestNoAuthUserIsForThisMachine(t *testing.T) {
	o := &server.Options{HTTPPort: -1, Auth: server.Auth{NoAuthUser: "guest", Users: []*server.User{{Name: "guest", Password: "secret"}}}}
	if nc, err := throughPage(servertest.Run(t, o)); err == nil { // it may have come through a proxy that does not identify itself
		nc.Close()
		t.Error("a page needs no login although anonymous_dashboard is off")
	}
	o.AnonymousDashboard = true
	s := servertest.Run(t, o)
	near, err := throughPage(s)
	if err != nil {
		t.Fatalf("on this machine: %v", err)
	}
	near.Close()
	elsewhere := nats.WebSocketConnectionHeaders(http.Header{"X-Forwarded-For": {"192.0.2.1"}})
	if nc, err := throughPage(s, elsewhere); err == nil {
		nc.Close()
		t.Error("a page from elsewhere needs no login")
	}
	far, err := throughPage(s, elsewhere, nats.UserInfo("guest", "secret"))
	if err != nil {
		t.Fatalf("from elsewhere with a login: %v", err)
	}
	far.Close()
}

// TestNameAloneIsNoLogin: monitoring shows the names of users, so a page has to prove a secret.
func TestNameAloneIsNoLogin(t *testing.T) {
	users := []*server.User{{Name: "guest"}, {Name: "ada", Password: "secret"}}
	for name, auth := range map[string]server.Auth{
		"no_auth_user":              {NoAuthUser: "guest", Users: users},
		"a user without a password": {Users: users},
		"the single user":           {Username: "guest"},
	} {
		s := testkit.Start(t, &server.Options{HTTPPort: -1, Auth: auth})
		testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL(), nats.UserInfo("guest", ""))).Close()
		if nc, err := throughPage(s.Server, nats.UserInfo("guest", "")); err == nil {
			nc.Close()
			t.Fatalf("%s logs in by its name", name)
		}
		s.Log.Wait(t, "a name alone is not enough")
		if auth.Users != nil {
			testkit.Must[*nats.Conn](t)(throughPage(s.Server, nats.UserInfo("ada", "secret"))).Close()
		}
	}
}

// TestDashboardKey: the key removes the logins or all pages, and a reload cannot change it.
func TestDashboardKey(t *testing.T) {
	read := func(text string) (*server.Options, error) {
		file := filepath.Join(t.TempDir(), "server.conf")
		if err := os.WriteFile(file, []byte("authorization { user: ada, password: secret }\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
		o, err := server.LoadOptions(file)
		if err == nil {
			o.HTTPHost, o.HTTPPort = "127.0.0.1", -1
		}
		return o, err
	}
	for value, want := range map[string]string{"on": "200 200 200 200", "no_login": "200 200 403 200", "off": "404 404 404 200", `"off"`: "404 404 404 200"} {
		o := testkit.Must[*server.Options](t)(read("dashboard: " + value))
		s := testkit.Start(t, o)
		get := func(path string) (status, body string) {
			answer := testkit.Must[*http.Response](t)(http.Get("http://" + s.MonitorAddr().String() + path))
			defer answer.Body.Close()
			return answer.Status[:3], string(testkit.Must[[]byte](t)(io.ReadAll(answer.Body)))
		}
		var got []string
		for _, path := range []string{"/ui/", "/ui/data/map", "/ui/nats", "/auditz"} {
			status, _ := get(path)
			got = append(got, status)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("dashboard: %s gives %s, expected %s", value, got, want)
		}
		if _, index := get("/"); strings.Contains(index, "ui/") != (got[0] == "200") {
			t.Errorf("dashboard: %s has the wrong links in the index:\n%s", value, index)
		}
		nc, err := throughPage(s.Server, nats.UserInfo("ada", "secret"))
		nc.Close()
		if (err == nil) != (value == "on") {
			t.Errorf("dashboard: %s, a login: %v", value, err)
		}
		err = s.ReloadOptions(testkit.Local(testkit.Must[*server.Options](t)(read(""))))
		if (err == nil) != (value == "on") {
			t.Errorf("dashboard: %s, a reload without the key: %v", value, err)
		}
	}
	for _, text := range []string{"dashboard: sometimes", "dashboard: off, anonymous_dashboard: true"} {
		o, err := read(text)
		if err == nil {
			_, err = server.New(o)
		}
		if err == nil || !strings.Contains(err.Error(), "dashboard") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestSentinelIsNotForPages: default_sentinel accepts clients without credentials, but not on the monitoring port.
func TestSentinelIsNotForPages(t *testing.T) {
	op := testkit.NewOperator(t, nil)
	a := op.Account("A")
	o := testkit.OperatorOptions(op, a)
	o.HTTPHost, o.HTTPPort, o.AnonymousDashboard = "127.0.0.1", -1, true
	o.Operator.Sentinel = a.User("guest", func(c *jwt.UserClaims) { c.BearerToken = true }).JWT
	s := testkit.Start(t, o)
	testkit.Connect(t, s)
	if nc, err := throughPage(s.Server); err == nil {
		nc.Close()
		t.Error("a page without credentials became the user of default_sentinel")
	}
	nc, err := throughPage(s.Server, a.User("ada", nil).Option())
	if err != nil {
		t.Fatalf("with credentials: %v", err)
	}
	nc.Close()
}

// TestForgedPagesStayOut: pages of other sites cannot connect. If no login is needed, neither can browsers on other
// machines.
func TestForgedPagesStayOut(t *testing.T) {
	s := servertest.Run(t, &server.Options{HTTPPort: -1, AnonymousDashboard: true})
	own := s.MonitorAddr().String()
	for _, c := range []struct {
		name, host, origin, via string
		want                    int
	}{
		{"the page itself", own, "http://" + own, "", http.StatusSwitchingProtocols},
		{"a page of another site", own, "http://example.com", "", http.StatusForbidden},
		{"a site whose name leads here", "example.com:80", "http://example.com", "", http.StatusForbidden},
		{"a proxy", own, "http://" + own, "192.0.2.1", http.StatusForbidden},
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+own+"/ui/nats", nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Host = c.host
		for name, value := range map[string]string{
			"Origin": c.origin, "X-Forwarded-For": c.via, "Connection": "Upgrade", "Upgrade": "websocket",
			"Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
		} {
			if value != "" {
				request.Header.Set(name, value)
			}
		}
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		if answer.StatusCode != c.want {
			text, _ := io.ReadAll(io.LimitReader(answer.Body, 1000)) // only for the error message
			t.Errorf("%s: %s, want %d: %s", c.name, answer.Status, c.want, text)
		}
		answer.Body.Close()
	}
}

// TestDashboardLogin logs in and uses Try it. Messages from others are always shown as text.
func TestDashboardLogin(t *testing.T) {
	b := openBrowser(t)
	s := servertest.Run(t, &server.Options{HTTPPort: -1, Auth: server.Auth{Users: []*server.User{
		{Name: "ada", Password: "secret", Permissions: &server.Permissions{Publish: &server.Subjects{Deny: []string{"closed"}}}},
	}}})
	b.do(chromedp.Navigate("http://" + s.MonitorAddr().String() + "/ui/#live"))
	b.logIn("ada", "wrong")
	b.shows(`document.querySelector('dialog .bad').textContent`, "Authorization Violation.")
	b.do(chromedp.Click("dialog button[type=button]"))
	b.logIn("ada", "secret")
	b.shows(`document.querySelector('.login span').textContent`, "ada, account $G")

	b.do(chromedp.SendKeys("form:nth-of-type(1) input", "greet.>"), chromedp.Click("form:nth-of-type(1) .main"))
	b.do(chromedp.SendKeys("form:nth-of-type(2) input", "greet.all"), chromedp.SendKeys("form:nth-of-type(2) textarea", hostile), chromedp.Click("form:nth-of-type(2) .main"))
	b.shows(`document.querySelector('.messages .preview')?.textContent`, hostile)
	b.do(chromedp.Click(".messages summary"))
	b.shows(`document.querySelector('.messages pre')?.textContent`, hostile)
	b.looks("try-it")

	b.do(chromedp.SetValue("form:nth-of-type(2) input", "closed"), chromedp.Click("form:nth-of-type(2) .main"))
	b.shows(`[...document.querySelectorAll('section .bad')].map((e) => e.textContent)`, "Your user may not publish to closed.")
	b.do(chromedp.SetValue("form:nth-of-type(2) input", "nobody"), chromedp.Click("button[value=request]"))
	b.shows(`[...document.querySelectorAll('section .bad')].map((e) => e.textContent)`, "Nobody answers at nobody.")
	b.do(chromedp.Click("#login"))
	b.shows(`document.querySelector('#page').textContent.includes('Log in to subscribe')`, "true")
	b.sound()
}

// TestLinksSendNoCommands: anybody can create a link to the dashboard that a logged-in user may open.
func TestLinksSendNoCommands(t *testing.T) {
	b := openBrowser(t)
	s := runWithUsers(t)
	nc, _ := asAda(t, s)
	sub, err := nc.SubscribeSync("*")
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	b.do(chromedp.Navigate("http://" + s.MonitorAddr().String() + "/ui/"))
	b.enter("ada", "secret")
	for _, page := range []string{"stream", "bucket", "objects"} {
		b.text("location.hash = '#streams'")
		b.shows("document.title", "Streams · Dunlin")
		b.text(fmt.Sprintf("location.hash = '#%s/' + encodeURIComponent('X 0\\r\\n\\r\\nPUB forged 0\\r\\n\\r\\nPUB x')", page))
		b.shows("document.title", "Overview · Dunlin")
	}
	b.text("location.hash = '#streams'")
	b.shows("document.title", "Streams · Dunlin")
	b.text("location.hash = '#stream/%'")
	b.shows("document.title", "Overview · Dunlin")
	b.text("location.hash = '#live'")
	b.do(chromedp.SendKeys("form:nth-of-type(2) input", "end"), chromedp.Click("form:nth-of-type(2) .main"))
	if m, err := sub.NextMsg(testkit.Patience); err != nil || m.Subject != "end" {
		t.Errorf("got %v, %v; want only what the user has published", m, err)
	}
	b.sound()
}

// TestPageChecksSubjects: characters that would end a word or a line of the protocol are never sent.
func TestPageChecksSubjects(t *testing.T) {
	b := openBrowser(t)
	s := servertest.Run(t, &server.Options{HTTPPort: -1})
	b.do(chromedp.Navigate("http://" + s.MonitorAddr().String() + "/ui/"))
	b.text(`import('./nats.js').then(({ Connection }) => {
		const c = new Connection();
		const sent = [];
		c.write = (...parts) => sent.push(parts[0]);
		const calls = ['', 'a b', 'a\r\nPUB b', 'a\tb', 'a\u0000'].flatMap((bad) => [
			() => c.publish(bad), () => c.subscribe(bad, () => {}),
			...(bad ? [() => c.publish('a', '', { reply: bad }), () => c.subscribe('a', () => {}, { queue: bad })] : []),
		]);
		for (const call of calls) try { call(); } catch { /* as it should */ }
		c.publish('a.b', '', { reply: 'c' });
		c.subscribe('a.*', () => {}, { queue: 'q' });
		window.sent = JSON.stringify(sent);
	})`)
	b.shows("window.sent", `["PUB a.b c 0\r\n","SUB a.* q 1\r\n"]`)
}

// openLogin opens the login dialog. It clicks only once, since each click opens another dialog.
func (b *browser) openLogin() {
	b.t.Helper()
	b.shows("document.querySelector('dialog') === null", "true")
	b.shows("document.querySelector('#login')?.textContent", "Log in") // the script has started, and a logout is complete
	b.text("document.querySelector('#login').click()")
	b.shows("document.querySelector('dialog')?.open", "true")
	if b.t.Failed() {
		b.t.FailNow() // typing would wait for the dialog for ever
	}
}

// logIn fills in the login.
func (b *browser) logIn(user, password string) {
	b.t.Helper()
	b.openLogin()
	b.do(chromedp.SendKeys("dialog input[name=username]", user), chromedp.SendKeys("dialog input[autocomplete=current-password]", password), chromedp.Click("dialog .main"))
}

// sound reports errors in the scripts of the pages.
func (b *browser) sound() {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.errors) > 0 {
		b.t.Errorf("scripts failed: %s", strings.Join(b.errors, "\n"))
	}
}

// TestSeedStaysInTheBrowser: a page logs in with the seed of an nkey, and sends only the signature to the server.
func TestSeedStaysInTheBrowser(t *testing.T) {
	b := openBrowser(t)
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	public, failed := key.PublicKey()
	seed, err := key.Seed()
	if err = errors.Join(err, failed); err != nil {
		t.Fatal(err)
	}
	s := servertest.Run(t, &server.Options{HTTPPort: -1, Auth: server.Auth{Users: []*server.User{{Nkey: public}}}})
	b.do(chromedp.Navigate("http://" + s.MonitorAddr().String() + "/ui/"))
	b.openLogin()
	b.do(chromedp.SetValue("dialog select", "key"))
	b.text("document.querySelector('dialog select').dispatchEvent(new Event('change'))")
	b.looks("login")
	b.do(chromedp.SendKeys("dialog input[placeholder='SU…']", "SUnonsense"), chromedp.Click("dialog .main"))
	b.shows("document.querySelector('dialog .bad').textContent", "This is neither a credentials file nor the seed of a user, which begins with SU.")
	b.do(chromedp.SetValue("dialog input[placeholder='SU…']", string(seed)), chromedp.Click("dialog .main"))
	b.shows("document.querySelector('.login span').textContent", public+", account $G")
	b.sound()
}

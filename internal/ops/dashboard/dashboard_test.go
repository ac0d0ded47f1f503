package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/short"
	"dunlin/server"
	"dunlin/servertest"
)

// browser is a tab of a real browser.
type browser struct {
	t   *testing.T
	ctx context.Context

	mu     sync.Mutex
	errors []string // in the scripts of its pages
}

// openBrowser starts Chromium, or skips the test if it is not installed. The browser can only connect to this machine.
func openBrowser(t *testing.T) *browser {
	t.Helper()
	short.Skip(t, "it needs a browser")
	names := []string{"chromium", "chromium-browser", "google-chrome"}
	at := slices.IndexFunc(names, func(name string) bool { _, err := exec.LookPath(name); return err == nil })
	if at < 0 {
		t.Skip("there is no Chromium; on Debian: apt-get install chromium")
	}
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(names[at]),
		chromedp.NoSandbox, chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	t.Cleanup(cancel)
	b := &browser{t: t}
	b.ctx, cancel = chromedp.NewContext(ctx, chromedp.WithListener(func(event any) {
		if e, ok := event.(*runtime.EventExceptionThrown); ok {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.errors = append(b.errors, fmt.Sprint(e.ExceptionDetails.Text, " ", e.ExceptionDetails.URL, ":", e.ExceptionDetails.LineNumber))
		}
	}))
	t.Cleanup(cancel)
	return b
}

func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, steps...); err != nil {
		b.t.Fatal(err)
	}
}

// text returns the result of a script.
func (b *browser) text(script string) string {
	b.t.Helper()
	text, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("String("+script+")"))
	if err != nil {
		b.t.Fatalf("%s: %v", script, err)
	}
	return text
}

// shows waits until a script returns a text.
func (b *browser) shows(script, want string) {
	b.t.Helper()
	got := ""
	if !testkit.Within(testkit.Patience, func() bool { got = b.text(script); return got == want }) {
		b.t.Errorf("%s is %q, want %q", script, got, want)
	}
}

// looks opens a page in light and dark mode, with a wide and a narrow window. The page as a whole must never scroll
// sideways. With -artifacts, the screenshots are kept.
func (b *browser) looks(page string) {
	b.t.Helper()
	for _, scheme := range []string{"light", "dark"} {
		for name, size := range map[string][2]int64{"wide": {1280, 800}, "narrow": {390, 844}} {
			b.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
				_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
					Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
				return err
			}), chromedp.EmulateViewport(size[0], size[1]))
			b.shows("document.documentElement.scrollWidth <= innerWidth", "true")
			picture, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
			if err == nil {
				err = os.WriteFile(filepath.Join(b.t.ArtifactDir(), fmt.Sprintf("%s-%s-%s.png", page, scheme, name)), picture, 0o600)
			}
			if err != nil {
				b.t.Error(err)
			}
			b.accessible(fmt.Sprint(page, ", ", scheme, ", ", name))
		}
	}
}

// accessible checks a page with axe-core, which make -C conformance setup installs.
func (b *browser) accessible(page string) {
	b.t.Helper()
	axe, err := os.ReadFile("../../../conformance/clients/node/node_modules/axe-core/axe.min.js")
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		b.t.Fatal(err)
	}
	b.text("(() => { " + string(axe) + `; window.found = 'looking';
		axe.run({ resultTypes: ['violations'] }).then((r) => { window.found = r.violations.filter((v) => ['serious', 'critical'].includes(v.impact))
			.map((v) => v.id + ': ' + v.nodes.map((n) => n.target + ' ' + n.failureSummary).join('; ')).join('\n') }) })()`)
	found := ""
	if !testkit.Within(testkit.Patience, func() bool { found = b.text("window.found"); return found != "looking" }) || found != "" {
		b.t.Errorf("%s: %s", page, found)
	}
}

// figures are some of the values on monitoring pages.
type figures struct {
	Connections int
	Messages    int
	Findings    []struct{ Places []string }
}

func read(t *testing.T, s *server.Server, path string) (f figures) {
	t.Helper()
	(&testkit.Server{Server: s}).Page(t, path, &f)
	return f
}

// hostile is a name that must stay text.
const hostile = `<img src=x onerror="document.title='broken'">`

// fillCluster connects three clients and stores ten messages. A consumer has yet to deliver seven of them.
func fillCluster(t *testing.T, servers []*server.Server) {
	t.Helper()
	var js nats.JetStreamContext
	for _, s := range servers {
		nc, err := nats.Connect(s.Addr().String(), nats.Name(hostile))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		if js, err = nc.JetStream(); err != nil {
			t.Fatal(err)
		}
	}
	_, err := js.AddStream(&nats.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}, Replicas: 3})
	for range 10 {
		_, failed := js.Publish("orders", []byte("secret"))
		err = errors.Join(err, failed)
	}
	_, failed := js.AddConsumer("ORDERS", &nats.ConsumerConfig{Durable: "bills", AckPolicy: nats.AckExplicitPolicy})
	if err = errors.Join(err, failed); err != nil {
		t.Fatal(err)
	}
	sub, err := js.PullSubscribe("", "bills", nats.Bind("ORDERS", "bills"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := sub.Fetch(3); err != nil || len(got) != 3 {
		t.Fatalf("%d messages: %v", len(got), err)
	}
}

// TestDashboard compares the pages of one server with /varz, /jsz and /auditz of all.
func TestDashboard(t *testing.T) {
	b := openBrowser(t)
	servers := servertest.RunCluster(t, nil)
	fillCluster(t, servers)
	base := "http://" + servers[1].MonitorAddr().String()

	connections, messages := 0, 0
	for _, s := range servers {
		connections += read(t, s, "/varz").Connections
		messages = max(messages, read(t, s, "/jsz").Messages)
	}
	b.do(chromedp.Navigate(base + "/"))
	b.do(chromedp.Navigate(b.text(`document.querySelector('a[href$="ui/"]').href`)))
	b.shows(`document.querySelector('h1')?.textContent`, "3 servers")
	b.shows(`document.querySelector('[data-figure=connections]')?.textContent`, fmt.Sprint(connections))
	b.shows(`document.querySelector('[data-figure=streams]')?.textContent`, "1")
	b.shows(`[...document.querySelectorAll('tbody th')].map((cell) => cell.textContent)`, "n1,n2,n3")
	b.shows(`[...document.querySelectorAll('.marks li')].map((mark) => mark.textContent.replace(/.* (n\d)/, '$1')).sort()`, "n1 started,n2 started,n3 started")
	b.looks("overview")

	b.do(chromedp.Navigate(base + "/ui/#connections"))
	b.shows(`document.querySelectorAll('tbody tr').length`, fmt.Sprint(connections))
	b.shows(`document.querySelector('tbody th > .name')?.textContent`, hostile)
	b.looks("connections")

	b.do(chromedp.Navigate(base + "/ui/#streams"))
	b.shows(`[...document.querySelectorAll('tbody tr > *')].slice(0, 3).map((cell) => cell.textContent)`, fmt.Sprint("ORDERS,$G,", messages))
	b.do(chromedp.Click("[aria-expanded=false]"))
	b.shows(`[...document.querySelectorAll('.inner tbody tr > *')].slice(0, 3).map((cell) => cell.textContent)`, "bills,7,3")
	b.looks("streams")

	// Findings such as a busy processor come and go, and the page only checks once a minute by itself.
	b.do(chromedp.Navigate(base + "/ui/#audit"))
	var places []string
	shown := ""
	same := func() bool {
		shown = b.text(`[...document.querySelectorAll('.finding li')].map((place) => place.textContent)`)
		return shown == strings.Join(places, ",")
	}
	if !testkit.Within(testkit.Patience, func() bool {
		places = nil
		for _, f := range read(t, servers[0], "/auditz").Findings {
			places = append(places, f.Places...)
		}
		b.press("Check again")
		return testkit.Within(2*time.Second, same)
	}) {
		t.Errorf("the audit page shows %q, want %q", shown, places)
	}
	if len(places) == 0 {
		t.Error("the audit does not mind a stream without a limit")
	}
	b.looks("audit")

	b.shows("document.title", "Audit · Dunlin")

	go servers[2].Drain() // until the server stops, because its client does not leave
	testkit.Eventually(t, "the server is in lame duck mode", servers[2].LameDuck)
	b.do(chromedp.Navigate(base + "/ui/#overview"))
	b.shows(`document.querySelector('.head span')?.textContent`, "1 server drained")
	b.shows(`[...document.querySelectorAll('.notice li')].map((line) => line.textContent)`, "n3 is drained: stop or restart it")
	b.sound()
}

// TestDashboardIsStrict: pages only run scripts from their own files, and other servers are only contacted when the
// user requests it.
func TestDashboardIsStrict(t *testing.T) {
	s := servertest.Run(t, &server.Options{HTTPPort: -1, HTTPBasePath: "mon"})
	base := "http://" + s.MonitorAddr().String() + "/mon"
	for path, want := range map[string]int{
		"/ui": http.StatusOK, "/ui/main.js": http.StatusOK, "/ui/nothing": http.StatusNotFound, "/ui/../../go.mod": http.StatusNotFound,
		"/ui/data/overview": http.StatusOK, "/ui/data/connections?sort=idle": http.StatusOK, "/ui/data/connections?sort=stop": http.StatusBadRequest,
	} {
		answer, err := http.Get(base + path)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode != want {
			t.Errorf("%s: %s, want %d", path, answer.Status, want)
		}
		policy := answer.Header.Get("Content-Security-Policy")
		if !strings.Contains(path, "/data/") && want == http.StatusOK && (!strings.Contains(policy, "script-src 'self';") || strings.Contains(policy, "unsafe")) {
			t.Errorf("%s has the policy %q", path, policy)
		}
		if opener := answer.Header.Get("Cross-Origin-Opener-Policy"); !strings.Contains(path, "/data/") && want == http.StatusOK && opener != "same-origin" {
			t.Errorf("%s leaves its window to the site that opened it: %q", path, opener)
		}
		if origin := answer.Header.Get("Access-Control-Allow-Origin"); origin != "" {
			t.Errorf("%s lets %s read it", path, origin)
		}
	}
}

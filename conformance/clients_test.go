package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/conformance/target"
)

// leaveOut skips a test for want of a tool, and says so on the scoreboard: what
// was not run must not look tested. CONFORMANCE_STRICT makes it a failure.
func leaveOut(t *testing.T, client, what, why string) {
	t.Helper()
	if strict(os.Getenv("CONFORMANCE_STRICT"), client) {
		t.Fatalf("%s: %s", what, why)
	}
	board.skipped(what, why)
	t.Skipf("%s: %s", what, why)
}

// strict says whether a client must run: those that are named must, all of them
// if none is.
func strict(setting, client string) bool {
	named := strings.Fields(setting)
	if !slices.ContainsFunc(named, func(name string) bool { return slices.Contains([]string{"node", "c", "deploy", "mosquitto"}, name) }) {
		return len(named) > 0
	}
	return slices.Contains(named, client)
}

func TestStrict(t *testing.T) {
	for _, c := range []struct {
		setting string
		node, c bool
	}{{"", false, false}, {"1", true, true}, {"node", true, false}, {"c", false, true}, {"node c", true, true}, {"deploy", false, false}} {
		if strict(c.setting, "node") != c.node || strict(c.setting, "c") != c.c {
			t.Errorf("%q: node %v, c %v", c.setting, strict(c.setting, "node"), strict(c.setting, "c"))
		}
	}
}

var smokeSummary = regexp.MustCompile(`(?m)^([1-9]\d*) passed, 0 failed$`)

// smoke runs a client program that prints its own cases.
func smoke(t *testing.T, name string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil || !smokeSummary.Match(out) {
		t.Errorf("%s: %v\n%s", name, err, out)
		return
	}
	t.Logf("%s", strings.TrimSpace(string(out)))
}

func TestNodeClient(t *testing.T) {
	t.Parallel()
	node, err := exec.LookPath("node")
	if err != nil {
		leaveOut(t, "node", "Node client", "no node here")
	}
	if _, err := os.Stat("clients/node/node_modules/@nats-io/obj"); err != nil {
		leaveOut(t, "node", "Node client", "its packages are not installed, run make -C conformance setup")
	}
	smoke(t, node, "clients/node/smoke.mjs", serve(t, "").url())
	smoke(t, node, "clients/node/streams.mjs", serve(t, withJetStream).url())
	for _, block := range []string{"", "compression: true"} {
		web, config := withWebSocket(t, block)
		serve(t, config)
		smoke(t, node, "clients/node/smoke.mjs", web)
	}
	web, config := withWebSocket(t, "")
	serve(t, config+withJetStream)
	smoke(t, node, "clients/node/streams.mjs", web)
}

// withWebSocket is a configuration with a port for WebSocket, and more in its block. It returns the URL, too.
func withWebSocket(t *testing.T, more string) (url, config string) {
	t.Helper()
	port, err := target.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	at := fmt.Sprintf("127.0.0.1:%d", port)
	return "ws://" + at, fmt.Sprintf("websocket { listen: %q, no_tls: true\n%s }\n", at, more)
}

// TestBrowser opens the example page in a browser: it subscribes, and gets what a client over TCP publishes.
func TestBrowser(t *testing.T) {
	long(t, "it needs a browser")
	t.Parallel()
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		leaveOut(t, "chromium", "example page", "no chromium here")
	}
	page, err := filepath.Abs("../examples/browser/index.html")
	if err != nil {
		t.Fatal(err)
	}
	web, config := withWebSocket(t, "compression: true")
	s := serve(t, config)
	browser := exec.Command(chromium, "--headless=new", "--no-sandbox", "--disable-gpu", "--no-first-run", "--remote-debugging-port=0",
		"--user-data-dir="+t.TempDir(), "file://"+page+"#"+web)
	// The browser's child processes outlive it briefly and write to its folder. They inherit this pipe, so Wait returns
	// when they have ended, before the folder is removed.
	browser.Stderr, browser.WaitDelay = io.Discard, soon
	if err := browser.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = browser.Process.Kill()
		_ = browser.Wait() // it was killed
	}()
	nc, err := nats.Connect(s.url())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	var pages struct {
		Connections []struct {
			Type, Lang string
			Subs       []string `json:"subscriptions_list"`
			OutMsgs    int      `json:"out_msgs"`
		}
	}
	end := time.Now().Add(time.Minute)
	for {
		if err := nc.Publish("updates", []byte("hello")); err != nil {
			t.Fatal(err)
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		answer, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/connz?subs=1", s.HTTP))
		if err != nil {
			t.Fatal(err)
		}
		err = json.NewDecoder(answer.Body).Decode(&pages)
		_ = answer.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range pages.Connections {
			if c.Type == "websocket" && c.Lang == "page" && slices.Contains(c.Subs, "updates") && c.OutMsgs > 0 {
				return
			}
		}
		if time.Now().After(end) {
			t.Fatalf("the page does not subscribe: %+v", pages)
		}
		<-time.After(50 * time.Millisecond)
	}
}

func TestCClient(t *testing.T) {
	t.Parallel()
	cc, err := exec.LookPath("cc")
	if err != nil {
		leaveOut(t, "c", "C client", "no C compiler here")
	}
	probe := exec.Command(cc, "-E", "-")
	probe.Stdin = strings.NewReader("#include <nats/nats.h>\n")
	if probe.Run() != nil {
		leaveOut(t, "c", "C client", "libnats-dev is not installed, run make -C conformance setup")
	}
	program := filepath.Join(t.TempDir(), "smoke")
	if out, err := exec.Command(cc, "-O1", "-Wall", "-Wextra", "-o", program, "clients/c/smoke.c", "-lnats").CombinedOutput(); err != nil {
		t.Fatalf("compile the C client: %v\n%s", err, out)
	}
	smoke(t, program, serve(t, withJetStream).url())
}

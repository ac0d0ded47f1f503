package conformance

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/conformance/target"
)

var nscBinary = sync.OnceValues(func() (target.Binary, error) { return target.NSC(context.Background()) })

// nsc is the tool with its own store.
type nsc struct {
	t    *testing.T
	tool target.Binary
	home string
}

// newNSC creates an operator with a system account, and an account A with the user ann.
func newNSC(t *testing.T) *nsc {
	t.Helper()
	n := &nsc{t, have(t, nscBinary), t.TempDir()}
	n.run("add", "operator", "--name=OP", "--sys")
	n.run("add", "account", "A")
	n.run("add", "user", "--account=A", "ann")
	return n
}

func (n *nsc) run(args ...string) string {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.tool.Path, args...)
	cmd.Dir = n.home
	cmd.Env = append(os.Environ(), "HOME="+n.home, "XDG_DATA_HOME="+n.home+"/data", "XDG_CONFIG_HOME="+n.home+"/config", "NKEYS_PATH="+n.home+"/keys", "NSC_NO_GIT_IGNORE=true")
	out, err := cmd.CombinedOutput()
	if err != nil {
		n.t.Fatalf("nsc %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// push runs nsc push. The tool only counts responses that arrive in time, and a busy machine can miss the default second.
func (n *nsc) push(args ...string) string {
	n.t.Helper()
	return n.run(append([]string{"push", "--timeout=3"}, args...)...)
}

func (n *nsc) creds(account, user string) string {
	return filepath.Join(n.home, "keys", "creds", "OP", account, user+".creds")
}

// config returns the server configuration that the tool generates, with account A from the start.
func (n *nsc) config() string {
	n.t.Helper()
	text := n.run("generate", "config", "--nats-resolver")
	text = regexp.MustCompile(`dir: .*`).ReplaceAllString(text, `dir: "./jwt"`)
	text = strings.Replace(text, "allow_delete: false", "allow_delete: true", 1)
	id := regexp.MustCompile(`A[A-Z2-7]{55}`).FindString(n.run("describe", "account", "A", "--field=sub"))
	token := regexp.MustCompile(`eyJ[\w.-]+`).FindString(n.run("describe", "account", "A", "--raw"))
	return strings.Replace(text, "resolver_preload: {", fmt.Sprintf("resolver_preload: {\n  %s: %s", id, token), 1)
}

// TestNSC: the tool pushes, pulls and deletes accounts, on clusters of both servers.
func TestNSC(t *testing.T) {
	over(t, mixtures(), func(t *testing.T, kinds composition) {
		n := newNSC(t)
		c := serveCluster(t, kinds, setup{node: n.config(), creds: n.creds("A", "ann"), errors: regexp.MustCompile(`authentication error|revoked|Revoked`)})
		url := "--account-jwt-server-url=" + c.nodes[0].url()
		n.run("edit", "operator", url, "--service-url="+c.nodes[0].url())
		n.run("add", "account", "B")
		n.run("add", "user", "--account=B", "bob")
		says(t, n.push("--account=B"), "pushed to a total of 3 nats-server")
		bob := nats.UserCredentials(n.creds("B", "bob"))
		gone := make(chan error, len(c.nodes))
		for i := range c.nodes {
			c.dial(i, bob, nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { gone <- err }))
		}
		n.run("revocations", "add-user", "--account=B", "--name=bob")
		says(t, n.push("--account=B"), "jwt updated")
		for range c.nodes {
			if err := receive(t, gone, "the end of a revoked client"); err != nats.ErrAuthRevoked {
				t.Errorf("a revoked client gets %v", err)
			}
		}

		says(t, n.run("pull", "-A"), `stored account "B"`)
		says(t, n.push("-A", "--diff"), "named B exists")
		n.run("delete", "account", "B", "--force")
		says(t, n.push("-A", "--prune"), "only exists in server", "pruned nats-server N2: deleted")

		n.run("add", "account", "C")
		n.run("add", "user", "--account=C", "eve")
		says(t, n.push("--account=C"), "pushed to a total of 3 nats-server")
		letsIn := func(what string, s *served) {
			t.Helper()
			eventually(t, what, func() bool {
				nc, err := nats.Connect(s.url(), nats.UserCredentials(n.creds("C", "eve")), nats.IgnoreDiscoveredServers())
				if err == nil {
					nc.Close()
				}
				return err == nil
			})
		}
		late := c.add(kinds[len(kinds)-1]) // with an empty folder
		c.await(c.nodes...)
		letsIn("a login on the new server", late)

		// Each server can use the folder of the other without changes.
		for i := range c.nodes {
			c.nodes[i].Stop()
		}
		other := byte('d')
		if kinds[0] == 'd' {
			other = 'n'
		}
		c.replace(0, other)
		letsIn("a login on the server that has taken over the folder", c.nodes[0])
	})
}

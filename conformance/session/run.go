package session

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"dunlin/conformance/pki"
	"dunlin/conformance/script"
	"dunlin/conformance/target"
	"dunlin/conformance/transcript"
)

// Env is shared by all conversations of a test run.
type Env struct {
	Binary   target.Binary
	PKI      *pki.Set
	Patience time.Duration // for each step; a few seconds
	// Busy says that the machine may be slow. A connection then has until Patience to close, whatever its step's before is.
	Busy bool
}

// Result is the result of a conversation.
type Result struct {
	Lines []string // the transcript
	Log   string   // of the server
}

// afterTimeout is the patience after a step of the script has timed out. The script has failed anyway, and must not
// delay the others.
const afterTimeout = 300 * time.Millisecond

// run is one conversation. Only the goroutine that called Run may use it.
type run struct {
	env      Env
	script   *script.Script
	dir      string
	values   map[string]string // for @name@
	server   *target.Server
	ports    map[string]int
	norm     *transcript.Normaliser
	conns    map[string]*conn
	patience time.Duration
	lines    []string
	listener net.Listener // for routes from the server; nil if it has none
	failed   error        // the first problem with the script or the machine
}

// Run starts the server in dir, runs the script and stops the server. It returns an error if the conversation could not
// be run. If the server behaves differently than expected, only the lines show that.
func Run(ctx context.Context, env Env, s *script.Script, dir string) (Result, error) {
	r := &run{env: env, script: s, dir: dir, conns: map[string]*conn{}, ports: map[string]int{}, patience: env.Patience, values: map[string]string{"dir": dir, "certs": env.PKI.Dir}}
	named := map[int]string{}
	for _, name := range []string{"port", "http", "https", "cluster", "gateway", "peer", "web"} {
		port, err := target.FreePort()
		if err != nil {
			return Result{}, err
		}
		r.ports[name], named[port], r.values[name] = port, name, strconv.Itoa(port)
	}
	r.norm = transcript.NewNormaliser(named)
	for _, m := range s.Masks {
		r.norm.Mask(m.Pattern, m.Text)
	}
	if streams.MatchString(s.Config) {
		r.norm.Streams()
	}
	if err := r.listen(); err != nil {
		return Result{}, err
	}
	if r.listener != nil {
		defer r.listener.Close()
	}
	if err := r.start(ctx); err != nil {
		return Result{}, err
	}
	defer r.server.Stop()
	for _, step := range s.Steps {
		if ctx.Err() != nil {
			return Result{}, ctx.Err()
		}
		r.step(step)
		if r.failed != nil {
			break
		}
	}
	for _, c := range r.conns {
		c.end()
	}
	r.server.Stop()
	return Result{Lines: r.lines, Log: r.server.Log()}, r.failed
}

// streams matches the configuration block that enables JetStream.
var streams = regexp.MustCompile(`(?m)^\s*jetstream\b`)

func (r *run) start(ctx context.Context) error {
	text, err := r.config(r.script.Config)
	if err != nil {
		return err
	}
	c := target.Config{Dir: r.dir, Text: text, Port: r.ports["port"], HTTP: r.ports["http"], Silent: r.script.Steps[0].Verb == script.StartRefused}
	if r.script.NoHTTP {
		c.HTTP = 0
	}
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return fmt.Errorf("folder of the server: %w", err)
	}
	r.server, err = r.env.Binary.Start(ctx, c)
	return err
}

// config adds what every server here needs to the script's configuration.
func (r *run) config(text string) (string, error) {
	head := fmt.Sprintf("server_name: S1\nlisten: \"127.0.0.1:%d\"\n", r.ports["port"])
	if !r.script.NoHTTP {
		head += fmt.Sprintf("http: \"127.0.0.1:%d\"\n", r.ports["http"])
	}
	body, err := r.expand(text)
	return head + body, err
}

// headerField matches a header field defined by nats-server.
var headerField = regexp.MustCompile(`(?m)^(Nats-[\w-]+): (\S+)\r$`)

var placeholder = regexp.MustCompile(`@([a-z]+)(?::([^@\s]*))?@`)

// expand replaces @name@ and @name:argument@. Unknown names are not replaced, because a subject may contain an @.
func (r *run) expand(text string) (string, error) {
	var failed error
	out := placeholder.ReplaceAllStringFunc(text, func(m string) string {
		parts := placeholder.FindStringSubmatch(m)
		value, err := m, error(nil)
		switch parts[1] {
		case "nkey":
			value, err = pki.PublicUser(parts[2])
		case "bcrypt":
			value, err = pki.Bcrypt(parts[2])
		case "operator":
			value, err = pki.OperatorJWT()
		case "account":
			value, err = pki.PublicAccount(parts[2])
		case "accountjwt":
			name, claims, _ := strings.Cut(parts[2], ":")
			value, err = pki.AccountJWT(name, claims)
		case "userjwt":
			account, rest, _ := strings.Cut(parts[2], ":")
			name, claims, _ := strings.Cut(rest, ":")
			value, err = pki.UserJWT(account, name, claims)
		case "reply", "header":
			value = r.values[parts[1]+":"+parts[2]]
		case "pin":
			value, err = r.env.PKI.Pin(parts[2])
		default:
			if known, ok := r.values[parts[1]]; ok {
				value = known
			}
		}
		failed = errors.Join(failed, err)
		return value
	})
	return out, failed
}

func (r *run) note(format string, args ...any) {
	r.lines = append(r.lines, "  "+r.norm.Text(fmt.Sprintf(format, args...)))
}

// record adds a connection's events to the transcript.
func (r *run) record(c *conn, events []transcript.Event) {
	for _, e := range events {
		if reply := e.Reply(); reply != "" {
			r.values["reply:"+c.name] = reply
		}
		for _, m := range headerField.FindAllSubmatch(e.Payload, -1) {
			r.values["header:"+string(m[1])] = string(m[2])
		}
	}
	for _, line := range r.norm.Render(events) {
		first, more, _ := strings.Cut(line, "\n")
		r.lines = append(r.lines, "  "+c.name+": "+first)
		for line := range strings.Lines(more) {
			r.lines = append(r.lines, "    "+strings.TrimSuffix(line, "\n"))
		}
	}
}

// timedOut records that a step has given up.
func (r *run) timedOut(c *conn, what string) {
	r.lines = append(r.lines, "  "+c.name+": <gave up waiting for "+what+">")
	r.patience = afterTimeout
}

func (r *run) fail(s script.Step, format string, args ...any) {
	if r.failed == nil {
		r.failed = fmt.Errorf("line %d, %s: %w", s.Line, s.Verb, fmt.Errorf(format, args...))
	}
}

// named returns the connections of a step.
func (r *run) named(s script.Step) []*conn {
	var cs []*conn
	for _, name := range s.Conns {
		c := r.conns[name]
		if c == nil {
			r.fail(s, "no connection %s is open", name)
			return nil
		}
		cs = append(cs, c)
	}
	return cs
}

// echo adds the step itself to the transcript, so that responses can be read together with requests.
func (r *run) echo(s script.Step) {
	for line := range strings.Lines(s.Source) {
		r.lines = append(r.lines, "["+strings.TrimRight(line, "\n")+"]")
	}
}

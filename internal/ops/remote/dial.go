package remote

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	dialTimeout  = 10 * time.Second // including the login
	writeTimeout = 30 * time.Second
	// silenceMax is how long a server may send nothing, although it gets a PING in half of that time.
	silenceMax = time.Minute

	// LineMax limits a control line from a server; INFO is the longest.
	LineMax = 64 << 10
)

// Login says how to reach a server, and how to log in.
type Login struct {
	Name        string // of the client, shown in /connz
	URLs        string // separated by commas; the first one that answers is used
	Credentials string // a file with a JWT and a seed, "" for none
	TLS         *tls.Config
	// AllowSilence keeps the connection open however long the server hangs.
	AllowSilence bool
	// Wrap, unless nil, goes between nats.go and the socket, where it sees the protocol without TLS.
	Wrap func(net.Conn) net.Conn
}

// Dial connects to the first server that answers. If none does, the error has the cause for each.
func Dial(ctx context.Context, l *Login) (*Conn, error) {
	var failed []error
	for text := range strings.SplitSeq(l.URLs, ",") {
		u, err := parseURL(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		c, err := dial(ctx, l, u)
		if err == nil {
			return c, nil
		}
		failed = append(failed, fmt.Errorf("%s: %w", u.Host, err))
	}
	return nil, errors.Join(failed...)
}

func parseURL(text string) (*url.URL, error) {
	if !strings.Contains(text, "://") {
		text = "nats://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.Scheme != "nats" && u.Scheme != "tls" {
		return nil, errors.New("a URL is invalid; expected nats://user:password@host:4222 or tls://host")
	}
	if u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), "4222")
	}
	return u, nil
}

// dial opens the socket itself, because nats.go cannot cancel a dial, reports a refused one without its cause, and
// hides the fields of INFO that it does not know.
func dial(ctx context.Context, l *Login, u *url.URL) (*Conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, dialTimeout, fmt.Errorf("no answer within %s", dialTimeout))
	defer cancel()
	tcp, err := new(net.Dialer).DialContext(ctx, "tcp", u.Host)
	if err != nil {
		return nil, err
	}
	c := &Conn{Host: u.Host, tcp: tcp}
	c.ended, c.end = context.WithCancelCause(context.Background())
	defer context.AfterFunc(ctx, func() { c.Abort(context.Cause(ctx)) })()
	s := &socket{Conn: tcp, owner: c, login: l}
	if err = s.readInfo(u); err == nil {
		c.Conn, err = s.logIn(u.User)
	}
	if err != nil {
		c.Abort(err)
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return c, nil
}

// socket is the connection that nats.go uses, and the dialer from which it gets it.
type socket struct {
	net.Conn // with TLS, if the URL or the server asks for it
	owner    *Conn
	login    *Login
	in       io.Reader // INFO once more, then the rest
}

// readInfo reads the server's greeting, and starts TLS if it is needed.
func (s *socket) readInfo(u *url.URL) error {
	in := bufio.NewReaderSize(s.Conn, LineMax)
	line, err := in.ReadSlice('\n')
	if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
		return err
	}
	verb, args, _ := strings.Cut(strings.TrimSpace(string(line)), " ")
	if verb == "-ERR" {
		return fmt.Errorf("the server reports %s", args)
	}
	if !strings.EqualFold(verb, "INFO") || json.Unmarshal([]byte(args), &s.owner.Info) != nil {
		return errors.New("it does not answer like a NATS server")
	}
	rest := io.Reader(in)
	if u.Scheme == "tls" || s.owner.Info.TLSRequired {
		config := cmp.Or(s.login.TLS, &tls.Config{MinVersion: tls.VersionTLS12}).Clone()
		config.ServerName = u.Hostname()
		s.Conn = tls.Client(s.Conn, config)
		rest = s.Conn
	}
	s.in = io.MultiReader(strings.NewReader("INFO "+args+"\r\n"), rest)
	return nil
}

// logIn hands the socket to nats.go.
func (s *socket) logIn(user *url.Userinfo) (*nats.Conn, error) {
	o := nats.Options{
		Servers: []string{(&url.URL{Scheme: "nats", User: user, Host: s.owner.Host}).String()},
		Name:    s.login.Name, CustomDialer: s, SkipHostLookup: true, Timeout: dialTimeout,
		// After a refusal, the client would try the other servers of the cluster on this closed socket.
		IgnoreDiscoveredServers: true,
		// Read limits the silence instead: on a slow network, a PONG may wait behind megabytes of messages.
		PingInterval: silenceMax / 2, MaxPingsOut: math.MaxInt,
		// Without this, a request that the user is not permitted to send would only time out.
		AsyncErrorCB: func(_ *nats.Conn, _ *nats.Subscription, err error) { s.owner.Abort(err) },
		ClosedCB:     func(nc *nats.Conn) { s.owner.Abort(cmp.Or(nc.LastError(), net.ErrClosed)) },
	}
	if file := s.login.Credentials; file != "" {
		if err := nats.UserCredentials(file)(&o); err != nil {
			return nil, err
		}
	}
	nc, err := o.Connect()
	if errors.Is(err, nats.ErrAuthorization) {
		err = fmt.Errorf("the server refuses the login: %w", err)
	}
	return nc, err
}

// Dial implements nats.CustomDialer.
func (s *socket) Dial(_, _ string) (net.Conn, error) {
	if s.login.Wrap != nil {
		return s.login.Wrap(s), nil
	}
	return s, nil
}

// SkipTLSHandshake tells nats.go that the socket has TLS already.
func (*socket) SkipTLSHandshake() bool { return true }

func (s *socket) Read(p []byte) (int, error) {
	if !s.login.AllowSilence {
		_ = s.SetReadDeadline(time.Now().Add(silenceMax)) // fails only if the read does, too
	}
	return s.in.Read(p)
}

func (s *socket) Write(p []byte) (int, error) {
	_ = s.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only if the write does, too
	n, err := s.Conn.Write(p)
	if err != nil {
		s.owner.Abort(err)
	}
	return n, err
}

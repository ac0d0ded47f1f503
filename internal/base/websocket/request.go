package websocket

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
)

// RequestMax limits the size of a request's header, in which cookies may contain a JWT.
const RequestMax = 32 << 10

// version is the only existing one.
const version = "13"

const (
	extension   = "permessage-deflate"
	withoutPast = extension + "; server_no_context_takeover; client_no_context_takeover"
	noMasking   = "Nats-No-Masking"
	keySuffix   = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
)

// Rules say which requests a listener accepts, and how.
type Rules struct {
	Secure     bool     // it has TLS
	SameOrigin bool     // a page must come from the server that it connects to
	Origins    []Origin // allowed origins of pages; none = any
	Deflate    bool
	Headers    http.Header // of the response
}

// Origin is the origin of a page.
type Origin struct{ scheme, host, port string }

// ParseOrigin parses "https://host:port"; the port may be omitted.
func ParseOrigin(text string) (o Origin, err error) {
	u, err := url.ParseRequestURI(text)
	if err != nil {
		return o, err
	}
	if u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return o, errors.New("it does not have the form https://host")
	}
	o.scheme = u.Scheme
	o.host, o.port = address(u.Host, u.Scheme == "https")
	return o, nil
}

// address returns the host and port of a URL or request.
func address(at string, secure bool) (host, port string) {
	host, port, err := net.SplitHostPort(at)
	if err != nil {
		host, port = strings.Trim(at, "[]"), "80"
		if secure {
			port = "443"
		}
	}
	return strings.ToLower(host), port
}

// MayAdd reports whether a listener may add a header with that name to its responses. The others are those that this
// package writes.
func MayAdd(name string) bool {
	switch name = http.CanonicalHeaderKey(name); name {
	case "Host", "Content-Length", "Connection", "Upgrade", noMasking:
		return false
	}
	return name != "" && !strings.HasPrefix(name, "Sec-Websocket-")
}

// Request is a request to upgrade to WebSocket.
type Request struct {
	*http.Request
	Deflate bool // compression was negotiated
	Masked  bool // frames of the client are
	For     netip.Addr
}

// Refusal is the reason for refusing a request.
type Refusal struct {
	Status int
	Reason string
}

func (r *Refusal) Error() string {
	return fmt.Sprintf("the request is refused with %d: %s", r.Status, r.Reason)
}

// HeadEnd is the length of the header at the beginning of p, 0 if it is incomplete.
func HeadEnd(p []byte) int {
	if i := bytes.Index(p, []byte("\r\n\r\n")); i >= 0 {
		return i + 4
	}
	return 0
}

// Check checks a request, given its whole header. The error is a *Refusal.
func (r *Rules) Check(head []byte) (*Request, error) {
	h, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(head)))
	if err != nil {
		return nil, &Refusal{http.StatusBadRequest, err.Error()}
	}
	bad := func(what string) (*Request, error) {
		return nil, &Refusal{http.StatusBadRequest, what}
	}
	key, err := base64.StdEncoding.DecodeString(h.Header.Get("Sec-WebSocket-Key"))
	switch {
	case h.Method != http.MethodGet:
		return nil, &Refusal{http.StatusMethodNotAllowed, "the method is " + h.Method + ", not GET"}
	case h.Host == "":
		return bad("it has no header Host")
	case !lists(h.Header, "Upgrade", "websocket"), !lists(h.Header, "Connection", "Upgrade"):
		return bad("it does not ask for an upgrade to websocket")
	case err != nil || len(key) != 16:
		return bad("its Sec-WebSocket-Key is not 16 bytes in Base64")
	case !lists(h.Header, "Sec-WebSocket-Version", version):
		return bad("its Sec-WebSocket-Version is not " + version)
	}
	if reason := r.wrongOrigin(h); reason != "" {
		return nil, &Refusal{http.StatusForbidden, reason}
	}
	q := &Request{Request: h, Deflate: r.Deflate && offers(h.Header), Masked: h.Header.Get(noMasking) != "true"}
	first, _, _ := strings.Cut(h.Header.Get("X-Forwarded-For"), ",")
	q.For, _ = netip.ParseAddr(strings.TrimSpace(first)) // an invalid address counts as none
	return q, nil
}

// lists reports whether a comma-separated header contains a word.
func lists(h http.Header, name, word string) bool {
	for _, line := range h.Values(name) {
		for w := range strings.SplitSeq(line, ",") {
			if strings.EqualFold(strings.TrimSpace(w), word) {
				return true
			}
		}
	}
	return false
}

// offers reports whether the client supports compression. Whatever else it offers, the response selects separate
// compression for each message, which every client has to accept.
func offers(h http.Header) bool {
	for _, line := range h.Values("Sec-WebSocket-Extensions") {
		for e := range strings.SplitSeq(line, ",") {
			name, _, _ := strings.Cut(e, ";")
			if strings.EqualFold(strings.TrimSpace(name), extension) {
				return true
			}
		}
	}
	return false
}

// wrongOrigin returns what is wrong with the origin of a page, "" if it is allowed. Clients other than browsers have
// none.
func (r *Rules) wrongOrigin(h *http.Request) string {
	text := cmp.Or(h.Header.Get("Origin"), h.Header.Get("Sec-WebSocket-Origin"))
	if text == "" || !r.SameOrigin && len(r.Origins) == 0 {
		return ""
	}
	o, err := ParseOrigin(text)
	if err != nil {
		return fmt.Sprintf("the origin %q is not valid", text)
	}
	// Without TLS here, there may be a proxy that has it, and that does not send a port either.
	if host, port := address(h.Host, r.Secure || o.scheme == "https"); r.SameOrigin && (o.host != host || o.port != port) {
		return fmt.Sprintf("the origin %q is not %s, which same_origin asks for", text, h.Host)
	}
	if len(r.Origins) == 0 {
		return ""
	}
	for _, one := range r.Origins {
		if one == o {
			return ""
		}
	}
	return fmt.Sprintf("the origin %q is not in allowed_origins", text)
}

func acceptKey(key string) string {
	sum := sha1.Sum([]byte(key + keySuffix))
	return base64.StdEncoding.EncodeToString(sum[:])
}

// AppendGrant writes the response that accepts q. protocol is the selected subprotocol, "" if the client is not told
// one.
func (r *Rules) AppendGrant(dst []byte, q *Request, protocol string) []byte {
	b := bytes.NewBuffer(dst)
	b.WriteString("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n")
	line := func(name, value string) { fmt.Fprintf(b, "%s: %s\r\n", name, value) }
	line("Sec-WebSocket-Accept", acceptKey(q.Header.Get("Sec-WebSocket-Key")))
	if q.Deflate {
		line("Sec-WebSocket-Extensions", withoutPast)
	}
	if !q.Masked {
		line(noMasking, "true")
	}
	if protocol != "" {
		line("Sec-WebSocket-Protocol", protocol)
	}
	_ = r.Headers.Write(b) // writing to a buffer cannot fail
	b.WriteString("\r\n")
	return b.Bytes()
}

// AppendRefusal writes the response that refuses a request. The connection ends after it.
func AppendRefusal(dst []byte, status int) []byte {
	text := http.StatusText(status)
	return fmt.Appendf(dst, "HTTP/1.1 %d %s\r\nContent-Type: text/plain; charset=utf-8\r\nSec-WebSocket-Version: %s\r\nX-Content-Type-Options: nosniff\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s\n",
		status, text, version, len(text)+1, text)
}

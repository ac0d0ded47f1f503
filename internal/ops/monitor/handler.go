package monitor

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"dunlin/internal/proto/sysapi"
)

const (
	// heavyMax is how many responses that cover all connections, accounts, subscriptions or goroutines may be created
	// at the same time.
	heavyMax = 4
	// heavyWait is how long another one of them waits for its turn.
	heavyWait = 5 * time.Second
)

// Config configures a Handler.
type Config struct {
	Source Source
	// BasePath precedes every path; it may have slashes around it.
	BasePath string
	// Metrics serves /metrics; nil means there is none.
	Metrics http.Handler
	// Cluster serves /auditz and everything below /ui/, which cover all servers; nil means there is none.
	Cluster http.Handler
	// NoDashboard leaves out everything below /ui/.
	NoDashboard bool
	Logger      *slog.Logger
}

// Handler serves all monitoring endpoints, for any number of clients at the same time. Use New to create one.
type Handler struct {
	source Source
	log    *slog.Logger
	base   string // "" or "/x/y"
	usage  *Usage
	heavy  chan struct{}
	pacer  pacer
	links  []linkGroup
	pages  http.Handler // below /ui/; nil for none

	// These do not change after New. Paths are compared literally: a base path may be any text, which http.ServeMux
	// would interpret as a pattern.
	routes    map[string]http.Handler
	endpoints map[string]http.HandlerFunc // available to Ask, without the base path
	counts    map[string]*atomic.Uint64   // for the paths that nats-server counts
}

// New returns the handler. It starts nothing in the background.
func New(c Config) *Handler {
	h := &Handler{source: c.Source, log: c.Logger, base: cleanBase(c.BasePath), usage: NewUsage(),
		heavy: make(chan struct{}, heavyMax), links: indexLinks(&c),
		routes: map[string]http.Handler{}, endpoints: map[string]http.HandlerFunc{}, counts: map[string]*atomic.Uint64{}}
	if h.log == nil {
		h.log = slog.New(slog.DiscardHandler)
	}
	h.counted("/", h.index)
	h.counted("/varz", h.varz)
	h.counted("/healthz", h.healthz)
	h.counted("/connz", h.limited(h.connz))
	h.counted("/subsz", h.limited(h.subsz))
	h.counted("/accountz", h.limited(h.accountz))
	h.counted("/accstatz", h.limited(h.accstatz))
	h.counted("/routez", h.limited(h.routez))
	h.counted("/gatewayz", h.gatewayz)
	h.counted("/leafz", h.leafz)
	h.counted("/jsz", h.limited(h.jsz))
	h.routes[h.base+"/subscriptionsz"] = h.routes[h.base+"/subsz"] // counted as the same
	if h.base != "" {
		h.routes[h.base] = h.routes[h.base+"/"]
	}
	h.plain("/ipqueuesz", h.ipqueuesz)
	h.plain("/raftz", h.raftz)
	h.plain("/stacksz", h.limited(h.stacksz))
	h.plain("/debug/vars", h.debugVars)
	if c.Metrics != nil {
		h.routes[h.base+"/metrics"] = c.Metrics
	}
	if c.Cluster != nil {
		h.routes[h.base+"/auditz"] = http.StripPrefix(h.base, c.Cluster)
	}
	if c.Cluster != nil && !c.NoDashboard {
		h.pages = http.StripPrefix(h.base, c.Cluster)
		h.routes[h.base+"/ui"] = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "ui/") // relative, because a proxy may add its own path
			w.WriteHeader(http.StatusMovedPermanently)
		})
	}
	return h
}

// cleanBase gives "mon", "/mon" and "/mon/" the same form, and turns "/" into "".
func cleanBase(s string) string {
	if s = path.Clean("/" + s); s == "/" {
		return ""
	}
	return s
}

// plain adds a handler for a path below the base path.
func (h *Handler) plain(at string, f http.HandlerFunc) {
	h.routes[h.base+at], h.endpoints[at] = f, f
}

// counted is plain for a path whose requests are counted in http_req_stats.
func (h *Handler) counted(at string, f http.HandlerFunc) {
	n := new(atomic.Uint64)
	h.counts[at] = n
	h.plain(at, func(w http.ResponseWriter, r *http.Request) {
		if byHTTP(w) {
			n.Add(1)
		}
		f(w, r)
	})
}

// ServeHTTP accepts any method, as nats-server does; a response to HEAD has no body.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if f, ok := h.routes[r.URL.Path]; ok {
		f.ServeHTTP(w, r)
		return
	}
	if h.pages != nil && strings.HasPrefix(r.URL.Path, h.base+"/ui/") {
		h.pages.ServeHTTP(w, r)
		return
	}
	if clean := path.Clean("/" + r.URL.Path); clean != r.URL.Path && !strings.HasSuffix(r.URL.Path, "/") {
		if _, ok := h.routes[clean]; ok {
			to := url.URL{Path: clean, RawQuery: r.URL.RawQuery}
			http.Redirect(w, r, to.String(), http.StatusTemporaryRedirect)
			return
		}
	}
	http.NotFound(w, r)
}

// limited allows heavyMax long responses at the same time. Further requests wait a little, and are then refused with
// the advice to try again.
func (h *Handler) limited(f http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case h.heavy <- struct{}{}:
		default:
			wait := time.NewTimer(heavyWait)
			defer wait.Stop()
			select {
			case h.heavy <- struct{}{}:
			case <-r.Context().Done():
				return
			case <-wait.C:
				w.Header().Set("Retry-After", "5")
				failure(w, http.StatusServiceUnavailable,
					errors.New("too many long monitoring requests are being answered; try again in a few seconds"))
				return
			}
		}
		defer func() { <-h.heavy }()
		f(w, r)
	}
}

// Varz is the complete /varz: the source's part, and what the handler adds, which is the request counts and the
// process's resource usage.
func (h *Handler) Varz() *sysapi.Varz {
	v := new(sysapi.Varz)
	h.source.Varz(v)
	v.Now = time.Now().UTC()
	v.Start, v.ConfigLoadTime = v.Start.UTC(), v.ConfigLoadTime.UTC()
	v.Uptime = sysapi.Age(v.Now.Sub(v.Start))
	h.usage.Fill(v)
	v.HTTPReqStats = sysapi.ReqStats{}
	for name, n := range h.counts {
		if n := n.Load(); n > 0 {
			v.HTTPReqStats[name] = n
		}
	}
	return v
}

func (h *Handler) varz(w http.ResponseWriter, _ *http.Request) { h.reply(w, http.StatusOK, h.Varz()) }

const indent = "  "

func (h *Handler) reply(w http.ResponseWriter, status int, v any) {
	b, err := json.MarshalIndent(v, "", indent)
	if err != nil {
		h.log.Error("Cannot encode a monitoring response", "error", err)
		failure(w, http.StatusInternalServerError, err)
		return
	}
	jsonHeader(w)
	w.WriteHeader(status)
	h.write(w, b)
}

func (h *Handler) write(w http.ResponseWriter, b []byte) {
	if _, err := w.Write(b); err != nil {
		h.log.Debug("Monitoring response was interrupted", "error", err)
	}
}

func jsonHeader(w http.ResponseWriter) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	w.Header().Set("Content-Type", "application/json")
}

// refuse responds to a request with invalid parameters.
func refuse(w http.ResponseWriter, err error) { failure(w, http.StatusBadRequest, err) }

// failure responds with plain text and without CORS headers, as nats-server does.
func failure(w http.ResponseWriter, status int, err error) {
	w.Header().Del("Access-Control-Allow-Origin")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(err.Error())) // the client has left, so there is nobody to tell
}

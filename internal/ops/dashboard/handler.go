package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"dunlin/internal/core/history"
	"dunlin/internal/ops/system"
)

const (
	// gathersMax is how many requests may query all servers at the same time, and gatherTurn how long another one
	// waits.
	gathersMax = 2
	gatherTurn = 5 * time.Second
)

// Config configures a Handler.
type Config struct {
	// Gather sends requests to all servers.
	Gather func(ctx context.Context, requests ...system.Request) ([]system.Answers, error)
	// History is what all servers did in the last hour.
	History func() *history.Report
	// LoginPolicy says how the page that sends a request may log in, or returns an error for the user if it may not. Connect
	// turns a page that requests WebSocket into a client.
	LoginPolicy func(r *http.Request) (LoginPolicy, error)
	Connect     func(w http.ResponseWriter, r *http.Request, login LoginPolicy)
	Log         *slog.Logger
}

// LoginPolicy is how a page may log in.
type LoginPolicy struct {
	Anonymous     bool   `json:"anonymous"` // even without credentials
	SystemAccount string `json:"system_account"`
}

// Handler answers requests about the whole system.
type Handler struct {
	Config
	mux   *http.ServeMux
	turns chan struct{}
}

// New returns a Handler. It starts nothing in the background.
func New(c Config) *Handler {
	h := &Handler{Config: c, mux: http.NewServeMux(), turns: make(chan struct{}, gathersMax)}
	h.mux.HandleFunc("GET /auditz", h.data(h.audit))
	h.mux.HandleFunc("GET /ui/data/overview", h.data(h.overview))
	h.mux.HandleFunc("GET /ui/data/connections", h.data(h.connections))
	h.mux.HandleFunc("GET /ui/data/map", h.data(h.links))
	h.mux.HandleFunc("GET /ui/data/streams", h.data(h.streams))
	h.mux.HandleFunc("GET /ui/nats", h.connect)
	h.mux.Handle("GET /ui/", page())
	return h
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.mux.ServeHTTP(w, r) }

// connect lets a page log in, or returns the possible ways.
func (h *Handler) connect(w http.ResponseWriter, r *http.Request) {
	login, err := h.LoginPolicy(r)
	switch {
	case err != nil:
		http.Error(w, err.Error(), http.StatusForbidden)
	case r.Header.Get("Upgrade") != "":
		h.Connect(w, r, login)
	default:
		h.write(w, r, login)
	}
}

// badRequest is an error caused by the request.
type badRequest string

func (b badRequest) Error() string { return string(b) }

// data responds with what get returns, as JSON. Other sites cannot read it.
func (h *Handler) data(get func(r *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		turn, cancel := context.WithTimeout(r.Context(), gatherTurn)
		defer cancel()
		select {
		case h.turns <- struct{}{}:
			defer func() { <-h.turns }()
		case <-turn.Done():
			w.Header().Set("Retry-After", "5")
			http.Error(w, "too many requests are asking all servers; try again in a few seconds", http.StatusServiceUnavailable)
			return
		}
		v, err := get(r)
		var wrong badRequest
		if errors.As(err, &wrong) {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if err != nil {
			h.fail(w, r, err)
			return
		}
		h.write(w, r, v)
	}
}

func (h *Handler) fail(w http.ResponseWriter, r *http.Request, err error) {
	h.Log.Debug("Cannot answer the dashboard", "path", r.URL.Path, "error", err)
	http.Error(w, err.Error(), http.StatusServiceUnavailable)
}

// write responds with v as JSON.
func (h *Handler) write(w http.ResponseWriter, r *http.Request, v any) {
	text, err := json.Marshal(v)
	if err != nil {
		h.fail(w, r, err)
		return
	}
	head := w.Header()
	head.Set("Content-Type", "application/json")
	head.Set("Cache-Control", "no-store")
	head.Set("X-Content-Type-Options", "nosniff")
	if _, err := w.Write(append(text, '\n')); err != nil {
		h.Log.Debug("Monitoring response was interrupted", "error", err)
	}
}

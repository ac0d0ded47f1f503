package remote

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"strings"
	"time"

	"dunlin/internal/ops/output"
)

const (
	// DefaultMonitor is the usual address of a server's monitoring port.
	DefaultMonitor = "http://127.0.0.1:8222"
	responseMax    = 64 << 20
)

// Monitor is the monitoring port of a server.
type Monitor struct {
	base   *url.URL
	client http.Client
}

// NewMonitor returns the monitoring port at a URL. The timeout applies to each request.
func NewMonitor(base *url.URL, config *tls.Config, timeout time.Duration) *Monitor {
	return &Monitor{base, http.Client{Timeout: timeout, Transport: &http.Transport{TLSClientConfig: config}}}
}

// MonitorURL parses the address of a monitoring port, which is a URL or host:port.
func MonitorURL(address string) (*url.URL, error) {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("%q is not the address of a monitoring port, such as %s", address, DefaultMonitor)
	}
	return u, nil
}

// Get reads the JSON at a path. The command is named in the error if the server does not have that path.
func (m *Monitor) Get(ctx context.Context, command, path string, query url.Values, into any) error {
	at := m.base.JoinPath(path)
	at.RawQuery = query.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, at.String(), nil)
	if err != nil {
		return err
	}
	response, err := m.client.Do(request)
	if err != nil {
		return fmt.Errorf("%w. Is this the monitoring port of a running server? It is set by http or -m", err)
	}
	defer response.Body.Close()
	body := io.LimitReader(response.Body, responseMax)
	switch {
	case response.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s does not exist: the server is not Dunlin, is older than dunlin %s, or has no system account", at, command)
	case response.StatusCode != http.StatusOK:
		why, _ := io.ReadAll(io.LimitReader(body, 1000)) // the status alone says enough
		return fmt.Errorf("%s: %s: %s", at, response.Status, output.Printable(string(why)))
	}
	if err := json.NewDecoder(body).Decode(into); err != nil {
		return fmt.Errorf("%s: unreadable answer: %w", at, err)
	}
	return nil
}

// Rates returns a function that tells how much a counter has grown per second over an interval. The rate is 0 if the
// counter has shrunk, which means that the server has restarted.
func Rates(over time.Duration) func(now, before int64) float64 {
	return func(now, before int64) float64 {
		if over <= 0 {
			return 0
		}
		return math.Round(float64(max(0, now-before)) / over.Seconds())
	}
}

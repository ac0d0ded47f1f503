package ocsp

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/ocsp"

	"dunlin/internal/base/task"
	"dunlin/internal/base/tlsconf"
)

// responder answers without a network. Requests to the host "hangs" get no response.
type responder struct {
	by    *holder
	about *x509.Certificate
	// period returns the period of an answer that is made at a time since the start. Both ends are 0 while it is down.
	period func(at time.Duration) (from, to time.Duration)
	start  time.Time
}

func (r *responder) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Host == "hangs" {
		<-req.Context().Done()
		return nil, req.Context().Err()
	}
	from, to := r.period(time.Since(r.start))
	if to == 0 {
		return nil, errors.New("down")
	}
	raw, err := ocsp.CreateResponse(r.by.cert, r.by.cert, ocsp.Response{SerialNumber: r.about.SerialNumber, ThisUpdate: r.start.Add(from), NextUpdate: r.start.Add(to)}, r.by.key)
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(raw))}, err
}

// TestStaplesNeverExpire: there is a valid staple at every moment, although the responder of another certificate hangs.
func TestStaplesNeverExpire(t *testing.T) {
	const s = time.Second
	for name, period := range map[string]func(at time.Duration) (from, to time.Duration){
		"short-lived answers":         func(at time.Duration) (_, _ time.Duration) { return at, at + 8*s },
		"a clock that is ahead":       func(at time.Duration) (_, _ time.Duration) { return at + 5*s, at + time.Hour },
		"new answers only at the end": func(at time.Duration) (_, _ time.Duration) { at = at.Truncate(time.Minute); return at, at + 65*s },
		"down until just before the end": func(at time.Duration) (_, _ time.Duration) {
			if at > 10*s && at < 95*s {
				return 0, 0
			}
			return at, at + 100*s
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var none *holder
				ca := none.issue(t, "ca", func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true })
				cfg, r := new(tls.Config), &responder{by: ca, period: period, start: time.Now()}
				for _, host := range []string{"hangs", "works"} {
					r.about = ca.issue(t, host, func(c *x509.Certificate) { c.OCSPServer = []string{"http://" + host} }).cert
					cfg.Certificates = append(cfg.Certificates, tls.Certificate{Certificate: [][]byte{r.about.Raw, ca.cert.Raw}})
				}
				service := New(task.NewGroup("test"), slog.New(slog.DiscardHandler), nil)
				defer service.Stop()
				service.ask.http.Transport = r
				plan := service.Plan(Config{Mode: ModeAlways, Cache: CacheConfig{SaveInterval: time.Hour}})
				if err := plan.Secure("tls", Client, new(tlsconf.Options), cfg); err != nil {
					t.Fatal(err)
				}
				service.Use(plan)
				if err := service.Start(); err != nil {
					t.Fatal(err)
				}
				for ; time.Since(r.start) < 200*s; time.Sleep(s / 2) {
					synctest.Wait()
					if now, err := cfg.GetConfigForClient(nil); err != nil || now.Certificates[1].OCSPStaple == nil {
						t.Fatalf("no staple after %v (%v)", time.Since(r.start), err)
					}
				}
			})
		})
	}
}

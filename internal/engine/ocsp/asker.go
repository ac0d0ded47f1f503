package ocsp

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ocsp"

	"dunlin/internal/base/task"
)

const (
	// questionTime is the time limit for a question. Clients that are waiting for the answer may give up sooner.
	questionTime = 10 * time.Second
	// connsMax bounds the connections to one responder.
	connsMax = 32
)

// asker sends questions to responders.
type asker struct {
	group *task.Group
	http  *http.Client

	mu   sync.Mutex
	open map[fingerprint]*question
}

// question is an unanswered question. answer and err are set before done is closed.
type question struct {
	done   chan struct{}
	answer *answer
	err    error
}

func newAsker(group *task.Group) *asker {
	return &asker{group: group, open: make(map[fingerprint]*question), http: &http.Client{
		Timeout:   questionTime,
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: 30 * time.Second, MaxConnsPerHost: connsMax, MaxResponseHeaderBytes: 16 << 10},
		// The issuer has named the responder, which may not name another one.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// responders returns the URLs in list that can be used.
func responders(list []string) (urls []string) {
	for _, text := range list {
		if u, err := url.Parse(text); err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https") {
			urls = append(urls, text)
		}
	}
	return urls
}

// ask asks urls in turn about cert, and waits for an answer until ctx ends. The question continues without the client,
// so that the next client finds the answer, which is passed to keep.
func (a *asker) ask(ctx context.Context, cert, issuer *x509.Certificate, urls []string, keep func(*answer) *answer) (*answer, error) {
	id := printOf(cert)
	a.mu.Lock()
	q := a.open[id]
	if q == nil {
		q = &question{done: make(chan struct{})}
		if !a.group.Go("ocsp question", func(ctx context.Context) {
			q.answer, q.err = a.try(ctx, cert, issuer, urls)
			if q.err == nil {
				q.answer = keep(q.answer)
			}
			a.mu.Lock()
			delete(a.open, id)
			a.mu.Unlock()
			close(q.done)
		}) {
			a.mu.Unlock()
			return nil, errors.New("the server is shutting down")
		}
		a.open[id] = q
	}
	a.mu.Unlock()
	select {
	case <-q.done:
		return q.answer, q.err
	case <-ctx.Done():
		return nil, fmt.Errorf("no answer in time from %s", strings.Join(urls, ", "))
	}
}

func (a *asker) try(ctx context.Context, cert, issuer *x509.Certificate, urls []string) (*answer, error) {
	body, err := ocsp.CreateRequest(cert, issuer, nil)
	if err != nil {
		return nil, err
	}
	var failed error
	asked := time.Now()
	for _, u := range urls {
		raw, err := a.fetch(ctx, http.MethodPost, u, body)
		if errors.Is(err, errStatus) { // some responders only support requests that caches can store
			raw, err = a.fetch(ctx, http.MethodGet, strings.TrimSuffix(u, "/")+"/"+url.PathEscape(base64.StdEncoding.EncodeToString(body)), nil)
		}
		if err == nil {
			var got *answer
			if got, err = read(raw, cert, issuer, time.Now()); err == nil {
				got.asked = asked
				return got, nil
			}
		}
		failed = errors.Join(failed, fmt.Errorf("%s: %w", u, err))
	}
	return nil, failed
}

// errStatus means that a responder has refused a request.
var errStatus = errors.New("unexpected HTTP status")

func (a *asker) fetch(ctx context.Context, method, u string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, u, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/ocsp-request")
	}
	req.Header.Set("Accept", "application/ocsp-response")
	resp, err := a.http.Do(req)
	if err != nil {
		var outer *url.Error
		if errors.As(err, &outer) { // it would repeat the URL
			err = outer.Err
		}
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%w %s", errStatus, resp.Status)
	}
	return io.ReadAll(io.LimitReader(resp.Body, answerMax+1))
}

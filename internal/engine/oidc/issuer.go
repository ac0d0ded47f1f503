package oidc

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"sync"
	"time"

	"dunlin/internal/base/task"
)

const (
	refreshEvery = 5 * time.Minute  // so long may a withdrawn key still be accepted
	retryEvery   = 30 * time.Second // while the issuer is unreachable
	fetchTimeout = 2 * time.Second
	// Clients choose the key of a token, and each unknown one is a reason to request the keys again.
	fetchPause = 5 * time.Second
)

// issuer keeps the keys of one issuer up to date, from its first token on.
type issuer struct {
	Host
	url    string
	ca     []byte
	client *http.Client

	mu      sync.Mutex    // never held during a request to the issuer
	keys    *keySet       // nil until the issuer has answered
	fetched time.Time     // when keys were received
	tried   time.Time     // when the last attempt ended
	err     error         // of that attempt
	reading chan struct{} // closed when the current attempt ends; nil if there is none
	tasks   *task.Group   // has the goroutine that refreshes; nil before the first keys
	retired bool
}

func newIssuer(host Host, url string, ca []byte, cfg *tls.Config) *issuer {
	transport := &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true, ForceAttemptHTTP2: true}
	return &issuer{Host: host, url: url, ca: ca, client: &http.Client{Transport: strict{transport}, Timeout: fetchTimeout}}
}

// VerifySignature implements oidc.KeySet. Clients only wait for the issuer if no known key has signed their token.
func (i *issuer) VerifySignature(ctx context.Context, text string) (payload []byte, err error) {
	i.mu.Lock()
	known := i.keys
	i.mu.Unlock()
	if known != nil {
		if payload, err = known.VerifySignature(ctx, text); err == nil {
			return payload, nil
		}
	}
	latest, failure := i.refresh(ctx)
	switch {
	case latest == nil:
		return nil, failure
	case latest == known:
		return nil, err
	}
	return latest.VerifySignature(ctx, text)
}

// refresh fetches the keys, unless that has just been tried, and returns the latest ones that the issuer has sent. If
// there are none or ctx ends, it returns nil and the reason.
func (i *issuer) refresh(ctx context.Context) (*keySet, error) {
	i.mu.Lock()
	if i.reading == nil && time.Since(i.tried) >= fetchPause {
		if !i.Group.Go("read issuer", i.read) {
			i.mu.Unlock()
			return nil, errDown
		}
		i.reading = make(chan struct{})
	}
	reading := i.reading
	i.mu.Unlock()
	if reading != nil {
		select {
		case <-reading:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w in time", errDown)
		}
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.keys, i.err
}

// read is one attempt to fetch the keys. If it fails, the known keys remain valid.
func (i *issuer) read(ctx context.Context) {
	keys, err := fetchKeys(ctx, i.client, i.url)
	i.mu.Lock()
	old, fetched, failed := i.keys, i.fetched, i.err != nil
	if i.tried, i.err = time.Now(), err; err == nil {
		i.keys, i.fetched = keys, i.tried
	}
	if i.keys != nil && i.tasks == nil && !i.retired {
		i.tasks = i.Group.Child("oidc")
		i.tasks.Go("refresh keys", i.keepFresh)
	}
	close(i.reading)
	i.reading = nil
	i.mu.Unlock()
	switch {
	case old == nil || ctx.Err() != nil: // without keys, each refused login is logged with the reason
	case err != nil && !failed:
		i.Log.Warn(fmt.Sprintf("Cannot refresh the keys of the OIDC issuer %s; those of %s remain valid, even if it has withdrawn one since: %v",
			i.url, fetched.UTC().Format(time.RFC3339), err))
	case err == nil && keys.lacksAny(old):
		i.Log.Info(fmt.Sprintf("The OIDC issuer %s has withdrawn a key; closing the connections whose tokens were signed with it", i.url))
		i.Withdrawn()
	case err == nil && failed:
		i.Log.Info(fmt.Sprintf("Refreshed the keys of the OIDC issuer %s again", i.url))
	}
}

// keepFresh refreshes the keys whether or not anybody logs in.
func (i *issuer) keepFresh(ctx context.Context) {
	for task.Sleep(ctx, retryEvery) {
		i.mu.Lock()
		due := i.err != nil || time.Since(i.fetched)+retryEvery > refreshEvery
		i.mu.Unlock()
		if due {
			_, _ = i.refresh(ctx) // read logs a failure
		}
	}
}

// retire stops refreshing the keys.
func (i *issuer) retire() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.retired = true; i.tasks != nil {
		i.tasks.Cancel()
	}
}

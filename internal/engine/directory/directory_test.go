package directory

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"dunlin/internal/base/task"
	"dunlin/internal/core/claims"
	"dunlin/internal/engine/resolver"
)

// world contains an operator with accounts, and acts as the resolver and the host of a Directory.
type world struct {
	t        *testing.T
	operator nkeys.KeyPair
	*Directory

	mu      sync.Mutex
	texts   map[string]string
	fetched map[string]int
	wait    time.Duration // duration of a fetch
	applied []string
	changed []string
}

func newWorld(t *testing.T) *world {
	operator, id := pair(t, nkeys.CreateOperator)
	trust, err := claims.NewTrust(nil, []string{id})
	if err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, operator: operator, texts: map[string]string{}, fetched: map[string]int{}}
	group := task.NewGroup("test")
	t.Cleanup(group.Close)
	w.Directory = New(Config{Trust: trust, Resolver: w, Timeout: time.Second}, w, group, slog.New(slog.DiscardHandler))
	return w
}

func pair(t *testing.T, create func() (nkeys.KeyPair, error)) (nkeys.KeyPair, string) {
	t.Helper()
	kp, err := create()
	if err != nil {
		t.Fatal(err)
	}
	id, err := kp.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return kp, id
}

// account adds an account that imports from others.
func (w *world) account(from ...string) string {
	w.t.Helper()
	_, id := pair(w.t, nkeys.CreateAccount)
	w.sign(id, from...)
	return id
}

func (w *world) sign(id string, from ...string) *claims.Account {
	w.t.Helper()
	c := jwt.NewAccountClaims(id)
	for i, a := range from {
		c.Imports = append(c.Imports, &jwt.Import{Name: "i", Account: a, Subject: jwt.Subject(fmt.Sprint("s", i)), Type: jwt.Stream})
	}
	text, err := c.Encode(w.operator)
	if err != nil {
		w.t.Fatal(err)
	}
	a, err := w.config.Trust.Account(text)
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.texts[id] = text
	return a
}

// Fetch implements resolver.Resolver.
func (w *world) Fetch(ctx context.Context, id string) (string, error) {
	select {
	case <-time.After(w.wait + 1):
	case <-ctx.Done():
		return "", ctx.Err()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fetched[id]++
	if text, ok := w.texts[id]; ok {
		return text, nil
	}
	return "", resolver.ErrUnknown
}

func (w *world) Apply(ids []string)             { w.applied = append(w.applied, ids...) }
func (w *world) Changed(ids []string)           { w.changed = append(w.changed, ids...) }
func (w *world) Loaded(context.Context, string) {}

// TestOneFetch: however many clients log in at the same time, an account is fetched once, together with the accounts
// that it imports from.
func TestOneFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		deep := w.account()
		middle := w.account(deep)
		top := w.account(middle)
		w.wait = 10 * time.Millisecond
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				if a, err := w.Find(t.Context(), top); err != nil || a.Subject != top {
					t.Errorf("%v", err)
				}
			})
		}
		all.Wait()
		for _, id := range []string{deep, middle, top} {
			if w.fetched[id] != 1 || w.Current(id) == nil {
				t.Errorf("an account was fetched %d times, and is in force: %v", w.fetched[id], w.Current(id) != nil)
			}
		}
	})
}

// TestMissing: an account without a JWT is looked up once a second, and a client waits for a slow resolver no longer
// than it wants.
func TestMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		_, id := pair(t, nkeys.CreateAccount)
		for range 1000 {
			if _, err := w.Find(t.Context(), id); err == nil {
				t.Fatal("an account without a JWT is found")
			}
		}
		if w.fetched[id] != 1 {
			t.Errorf("it was looked for %d times at once", w.fetched[id])
		}
		time.Sleep(missingFor)
		w.sign(id)
		if _, err := w.Find(t.Context(), id); err != nil {
			t.Error("after it has come:", err)
		}

		slow := w.account()
		w.wait = time.Hour
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		began := time.Now()
		if _, err := w.Find(ctx, slow); err == nil || time.Since(began) > 20*time.Millisecond {
			t.Errorf("a slow resolver: %v after %s", err, time.Since(began))
		}
		if _, err := w.Find(t.Context(), "not a key"); err == nil {
			t.Error("any text is taken for an account")
		}
	})
}

// TestLater: of two versions, the one that was issued later is kept, whichever arrives first.
func TestLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.account()
		importer := w.account(id)
		old := w.sign(id)
		time.Sleep(2 * time.Second)
		later := w.sign(id)
		if _, err := w.Find(t.Context(), importer); err != nil {
			t.Fatal(err)
		}
		w.applied = nil
		w.change([]*claims.Account{old}, nil, false)
		if w.Current(id).Text != later.Text || w.applied != nil {
			t.Error("an older JWT has replaced the current one")
		}
		if out, _ := w.Push(id, old.Text); !errors.Is(out.Err, resolver.ErrOlder) {
			t.Errorf("an older JWT is pushed: %+v", out)
		}
		time.Sleep(2 * time.Second)
		if out, _ := w.Push(id, w.sign(id).Text); out.Err != nil || out.Message != "jwt updated" {
			t.Errorf("a newer JWT is pushed: %+v", out)
		}
		if !slices.Contains(w.applied, importer) || !slices.Contains(w.changed, id) {
			t.Error("those who import from the account are not told of its change")
		}
	})
}

// TestSweep: accounts are removed when they have been unused for a while and nobody imports from them.
func TestSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		exporter, idle := w.account(), w.account()
		busy := w.account(exporter)
		for _, id := range []string{busy, idle} {
			if _, err := w.Find(t.Context(), id); err != nil {
				t.Fatal(err)
			}
		}
		w.group.Go("sweep", func(ctx context.Context) { w.Sweep(ctx, func(id string) bool { return id == busy }) })
		time.Sleep(2*sweepEvery + time.Second)
		synctest.Wait()
		if w.Current(idle) != nil || w.Current(busy) == nil || w.Current(exporter) == nil {
			t.Errorf("in force: idle %v, busy %v, exporter %v", w.Current(idle) != nil, w.Current(busy) != nil, w.Current(exporter) != nil)
		}
		if _, err := w.Find(t.Context(), idle); err != nil {
			t.Error("an account comes back:", err)
		}
	})
}

// TestGivenUp: accounts whose clients left during a fetch do not delay anybody.
func TestGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.wait = time.Hour // each fetch ends after a second without a result
		var all sync.WaitGroup
		for range 4 * slotsMax {
			id := w.account()
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
				defer cancel()
				if _, err := w.Find(ctx, id); err == nil {
					t.Error("an account is found that nobody has sent")
				}
			})
		}
		all.Wait()
		began := time.Now()
		if _, err := w.Find(t.Context(), w.account()); err == nil || time.Since(began) > 2*time.Second {
			t.Errorf("the next client has waited %s: %v", time.Since(began), err)
		}
	})
}

// TestReloadOfOlder: a reload does not restore a JWT that was replaced by a pushed one.
func TestReloadOfOlder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.account()
		first, err := w.Find(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		later := w.sign(id)
		if out, _ := w.Push(id, later.Text); out.Err != nil {
			t.Fatal(out.Err)
		}
		w.texts[id] = first.Text
		w.Configure(t.Context(), w.current())
		if w.Current(id).Text != later.Text {
			t.Error("the older JWT is in force again")
		}
	})
}

// TestLoadDuringReload: an account that is being fetched while its signer loses the trust does not come into force.
func TestLoadDuringReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.account()
		w.wait = 100 * time.Millisecond
		var login sync.WaitGroup
		login.Go(func() {
			if _, err := w.Find(t.Context(), id); err == nil {
				t.Error("the login finds the account")
			}
		})
		synctest.Wait()
		c := w.current()
		c.Trust = newWorld(t).current().Trust
		w.Configure(t.Context(), c)
		login.Wait()
		if w.Current(id) != nil {
			t.Error("the account is in force")
		}
	})
}

// TestPushOfTheSame: tools push all accounts each time. Those that have not changed are left alone.
func TestPushOfTheSame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.account()
		if _, err := w.Find(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		if out, _ := w.Push(id, w.texts[id]); out.Err != nil || len(w.changed) > 0 {
			t.Errorf("the push returns %v, and the clients of %q are checked again", out.Err, w.changed)
		}
	})
}

// TestPushWithAccountHashes: what is valid in a preloaded JWT is valid in a pushed one.
func TestPushWithAccountHashes(t *testing.T) {
	w := newWorld(t)
	id := w.account()
	c := jwt.NewAccountClaims(id)
	c.Mappings = jwt.Mapping{"in.{{account-hash()}}": {{Subject: "out.{{account-hash()}}"}}}
	text, err := c.Encode(w.operator)
	if err != nil {
		t.Fatal(err)
	}
	if out, _ := w.Push(id, text); out.Err != nil {
		t.Error(out.Err)
	}
}

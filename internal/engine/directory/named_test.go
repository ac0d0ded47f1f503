package directory

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nkeys"
)

func (w *world) fetches(id string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fetched[id]
}

// TestNamedAccountArrivesLater: an unknown account is fetched rarely however often it is named, is loaded once its JWT
// exists, and is forgotten when no server has interest in it.
func TestNamedAccountArrivesLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		_, late := pair(t, nkeys.CreateAccount)
		_, unwanted := pair(t, nkeys.CreateAccount)
		w.group.Go("retry", func(ctx context.Context) { w.Retry(ctx, func(id string) bool { return id == late }) })
		w.Request(unwanted)
		for range 6000 {
			w.Request(late)
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		if often, once := w.fetches(late), w.fetches(unwanted); often > 12 || once != 1 {
			t.Errorf("in two minutes, a wanted account was fetched %d times, and an unwanted one %d times", often, once)
		}
		w.sign(late)
		time.Sleep(retryLast + 2*retryFirst)
		synctest.Wait()
		if w.Current(late) == nil || len(w.named.byID) > 0 {
			t.Errorf("loaded: %v; %d accounts are still requested", w.Current(late) != nil, len(w.named.byID))
		}
	})
}

// TestNamedAccountsLeaveRoomForClients: a login does not wait behind the accounts that other servers name.
func TestNamedAccountsLeaveRoomForClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.wait = 500 * time.Millisecond
		own := w.account()
		for range 4 * slotsMax {
			_, id := pair(t, nkeys.CreateAccount)
			w.Request(id)
		}
		synctest.Wait()
		began := time.Now()
		if _, err := w.Find(t.Context(), own); err != nil || time.Since(began) >= 2*w.wait {
			t.Errorf("a login takes %s: %v", time.Since(began), err)
		}
	})
}

// TestInterestDuringRemoval: an account comes back if another server has interest in it just as it is removed.
func TestInterestDuringRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		wanted, idle := w.account(), w.account()
		w.group.Go("retry", func(ctx context.Context) { w.Retry(ctx, func(id string) bool { return id == wanted }) })
		for _, id := range []string{wanted, idle} {
			if err := w.Load(t.Context(), id); err != nil {
				t.Fatal(err)
			}
			w.Remove(id)
		}
		time.Sleep(3 * retryFirst)
		if w.Current(wanted) == nil || w.Current(idle) != nil {
			t.Errorf("in force: wanted %v, idle %v", w.Current(wanted) != nil, w.Current(idle) != nil)
		}
	})
}

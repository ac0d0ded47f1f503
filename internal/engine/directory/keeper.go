package directory

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"dunlin/internal/core/claims"
	"dunlin/internal/core/mapping"
	"dunlin/internal/engine/resolver"
)

// Outcome is the result of a request that changes accounts. Its words are nats-server's, because tools read them.
type Outcome struct {
	Account string // "" if there is none, "n/a" if it is unknown
	Message string
	Err     error
}

func (d *Directory) current() Config {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.config
}

// Folder returns the resolver if it is a folder, otherwise nil.
func (d *Directory) Folder() *resolver.Folder {
	f, _ := d.current().Resolver.(*resolver.Folder)
	return f
}

// Push stores the JWT that an administrator has sent for account id. If id is "", the JWT says which account it is for.
// twin reports that it has replaced another JWT issued in the same second, which other servers may have received in a
// different order.
func (d *Directory) Push(id, text string) (o Outcome, twin bool) {
	c, folder, verb := d.current(), d.Folder(), "jwt update"
	if folder != nil && folder.IsCache() {
		verb += " cache"
	}
	a, err := c.Trust.Account(text)
	if err != nil {
		return Outcome{accountIn(text), verb + " resulted in error", err}, false
	}
	id = cmp.Or(id, a.Subject)
	if a.Subject != id {
		return Outcome{id, verb + " resulted in error", errors.New("subject does not match jwt content")}, false
	}
	if err := checkMappings(a); err != nil {
		return Outcome{id, strings.Replace(verb, " update", "", 1) + " validation failed", err}, false
	}
	if (folder == nil || folder.IsCache()) && d.Current(id) == nil {
		return Outcome{id, verb + " skipped", nil}, false
	}
	if folder != nil {
		if twin, err = folder.Put(a); err != nil {
			return Outcome{id, verb + " resulted in error", err}, false
		}
		d.Refresh(id)
	} else if old := d.Current(id); old != nil && old.IssuedAt > a.IssuedAt {
		return Outcome{id, verb + " resulted in error", resolver.ErrOlder}, false
	} else {
		d.change([]*claims.Account{a}, nil, true)
	}
	return Outcome{id, strings.Replace(verb, "update", "updated", 1), nil}, twin
}

// accountIn returns the account that a JWT is for. The JWT may be invalid.
func accountIn(text string) string {
	if stamp, err := claims.ReadStamp(text); err == nil && nkeys.IsValidPublicAccountKey(stamp.Account) {
		return stamp.Account
	}
	return "n/a"
}

// checkMappings refuses an account whose mappings cannot be applied.
func checkMappings(a *claims.Account) error {
	var rules []mapping.Rule
	for from, to := range a.Mappings {
		r := mapping.Rule{Source: string(from)}
		for _, m := range to {
			r.Destinations = append(r.Destinations, mapping.Destination{Subject: string(m.Subject), Weight: m.GetWeight(), Cluster: m.Cluster})
		}
		mapping.Accounts{Own: a.Subject}.ResolveRule(&r)
		rules = append(rules, r)
	}
	if len(rules) == 0 {
		return nil
	}
	_, err := mapping.Compile(rules)
	return err
}

// Refresh updates a loaded account from the folder of the resolver.
func (d *Directory) Refresh(id string) {
	d.mu.Lock()
	delete(d.missing, id)
	loaded := d.accounts[id] != nil || len(d.importers[id]) > 0
	c := d.config
	d.mu.Unlock()
	if !loaded {
		return
	}
	d.changing.Lock()
	defer d.changing.Unlock()
	text, err := d.Folder().Get(id) // with the lock held, so that the last text to be stored is also the last to be applied
	var a *claims.Account
	if err == nil {
		a, err = c.Trust.Account(text)
	}
	if err != nil {
		d.log.Warn(fmt.Sprintf("The JWT of an account cannot be read again and stays as it is: %v", err))
		return
	}
	d.put([]*claims.Account{a}, nil, true)
}

// Delete carries out a request to delete accounts. It must be signed by an operator.
func (d *Directory) Delete(text, system string) Outcome {
	ids, at, signer, err := d.readDeletion(text, system)
	if err != nil {
		return Outcome{"", fmt.Sprintf("delete accounts request by %s failed", signer), err}
	}
	return d.deleteAll(ids, text, at)
}

func (d *Directory) deleteAll(ids []string, request string, at int64) Outcome {
	var failed []error
	for _, id := range ids {
		void, err := d.Folder().Delete(id, request, at)
		if err != nil {
			failed = append(failed, err)
		} else if !void {
			d.Remove(id)
		}
	}
	if len(failed) > 0 {
		return Outcome{"", fmt.Sprintf("deleted %d accounts, failed for %d", len(ids)-len(failed), len(failed)), errors.Join(failed...)}
	}
	return Outcome{"", fmt.Sprintf("deleted %d accounts", len(ids)), nil}
}

// CatchUp carries out a deletion reported by another server. back reports that accounts that were deleted here may be
// fetched again.
func (d *Directory) CatchUp(missed resolver.Deletion, system string) (back bool, o Outcome) {
	ids, at, signer, err := d.readDeletion(missed.Request, system)
	if err != nil {
		return false, Outcome{"", fmt.Sprintf("repeated delete accounts request by %s failed", signer), err}
	}
	named := make(map[string]bool, len(ids))
	for _, id := range ids {
		named[id] = true
	}
	other := func(id string) bool { return !named[id] }
	back, err = d.Folder().Restore(slices.DeleteFunc(missed.Back, other), missed.Request, at)
	if err != nil {
		return back, Outcome{"", "cannot note that deleted accounts are back", err}
	}
	gone := slices.DeleteFunc(missed.Gone, other)
	newer, _ := d.Folder().Survivors(gone, at)
	return back, d.deleteAll(slices.DeleteFunc(gone, func(id string) bool { return slices.Contains(newer, id) }), missed.Request, at)
}

// News reports whether CatchUp would delete an account here.
func (d *Directory) News(missed resolver.Deletion, system string) bool {
	_, at, _, err := d.readDeletion(missed.Request, system)
	return err == nil && d.Folder().News(missed.Gone, at)
}

// Survivors returns objections to a deletion that another server repeats: accounts that have been restored since and,
// in the format of Merge, JWTs that were issued later.
func (d *Directory) Survivors(missed resolver.Deletion, system string) (back resolver.Deletion, newer []string) {
	back.Request = missed.Request
	_, at, _, err := d.readDeletion(missed.Request, system)
	if err != nil {
		return back, nil
	}
	ids, again := d.Folder().Survivors(missed.Gone, at)
	for _, id := range ids {
		if text := d.Lookup(id); text != "" {
			newer = append(newer, id+"|"+text)
		}
	}
	back.Back = again
	return back, newer
}

func (d *Directory) readDeletion(text, system string) (ids []string, at int64, signer string, err error) {
	c, err := jwt.DecodeGeneric(text)
	if err != nil {
		return nil, 0, "", err
	}
	list, ok := c.Data["accounts"].([]any)
	switch {
	case d.Folder() == nil || !d.Folder().Deletes():
		return nil, 0, c.Subject, errors.New("delete must be enabled in server config")
	case c.Subject != c.Issuer:
		return nil, 0, c.Subject, errors.New("not self signed")
	case !d.current().Trust.Trusts(c.Issuer):
		return nil, 0, c.Subject, errors.New("not trusted")
	case !ok:
		return nil, 0, c.Subject, errors.New("malformed request")
	}
	for _, entry := range list {
		id, ok := entry.(string)
		if !ok || !nkeys.IsValidPublicAccountKey(id) {
			return nil, 0, c.Subject, errors.New("malformed request")
		}
		if id == system {
			return nil, 0, c.Subject, errors.New("not allowed to delete system account")
		}
		ids = append(ids, id)
	}
	return ids, c.IssuedAt, c.Subject, nil
}

// Lookup returns the JWT of an account for another server, or "".
func (d *Directory) Lookup(id string) string {
	if f := d.Folder(); f != nil {
		if text, err := f.Get(id); err == nil {
			return text
		}
	}
	return ""
}

// Pack calls send with a line for each account, unless sum shows that the other server has the same accounts. It
// returns the deletions that the other server may have missed.
func (d *Directory) Pack(sum []byte, send func(line string)) []resolver.Deletion {
	f := d.Folder()
	if f == nil {
		return nil
	}
	if own := f.Sum(); len(sum) == sha256.Size && bytes.Equal(sum, own[:]) {
		return nil
	}
	for _, id := range f.Accounts() {
		if text, err := f.Get(id); err == nil {
			send(id + "|" + text)
		}
	}
	return f.Deletions()
}

// Merge stores the newer JWTs from the output of another server's Pack.
func (d *Directory) Merge(lines string) {
	f := d.Folder()
	if f == nil {
		return
	}
	for line := range strings.SplitSeq(lines, "\n") {
		id, text, ok := strings.Cut(line, "|")
		if !ok {
			continue
		}
		if stamp, err := claims.ReadStamp(text); err != nil || f.Wants(stamp) {
			d.take(id, text, f.Merge)
		}
	}
}

// Settle stores the JWT that another server has for an account if all servers prefer it to the one here.
func (d *Directory) Settle(id, text string) {
	if f := d.Folder(); f != nil {
		d.take(id, text, f.Settle)
	}
}

// take stores a JWT from another server, and applies it if it is used from now on.
func (d *Directory) take(id, text string, store func(*claims.Account) (used bool, err error)) {
	a, err := d.current().Trust.Account(text)
	if err == nil && a.Subject != id {
		err = errors.New("the JWT is that of another account")
	}
	used := false
	if err == nil {
		used, err = store(a)
	}
	if err != nil {
		d.log.Warn(fmt.Sprintf("The JWT of account %q that another server has is not taken over: %v", id, err))
	} else if used {
		d.Refresh(id)
	}
}

// refreshExpired looks for a new JWT of an expired or provisional account, but not too often.
func (d *Directory) refreshExpired(ctx context.Context, a *claims.Account) *claims.Account {
	d.mu.Lock()
	waiting := d.mayLoad(a.Subject)
	if waiting == nil {
		d.remember(a.Subject, claims.ErrAccountExpired)
	}
	c := d.config
	d.mu.Unlock()
	if waiting != nil {
		return a
	}
	fresh, err := d.fetchOne(ctx, &c, a.Subject)
	if err != nil || !fresh.Stamp().Newer(a.Stamp()) {
		return a
	}
	d.change([]*claims.Account{fresh}, nil, false)
	return d.Current(a.Subject)
}

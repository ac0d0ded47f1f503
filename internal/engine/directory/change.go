package directory

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"dunlin/internal/core/claims"
	"dunlin/internal/engine/resolver"
)

// Remove takes an account out of force because it was deleted.
func (d *Directory) Remove(id string) { d.change(nil, []string{id}, false) }

// change puts accounts in force, and takes others out of force. With anyway, it also accepts JWTs that are older than
// the current ones.
func (d *Directory) change(fresh []*claims.Account, gone []string, anyway bool) {
	d.changing.Lock()
	defer d.changing.Unlock()
	d.put(fresh, gone, anyway)
}

// put is change for a caller that holds changing.
func (d *Directory) put(fresh []*claims.Account, gone []string, anyway bool) {
	affected, before := d.describe(d.trustedChanges(fresh), gone, anyway)
	if len(affected) == 0 {
		return
	}
	d.apply(affected)
	if before {
		d.host.Changed(affected)
	}
}

// trustedChanges returns the accounts that differ from those in force, and that are still trusted: there may have been
// a reload since they were fetched. The caller holds changing.
func (d *Directory) trustedChanges(fresh []*claims.Account) (list []*claims.Account) {
	trust := d.current().Trust
	for _, a := range fresh {
		if old := d.Current(a.Subject); old != nil && old.Text == a.Text {
			continue
		}
		a, err := trust.Recheck(a)
		if err != nil {
			d.log.Warn(fmt.Sprintf("The JWT of an account is not used, because the configuration has just changed: %v", err))
			continue
		}
		list = append(list, a)
	}
	return list
}

// apply puts accounts in force according to describe. The caller holds changing.
func (d *Directory) apply(ids []string) {
	d.host.Apply(ids)
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range ids {
		if a := d.described[id]; a != nil {
			d.accounts[id] = a
		} else {
			delete(d.accounts, id)
		}
	}
}

// describe records what is about to change. It returns the affected accounts, including those that import from changed
// ones, and whether one of them was in force before.
func (d *Directory) describe(fresh []*claims.Account, gone []string, anyway bool) (affected []string, before bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	changed := make(map[string]bool)
	for _, a := range fresh {
		old := d.described[a.Subject]
		if old != nil && !anyway && (old.Text == a.Text || !a.Stamp().Newer(old.Stamp())) {
			continue
		}
		d.links(old, false)
		d.links(a, true)
		d.described[a.Subject] = a
		delete(d.missing, a.Subject)
		changed[a.Subject] = true
	}
	for _, id := range gone {
		if old := d.described[id]; old != nil {
			d.links(old, false)
			delete(d.described, id)
			d.recheck(id)
			changed[id] = true
		}
	}
	all := maps.Clone(changed)
	for id := range changed {
		for importer := range d.importers[id] {
			all[importer] = true
		}
	}
	for id := range all {
		before = before || d.accounts[id] != nil
	}
	return slices.Sorted(maps.Keys(all)), before
}

// links records from which accounts a imports, or that it no longer does. The caller holds mu.
func (d *Directory) links(a *claims.Account, on bool) {
	if a == nil {
		return
	}
	for _, i := range a.Imports {
		if !on {
			delete(d.importers[i.Account], a.Subject)
			if len(d.importers[i.Account]) == 0 {
				delete(d.importers, i.Account)
			}
			continue
		}
		if d.importers[i.Account] == nil {
			d.importers[i.Account] = make(map[string]bool)
		}
		d.importers[i.Account][a.Subject] = true
	}
}

// Configure applies another configuration, and then the JWTs that its resolver has for the loaded accounts. All of
// these are put in force again; Host.Changed is not called.
func (d *Directory) Configure(ctx context.Context, c Config) {
	d.mu.Lock()
	d.config = c
	clear(d.missing)
	d.mu.Unlock()
	var fresh []*claims.Account
	var gone []string
	ctx, cancel := context.WithTimeout(ctx, c.Timeout) // for all accounts: those that take longer keep their JWT
	defer cancel()
	for _, id := range d.Loaded() {
		a, err := d.fetchOne(ctx, &c, id)
		switch {
		case err == nil:
			fresh = append(fresh, a)
		case errors.Is(err, resolver.ErrUnknown) || errors.Is(err, claims.ErrUntrusted) || errors.Is(err, claims.ErrV1):
			gone = append(gone, id)
		default: // a resolver that is down must not end all connections
			d.log.Warn(fmt.Sprintf("The JWT of an account cannot be read again and stays as it is: %v", err))
		}
	}
	d.changing.Lock()
	defer d.changing.Unlock()
	fresh, gone = d.recheckRest(c.Trust, slices.DeleteFunc(fresh, d.outdated), gone)
	affected, _ := d.describe(fresh, gone, true)
	d.apply(slices.Compact(slices.Sorted(slices.Values(slices.Concat(affected, d.Loaded())))))
}

// recheckRest adds the loaded accounts that keep their JWT to fresh or gone, because the operator may no longer have the
// key that signed them, or may now require signing keys. The caller holds changing.
func (d *Directory) recheckRest(trust *claims.Trust, fresh []*claims.Account, gone []string) ([]*claims.Account, []string) {
	fresh = slices.DeleteFunc(fresh, func(a *claims.Account) bool { return a == d.Current(a.Subject) }) // not read again
	decided := make(map[string]bool)
	for _, a := range fresh {
		decided[a.Subject] = true
	}
	for _, id := range gone {
		decided[id] = true
	}
	for _, id := range d.Loaded() {
		kept := d.Current(id)
		if decided[id] || kept == nil {
			continue
		}
		if a, err := trust.Recheck(kept); err == nil {
			fresh = append(fresh, a)
		} else {
			gone = append(gone, id)
		}
	}
	return fresh, gone
}

// outdated reports whether a is older than the JWT in force, which was pushed in the meantime.
func (d *Directory) outdated(a *claims.Account) bool {
	now := d.Current(a.Subject)
	if now == nil || now.IssuedAt <= a.IssuedAt {
		return false
	}
	d.log.Warn(fmt.Sprintf("The resolver has an older JWT of account %s than was pushed. The newer one stays in force", a.Subject))
	return true
}

// Close ends what the resolver has open.
func (d *Directory) Close() {
	if c, ok := d.current().Resolver.(interface{ Close() }); ok {
		c.Close()
	}
}

// Again puts accounts in force again, because something that they depend on has changed.
func (d *Directory) Again(ids []string) {
	d.changing.Lock()
	defer d.changing.Unlock()
	d.host.Apply(ids)
	d.host.Changed(ids)
}

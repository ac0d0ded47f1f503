package account

import (
	"slices"
	"sync"

	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
)

// Announcer announces the interest of accounts to other servers.
type Announcer interface {
	// Announce sends the changes of a's Interest. The caller holds no lock. It returns false if a server is too far
	// behind to receive everything at once; with wait, it returns only once that server has caught up.
	Announce(a *Account, wait bool) (all bool)
}

// Fencer is an Announcer that can tell which messages other servers have sent before a given moment.
type Fencer interface {
	// Fence sends a PING on the links on which a's messages may also have been sent to other servers of this cluster,
	// and adds them to f. The caller holds no lock.
	Fence(f sublist.Fence, a *Account) sublist.Fence
}

// Fence marks the present moment on the links that carry a, or an account that it imports from. The caller holds no
// lock.
func (a *Account) Fence() sublist.Fence {
	servers, ok := a.Servers.(Fencer)
	if !ok {
		return nil
	}
	f := servers.Fence(nil, a)
	if im := a.imports.Load(); im != nil {
		for _, from := range im.sources {
			f = servers.Fence(f, from)
		}
	}
	return f
}

// sharing is what an account uses from others.
type sharing struct {
	mu      sync.Mutex // guards what follows
	shadows map[*sublist.Sub][]*shadow
}

// Subscribe puts s, whose subject must be valid, in force: here, in the accounts that it imports from and, with the
// next Tell, on other servers.
func (a *Account) Subscribe(s *sublist.Sub) {
	a.enter(s)
	a.notice(s)
	if im := a.imports.Load(); im != nil && len(im.Streams) > 0 {
		a.cast(s)
	}
}

// Unsubscribe undoes Subscribe. It returns false if s was not in force.
func (a *Account) Unsubscribe(s *sublist.Sub) bool {
	if !a.leave(s) {
		return false
	}
	a.notice(s)
	a.dropShadows(s)
	return true
}

// Retract ends the interest in s with the next Tell. s must be in force. It still receives what other servers have sent
// by then, until the caller removes it from Subs.
func (a *Account) Retract(s *sublist.Sub) {
	a.removeInterest(s)
	a.dropShadows(s)
}

func (a *Account) dropShadows(s *sublist.Sub) {
	if a.imports.Load() != nil {
		a.sharing.mu.Lock()
		old := a.sharing.shadows[s]
		delete(a.sharing.shadows, s)
		a.sharing.mu.Unlock()
		withdraw(old)
	}
}

// Tell announces to other servers what has changed in a, and in the accounts that it imports from. The caller holds no
// lock; see Announcer.
func (a *Account) Tell(wait bool) (all bool) {
	if a.Servers == nil {
		return true
	}
	all = a.Servers.Announce(a, wait)
	if im := a.imports.Load(); im != nil {
		for _, from := range im.sources {
			all = from.Servers.Announce(from, wait) && all
		}
	}
	return all
}

// enter is Subscribe without the imports.
func (a *Account) enter(s *sublist.Sub) {
	a.Subs.Insert(s)
	if a.Interest != nil {
		a.Interest.Add(s.Subject(), s.Queue())
	}
	if c := a.Clusters; c != nil {
		c.Recent.note(s.Subject())
		c.Interest.Add(s.Subject(), s.Queue())
	}
	a.Leaves.change(s.Subject(), s.Queue(), 1)
}

func (a *Account) leave(s *sublist.Sub) bool {
	if !a.Subs.Remove(s) {
		return false
	}
	a.removeInterest(s)
	return true
}

func (a *Account) removeInterest(s *sublist.Sub) {
	if a.Interest != nil {
		a.Interest.Remove(s.Subject(), s.Queue())
	}
	if c := a.Clusters; c != nil {
		c.Interest.Remove(s.Subject(), s.Queue())
	}
	a.Leaves.change(s.Subject(), s.Queue(), -1)
}

// cast gives s a shadow in each account that it can receive messages from and has no shadow in yet. A reload may do the
// same at the same time: only under the lock are the imports certain to be the ones by which the reload removes
// shadows.
func (a *Account) cast(s *sublist.Sub) {
	var fresh []*shadow
	a.sharing.mu.Lock()
	for _, im := range a.imports.Load().Streams {
		has := slices.ContainsFunc(a.sharing.shadows[s], func(d *shadow) bool { return d.now.Load() == im })
		if d := newShadow(s, im); d != nil && !has {
			fresh = append(fresh, d)
		}
	}
	if len(fresh) > 0 {
		if a.sharing.shadows == nil {
			a.sharing.shadows = make(map[*sublist.Sub][]*shadow)
		}
		a.sharing.shadows[s] = append(a.sharing.shadows[s], fresh...)
	}
	for _, d := range fresh {
		d.from().enter(d.sub)
	}
	a.sharing.mu.Unlock()
	for _, d := range fresh {
		d.from().notice(d.sub)
	}
}

func withdraw(list []*shadow) {
	for _, d := range list {
		if d.from().leave(d.sub) {
			d.from().notice(d.sub)
		}
	}
}

// Imports in force, nil if there are none.
func (a *Account) Imports() *Imports {
	if im := a.imports.Load(); im != nil {
		return &im.Imports
	}
	return nil
}

// SetImports replaces what the account imports; nil means nothing. Imports that are unchanged continue without a gap.
// Call Tell afterwards, for each account that is affected.
func (a *Account) SetImports(next *Imports) {
	old := a.imports.Load()
	if next == nil {
		next = &Imports{}
	}
	if old == nil {
		if len(next.Streams)+len(next.Services) == 0 {
			return
		}
		old = &imported{}
	}
	now := &imported{Imports: Imports{Streams: keepStreams(old.Streams, next.Streams)}}
	now.Services = a.serve(old.Services, next.Services)
	for _, im := range now.Streams {
		if !slices.Contains(now.sources, im.From) {
			now.sources = append(now.sources, im.From)
		}
	}
	a.imports.Store(now)
	a.recast(now.Streams)
	recastEdges(a)
}

// imported is what an account currently imports.
type imported struct {
	Imports
	sources []*Account // that export the streams
}

// keepStreams returns next, but with those of old that are unchanged, so that they keep their shadows.
func keepStreams(old, next []*StreamImport) []*StreamImport {
	list := slices.Clone(next)
	for i, im := range list {
		if at := slices.IndexFunc(old, func(o *StreamImport) bool { return o.From == im.From && o.same(&im.renaming) }); at >= 0 {
			old[at].Trace.Store(im.Trace.Load())
			list[i] = old[at]
		}
	}
	return list
}

// from is the account whose table contains the shadow.
func (d *shadow) from() *Account { return d.now.Load().From }

// renamed reuses shadows of s whose imports have ended for imports that bring s the same stream under another name.
// Each message then arrives exactly once, under one of the two names. It returns the reused shadows, and those that are
// no longer needed.
func renamed(s *sublist.Sub, old []*shadow, streams []*StreamImport) (goOn, gone []*shadow) {
	for _, im := range streams {
		next := newShadow(s, im)
		if next == nil {
			continue
		}
		at := slices.IndexFunc(old, func(d *shadow) bool { return d.from() == im.From && d.sub.Subject() == next.sub.Subject() })
		if at >= 0 {
			old[at].now.Store(im)
			goOn = append(goOn, old[at])
			old = slices.Delete(old, at, at+1)
		}
	}
	return goOn, old
}

// recast gives all subscriptions the shadows that streams require, and removes all others.
func (a *Account) recast(streams []*StreamImport) {
	var gone []*shadow
	a.sharing.mu.Lock()
	for s, list := range a.sharing.shadows {
		keep, old := list[:0], []*shadow(nil)
		for _, d := range list {
			if slices.Contains(streams, d.now.Load()) {
				keep = append(keep, d)
			} else {
				old = append(old, d)
			}
		}
		if len(old) > 0 {
			fresh := slices.DeleteFunc(slices.Clone(streams), func(im *StreamImport) bool {
				return slices.ContainsFunc(keep, func(d *shadow) bool { return d.now.Load() == im })
			})
			goOn, rest := renamed(s, old, fresh)
			keep, gone = append(keep, goOn...), append(gone, rest...)
		}
		if a.sharing.shadows[s] = keep; len(keep) == 0 {
			delete(a.sharing.shadows, s)
		}
	}
	a.sharing.mu.Unlock()
	if len(streams) > 0 {
		a.Subs.All(func(s *sublist.Sub) bool {
			if s.Kind == forward.Client {
				a.cast(s)
				a.recheck(s)
			}
			return true
		})
	}
	withdraw(gone) // last: messages that another import also brings must not have a gap
}

// recheck removes the shadows of s if s has ended while they were being created.
func (a *Account) recheck(s *sublist.Sub) {
	if a.Subs.Has(s) {
		return
	}
	a.sharing.mu.Lock()
	old := a.sharing.shadows[s]
	delete(a.sharing.shadows, s)
	a.sharing.mu.Unlock()
	withdraw(old)
}

// serve puts service imports in force. They are announced only to leaf nodes and hubs, not to other servers: within a
// cluster, a request passes to the other account on the server where it was published. An import takes over the table
// entry of the previous import with the same subject, so a request sent during the change is delivered exactly once.
func (a *Account) serve(old, next []*ServiceImport) []*ServiceImport {
	var entries map[string]*sublist.Sub
	var kept map[*sublist.Sub]bool
	if len(old) > 0 {
		entries, kept = make(map[string]*sublist.Sub, len(old)), make(map[*sublist.Sub]bool, len(next))
	}
	for _, im := range old {
		entries[im.here] = im.sub
	}
	for _, im := range next {
		if s := entries[im.here]; s != nil && !kept[s] {
			im.sub = s
			s.Sink.(*Service).now.Store(im)
		} else {
			service := new(Service)
			service.now.Store(im)
			im.sub = sublist.NewPlain(service, im.here)
			im.sub.Kind = forward.Service
			a.Subs.Insert(im.sub)
			a.Leaves.change(im.here, "", 1)
		}
		if kept != nil {
			kept[im.sub] = true
		}
	}
	for _, im := range old {
		if !kept[im.sub] {
			a.Subs.Remove(im.sub)
			a.Leaves.change(im.here, "", -1)
		}
	}
	return slices.Clone(next)
}

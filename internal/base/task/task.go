package task

import (
	"context"
	"iter"
	"runtime/pprof"
	"sync"
	"time"
)

// namesMax limits the labels that a group remembers. Names are meant to be constants. If a caller builds one per
// connection, further goroutines get the group's own label, and memory does not grow.
const namesMax = 16

// tree is shared by all groups under one root. With one lock for the whole tree, Go can check that no group above is
// closed and count the goroutine in all of them in one step. The lock is taken only when a goroutine starts or ends.
type tree struct {
	mu     sync.Mutex
	panics panics
}

// Group is a set of goroutines that end together. Use NewGroup or Child to create one.
type Group struct {
	path   string // names from the root down, joined by '/'
	parent *Group
	tree   *tree
	ctx    context.Context
	cancel context.CancelFunc
	idle   sync.Cond // signalled when running drops to 0

	// Guarded by tree.mu.
	running int // here and in all groups below
	closed  bool
	names   []label
}

// label is the context shared by goroutines of the same name: the group's context, with the name added for goroutine
// profiles.
type label struct {
	name string
	ctx  context.Context
}

// NewGroup returns the root of a new tree of groups.
func NewGroup(name string) *Group {
	return NewGroupWith(context.Background(), name)
}

// NewGroupWith is NewGroup for goroutines whose contexts derive from ctx.
func NewGroupWith(ctx context.Context, name string) *Group {
	return newGroup(name, nil, &tree{}, ctx)
}

// Child returns a group below g. It is cancelled and waited for with g, and can also be cancelled and closed alone. A
// child of a closed group is closed.
//
// A child costs a context, which its parent remembers until one of the two is cancelled. Create one for a listener or a
// subsystem; the goroutines of single connections belong directly in their listener's group.
func (g *Group) Child(name string) *Group {
	return newGroup(g.path+"/"+name, g, g.tree, g.ctx)
}

func newGroup(path string, parent *Group, t *tree, above context.Context) *Group {
	g := &Group{path: path, parent: parent, tree: t}
	g.idle.L = &t.mu
	ctx, cancel := context.WithCancel(above)
	g.ctx, g.cancel = pprof.WithLabels(ctx, pprof.Labels("task", path)), cancel
	return g
}

// Go runs fn in a new goroutine. It does nothing and returns false if the group, or one above it, is closed. After
// Cancel alone goroutines still start, with a context that is done.
//
// The context is the group's. The name, a constant such as "reader", appears after the group's path in goroutine
// profiles, as the label "task".
func (g *Group) Go(name string, fn func(ctx context.Context)) bool {
	ctx, ok := g.enter(name)
	if !ok {
		return false
	}
	go func() {
		// Deferred, so that runtime.Goexit (a test's FailNow) counts as a normal end.
		defer g.leave()
		pprof.SetGoroutineLabels(ctx)
		fn(ctx)
	}()
	return true
}

// Run calls fn in the caller's goroutine, which counts as one of the group meanwhile. It does nothing and returns false
// if the group, or one above it, is closed. It is for functions that something else starts, such as a timer: Close
// waits for them, and a timer that fires later does nothing.
func (g *Group) Run(fn func()) bool {
	if !g.count() {
		return false
	}
	defer g.leave()
	fn()
	return true
}

func (g *Group) count() bool {
	g.tree.mu.Lock()
	defer g.tree.mu.Unlock()
	return g.countLocked()
}

func (g *Group) enter(name string) (context.Context, bool) {
	g.tree.mu.Lock()
	defer g.tree.mu.Unlock()
	if !g.countLocked() {
		return nil, false
	}
	return g.labelled(name), true
}

func (g *Group) countLocked() bool {
	for a := g; a != nil; a = a.parent {
		if a.closed {
			return false
		}
	}
	for a := g; a != nil; a = a.parent {
		a.running++
	}
	return true
}

func (g *Group) labelled(name string) context.Context {
	for i := range g.names {
		if g.names[i].name == name {
			return g.names[i].ctx
		}
	}
	if len(g.names) == namesMax {
		return g.ctx
	}
	ctx := pprof.WithLabels(g.ctx, pprof.Labels("task", g.path+"/"+name))
	g.names = append(g.names, label{name, ctx})
	return ctx
}

func (g *Group) leave() {
	g.tree.mu.Lock()
	for a := g; a != nil; a = a.parent {
		a.running--
		if a.running == 0 {
			a.idle.Broadcast()
		}
	}
	g.tree.mu.Unlock()
}

// Context is done once the group or one above it is cancelled or closed.
func (g *Group) Context() context.Context { return g.ctx }

// Cancel asks the goroutines of the group and of all groups below it to end, without waiting for them.
func (g *Group) Cancel() { g.cancel() }

// Close refuses new goroutines, cancels the context, and waits until all goroutines of the group and of the groups
// below it have ended. It may be called more than once and by several callers; each of them waits.
func (g *Group) Close() {
	g.tree.mu.Lock()
	g.closed = true
	g.tree.mu.Unlock()
	g.cancel()
	g.Wait()
}

// Wait waits until no goroutine is running in the group or in a group below it, without asking any to end.
func (g *Group) Wait() {
	g.tree.mu.Lock()
	for g.running > 0 {
		g.idle.Wait()
	}
	g.tree.mu.Unlock()
}

// Count returns the number of goroutines that are running in the group and in the groups below it.
func (g *Group) Count() int {
	g.tree.mu.Lock()
	defer g.tree.mu.Unlock()
	return g.running
}

// Sleep waits for a time. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// Ticks yields the time once per interval, until ctx ends. Like a time.Ticker, it drops ticks while the loop is busy.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		t := time.NewTicker(interval)
		defer t.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case now := <-t.C:
				if !yield(now) {
					return
				}
			}
		}
	}
}

package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/base/vault"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/engine/store"
	"dunlin/internal/proto/jsapi"
)

// Checked is the result of Check for a directory.
type Checked struct {
	Streams []CheckedStream `json:"streams"`
	Journal []string        `json:"journal,omitempty"` // damage in the journal
	Unused  []string        `json:"unused,omitempty"`  // after a repair: damage that affects no stream
	Bytes   int64           `json:"bytes"`             // of the messages that were read
}

// CheckedStream is one stream, as of its last checkpoint.
type CheckedStream struct {
	Account  string   `json:"account"`
	Name     string   `json:"name"`
	ID       string   `json:"id"` // the name of its directory
	Replicas int      `json:"replicas"`
	Messages uint64   `json:"messages"`
	Bytes    uint64   `json:"bytes"`
	First    uint64   `json:"first_seq"`
	Last     uint64   `json:"last_seq"`
	Changes  uint64   `json:"changes_in_journal"` // newer than the checkpoint
	Damage   []string `json:"damage,omitempty"`
	Repaired []string `json:"repaired,omitempty"` // what was damaged, and which messages were lost
	Aside    []string `json:"aside,omitempty"`    // damaged files that a repair has replaced
}

// Damaged reports whether anything is wrong.
func (c *Checked) Damaged() bool {
	return len(c.Journal) > 0 || slices.ContainsFunc(c.Streams, func(s CheckedStream) bool { return len(s.Damage) > 0 })
}

// nopOwner owns groups of the journal that are only being checked.
type nopOwner struct{}

func (nopOwner) Committed(journal.Position, []byte) {}

func (nopOwner) Failed(error) {}

// Check reads the directory of a server that is not running, with all messages, and verifies the checksums. It calls
// progress with the number of message bytes read so far, and the total. It changes nothing unless repair is set: then it
// replaces damaged segments of streams with one replica. Replicated streams are repaired by other servers.
func Check(ctx context.Context, fsys disk.FS, dir string, keys vault.Keys, repair bool, progress func(read, all int64)) (*Checked, error) {
	if _, err := fsys.List(filepath.Join(dir, "journal")); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s has no streams: it has no folder %q", dir, "journal")
	}
	lock, err := fsys.Lock(dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	c := &checker{dir: dir, progress: progress, result: &Checked{}}
	real, err := vault.Look(fsys, dir, keys)
	if err != nil {
		return nil, err
	}
	c.fs = disk.Overlay(real)
	if repair {
		c.real = real
	}
	tasks := task.NewGroup("check")
	defer tasks.Close()
	j, report, err := journal.Open(journal.Options{FS: c.fs, Dir: filepath.Join(dir, "journal"), Tasks: tasks})
	if err != nil {
		return nil, err
	}
	defer j.Close()
	c.journal = j
	for _, d := range report.Damage {
		c.result.Journal = append(c.result.Journal, d.String())
	}
	if c.catalog, err = catalog.Open(c.fs, dir, j); err != nil {
		return nil, err
	}
	if err := c.checkStreams(ctx); err != nil {
		return nil, err
	}
	needed := func(s CheckedStream) bool { return len(s.Damage) > 0 || s.Replicas > 1 }
	if r := c.result; repair && !slices.ContainsFunc(r.Streams, needed) {
		r.Journal, r.Unused = nil, r.Journal
	}
	return c.result, nil
}

type checker struct {
	fs       disk.FS // keeps all changes in memory
	real     disk.FS // nil unless repairing
	dir      string
	journal  *journal.Journal
	catalog  *catalog.Catalog
	progress func(read, all int64)
	result   *Checked
	all      int64
}

func (c *checker) checkStreams(ctx context.Context) error {
	list := c.catalog.Select(func(a *meta.Assignment) bool { return !a.Deleted && a.Config.Storage == jsapi.FileStorage })
	for _, a := range list {
		files, _ := c.fs.List(catalog.MessagesDir(c.dir, a.ID)) // opening the stream reports the problem
		for _, f := range files {
			c.all += f.Size
		}
	}
	slices.SortFunc(list, func(a, b *meta.Assignment) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Config.Name, b.Config.Name))
	})
	for _, a := range list {
		s, err := c.checkStream(ctx, a)
		if err == nil && len(s.Damage) > 0 && s.Replicas == 1 && c.real != nil {
			s, err = c.repair(ctx, a, s)
		}
		if err != nil {
			return err
		}
		c.result.Streams = append(c.result.Streams, s)
	}
	return nil
}

func (c *checker) checkStream(ctx context.Context, a *meta.Assignment) (CheckedStream, error) {
	found := CheckedStream{Account: a.Account, Name: a.Config.Name, ID: fmt.Sprintf("%016x", uint64(a.ID)), Replicas: max(1, len(a.Replicas))}
	suffices := func(applied uint64) bool {
		return applied > 0 || a.InitialVoters != nil || !c.catalog.HasCheckpoint(a.ID) || c.journal.Has(a.ID, 1)
	}
	st, saved, err := store.Open(store.Options{FS: c.fs, Dir: catalog.MessagesDir(c.dir, a.ID), Suffices: suffices})
	if err != nil {
		found.Damage = append(found.Damage, err.Error())
		return found, nil
	}
	defer st.Close()
	if found.Aside, err = store.Aside(c.fs, catalog.MessagesDir(c.dir, a.ID)); err != nil {
		return found, err
	}
	state := st.State()
	found.Messages, found.Bytes, found.First, found.Last = state.Msgs, state.Bytes, state.First, state.Last
	for _, g := range c.journal.Groups() {
		if g.Group == a.ID && g.Last > saved.Applied {
			found.Changes = g.Last - saved.Applied
		}
	}
	if a.InitialVoters == nil { // otherwise, other servers may have what is missing
		if g, err := c.journal.Join(a.ID, journal.Position{Index: saved.Applied}, nopOwner{}, false); err != nil {
			found.Damage = append(found.Damage, err.Error())
		} else {
			g.Leave()
		}
	}
	losses, err := st.Check(ctx, func(bytes int64) {
		c.result.Bytes += bytes
		c.progress(c.result.Bytes, c.all)
	})
	for _, l := range losses {
		found.Damage = append(found.Damage, l.String())
	}
	return found, err
}

// repair lets a stream continue without its damaged parts, and checks it again.
func (c *checker) repair(ctx context.Context, a *meta.Assignment, found CheckedStream) (CheckedStream, error) {
	var older *journal.Journal
	if a.InitialVoters == nil {
		tasks := task.NewGroup("repair")
		defer tasks.Close()
		var err error
		if older, _, err = journal.Open(journal.Options{FS: disk.Overlay(c.real), Dir: filepath.Join(c.dir, "journal"), Tasks: tasks, Older: true}); err != nil {
			return found, err
		}
		defer older.Close()
	}
	options := replica.Options{ID: a.ID, Name: a.Config.Name, Config: a.Config, FS: c.real, Dir: catalog.MessagesDir(c.dir, a.ID), Journal: c.journal}
	done, err := replica.Repair(ctx, options, a.InitialVoters != nil, older, func(int64) {})
	if ctx.Err() != nil || err == nil && len(done.Losses) == 0 && done.Gap == nil {
		return found, ctx.Err()
	}
	if err != nil { // such as a damaged state
		found.Damage = append(found.Damage, fmt.Sprintf("not repaired: %v", err))
		return found, nil
	}
	c.fs = disk.Overlay(c.real)
	now, err := c.checkStream(ctx, a)
	for _, l := range done.Losses {
		now.Repaired = append(now.Repaired, describeLoss(&l))
	}
	if g := done.Gap; g != nil {
		now.Repaired = append(now.Repaired, describeGap(g))
	}
	return now, err
}

// describeGap describes the loss caused by a damaged journal.
func describeGap(g *replica.Gap) string {
	text := fmt.Sprintf("the journal lacks the changes %d to %d; %d of their messages were found in segments", g.From, g.To, g.Found)
	if g.Exact {
		return text + fmt.Sprintf(", %d are lost, and their deletions and acknowledgements are forgotten", g.Lost)
	}
	return text + fmt.Sprintf(", others may be lost. %d later messages have new sequences, and deletions and acknowledgements since then are forgotten", g.Later)
}

// describeLoss describes what a repair could not recover from a segment.
func describeLoss(l *store.Loss) string {
	file, damage := "", (*store.DamageError)(nil)
	if errors.As(l.Err, &damage) {
		file = damage.File
	}
	switch {
	case l.Msgs == 0:
		return "no message is lost; the index was damaged in " + file
	case l.Msgs == 1 && l.First == l.Last:
		return fmt.Sprintf("message %d is lost; it was damaged in %s", l.First, file)
	}
	return fmt.Sprintf("%d of the messages %d to %d are lost; they were damaged in %s", l.Msgs, l.First, l.Last, file)
}

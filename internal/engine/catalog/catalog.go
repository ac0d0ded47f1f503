package catalog

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
)

// Group is the catalog's own log. Streams have random 64-bit numbers.
const Group journal.ID = 1

// The file begins with a magic. replicatedMagic keeps out old versions, which would serve a replicated stream on their
// own.
const (
	catalogMagic    = "dunlin catalog 1\n"
	replicatedMagic = "dunlin catalog 2\n"
)

const (
	// File is the name of the catalog in its directory.
	File            = "catalog"
	messagesDirName = "messages" // contains a directory for each stream
)

// Catalog lists the streams of a server. Each command is an assignment, and the last one for a stream counts.
type Catalog struct {
	fs  disk.FS
	dir string
	log replica.Log

	saving task.LongMutex // held while the file is written, which may take long

	mu          sync.Mutex
	assignments map[journal.ID]*meta.Assignment
	last        journal.ID // the deleted stream that Forget has kept
	applied     uint64
	changed     bool // since the file was last written
	// replicated is set once a replicated stream has been put since the start.
	replicated bool
	// checkpointed has the streams that are known to have written a checkpoint.
	checkpointed map[journal.ID]bool
	unlisted     map[journal.ID]*meta.Assignment // see Unlisted; nil until it is first called
	waiting      map[journal.Position]chan error
	early        map[journal.Position]error // the results of commands that were committed before Propose returned
	failed       error
}

// entry is a stream in the file.
type entry struct {
	*meta.Assignment
	Checkpointed bool `json:"checkpointed,omitempty"`
}

// Open reads the existing catalog.
func Open(fs disk.FS, dir string, j *journal.Journal) (*Catalog, error) {
	c := &Catalog{fs: fs, dir: dir, assignments: map[journal.ID]*meta.Assignment{}, waiting: map[journal.Position]chan error{}, early: map[journal.Position]error{}}
	c.checkpointed = map[journal.ID]bool{}
	if err := c.load(); err != nil {
		return nil, err
	}
	var err error
	c.log, err = replica.JoinJournal(j, Group, c.applied, c, false, func(at journal.Position, body []byte) error {
		return c.apply(at.Index, body)
	})
	if err != nil {
		return nil, fmt.Errorf("the list of streams: %w", err)
	}
	c.changed = true // the file that was read may not be completely on the disk
	return c, c.Save()
}

func (c *Catalog) apply(index uint64, body []byte) error {
	a := new(meta.Assignment)
	if err := json.Unmarshal(body, a); err != nil {
		return fmt.Errorf("the list of streams: %w", err)
	}
	c.assignments[a.ID] = a
	if a.Deleted {
		delete(c.checkpointed, a.ID)
	}
	c.noteUnlisted(a)
	c.applied = index
	c.changed = true
	return nil
}

// Leads implements replica.Owner.
func (c *Catalog) Leads(uint64) {}

// Members implements replica.Owner.
func (c *Catalog) Members(journal.Position, consensus.Members) {}

// Committed implements replica.Owner.
func (c *Catalog) Committed(at journal.Position, body []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.apply(at.Index, body)
	if w := c.waiting[at]; w != nil {
		w <- err
		delete(c.waiting, at)
	} else {
		c.early[at] = err
	}
}

// Failed implements replica.Owner.
func (c *Catalog) Failed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = err
	for _, w := range c.waiting {
		w <- err
	}
	clear(c.waiting)
}

// Put adds a stream, or records a change of it, and returns once that is durable.
func (c *Catalog) Put(a *meta.Assignment) error {
	if err := c.markReplicated(a); err != nil {
		return err
	}
	body, err := json.Marshal(a)
	if err != nil {
		return err
	}
	at, err := c.log.Propose(body, journal.Control)
	if err != nil {
		return err
	}
	c.mu.Lock()
	if err, committed := c.early[at]; committed {
		delete(c.early, at)
		c.mu.Unlock()
		return err
	}
	if c.failed != nil {
		c.mu.Unlock()
		return c.failed
	}
	done := make(chan error, 1)
	c.waiting[at] = done
	c.mu.Unlock()
	return <-done
}

// markReplicated writes the file with replicatedMagic before the first replicated stream is added.
func (c *Catalog) markReplicated(a *meta.Assignment) error {
	c.mu.Lock()
	first := a.InitialVoters != nil && !c.replicated
	if first {
		c.replicated, c.changed = true, true
	}
	c.mu.Unlock()
	if first {
		return c.Save()
	}
	return nil
}

// Select returns the assignments that match.
func (c *Catalog) Select(matches func(*meta.Assignment) bool) (list []*meta.Assignment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.assignments {
		if matches(a) {
			list = append(list, a)
		}
	}
	return list
}

// List returns the streams of an account that are being served.
func (c *Catalog) List(account string) []*meta.Assignment {
	return c.Select(func(a *meta.Assignment) bool { return a.Account == account && !a.Deleted && a.Aside == "" })
}

// LastMetaIndex returns the highest MetaIndex of the assignments that match.
func (c *Catalog) LastMetaIndex(matches func(*meta.Assignment) bool) (index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.assignments {
		if matches(a) {
			index = max(index, a.MetaIndex)
		}
	}
	return index
}

// Unlisted returns the streams from before this server joined a cluster that are not in the metadata yet. It is called
// often.
func (c *Catalog) Unlisted() []*meta.Assignment {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unlisted == nil {
		c.unlisted = map[journal.ID]*meta.Assignment{}
		for _, a := range c.assignments {
			c.noteUnlisted(a)
		}
	}
	return slices.Collect(maps.Values(c.unlisted))
}

// noteUnlisted keeps the result of Unlisted up to date with a new assignment. The caller holds mu.
func (c *Catalog) noteUnlisted(a *meta.Assignment) {
	if c.unlisted != nil && !a.Deleted && a.Replicas == nil {
		c.unlisted[a.ID] = a
	} else {
		delete(c.unlisted, a.ID)
	}
}

// Accounts counts the streams of each account.
func (c *Catalog) Accounts() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	count := map[string]int{}
	for _, a := range c.assignments {
		if !a.Deleted {
			count[a.Account]++
		}
	}
	return count
}

// Deleted lists streams whose files may still be there.
func (c *Catalog) Deleted() []*meta.Assignment {
	return c.Select(func(a *meta.Assignment) bool { return a.Deleted })
}

func (c *Catalog) Get(id journal.ID) *meta.Assignment {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.assignments[id]
}

// NoteCheckpoint records, with the next Save, that a stream has files. Once the journal has released its commands,
// nothing else distinguishes a stream whose directory was deleted from a new one. The result is false if that was known.
func (c *Catalog) NoteCheckpoint(id journal.ID) (news bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a := c.assignments[id]; a == nil || a.Deleted || c.checkpointed[id] {
		return false
	}
	c.checkpointed[id], c.changed = true, true
	return true
}

// HasCheckpoint reports whether a stream must have a checkpoint in its directory.
func (c *Catalog) HasCheckpoint(id journal.ID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checkpointed[id]
}

// Forget removes a deleted stream whose files are gone, with the next Save. The assignment with the highest MetaIndex
// is kept: otherwise, after a restart, this server would mistake old meta commands for new ones.
func (c *Catalog) Forget(id journal.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changed = true
	delete(c.unlisted, id)
	gone, last := c.assignments[id], c.assignments[c.last]
	if gone == nil || gone.MetaIndex == 0 || last != nil && last.MetaGroup == gone.MetaGroup && last.MetaIndex > gone.MetaIndex {
		delete(c.assignments, id)
		return
	}
	if c.last != id && last != nil && last.Deleted { // otherwise the stream has come back to this server
		delete(c.assignments, c.last)
	}
	c.last = id
}

func (c *Catalog) path() string { return filepath.Join(c.dir, File) }

// load reads the file: the magic, a checksum, the applied index, and the assignments as JSON.
func (c *Catalog) load() error {
	text, err := disk.Read(c.fs, c.path())
	if errors.Is(err, fs.ErrNotExist) {
		return c.checkNew()
	}
	if err != nil {
		return err
	}
	rest, ok := bytes.CutPrefix(text, []byte(catalogMagic))
	if !ok {
		rest, ok = bytes.CutPrefix(text, []byte(replicatedMagic))
	}
	if !ok || len(rest) < 12 {
		return disk.WrongMagic(c.path(), text, replicatedMagic)
	}
	if sum := crc32.ChecksumIEEE(rest[4:]); sum != binary.LittleEndian.Uint32(rest) {
		return disk.Damaged("%s is damaged: its checksum is %08x, not %08x", c.path(), sum, binary.LittleEndian.Uint32(rest))
	}
	c.applied = binary.LittleEndian.Uint64(rest[4:])
	var list []entry
	if err := json.Unmarshal(rest[12:], &list); err != nil {
		return fmt.Errorf("%s: %w", c.path(), err)
	}
	for _, e := range list {
		c.assignments[e.ID] = e.Assignment
		if e.Checkpointed {
			c.checkpointed[e.ID] = true
		}
	}
	return nil
}

// Reset writes an empty catalog in place of one that is lost. Its group of the journal must be empty.
func Reset(fs disk.FS, dir string) error {
	return disk.Replace(fs, filepath.Join(dir, File), encode(replicatedMagic, 0, []byte("[]")))
}

func encode(magic string, applied uint64, list []byte) []byte {
	body := append(binary.LittleEndian.AppendUint64(nil, applied), list...)
	return append(binary.LittleEndian.AppendUint32([]byte(magic), crc32.ChecksumIEEE(body)), body...)
}

// checkNew makes sure that a missing file has never existed: if it was lost, all streams would seem to be deleted.
func (c *Catalog) checkNew() error {
	list, err := c.fs.List(filepath.Join(c.dir, messagesDirName))
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(list) == 0 {
		return nil
	}
	if err == nil {
		err = disk.Damaged("%s is missing, and there are messages of %d streams; bring the folder back from a backup", c.path(), len(list))
	}
	return err
}

// Save writes the file, so that the log need not keep what it contains.
func (c *Catalog) Save() error {
	c.saving.Lock()
	defer c.saving.Unlock()
	c.mu.Lock()
	if !c.changed {
		c.mu.Unlock()
		return nil
	}
	list, magic := make([]entry, 0, len(c.assignments)), catalogMagic
	if c.replicated {
		magic = replicatedMagic
	}
	for _, a := range c.assignments {
		if list = append(list, entry{a, c.checkpointed[a.ID]}); a.InitialVoters != nil {
			magic = replicatedMagic
		}
	}
	applied := c.applied
	c.changed = false
	c.mu.Unlock()
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	if err := disk.Replace(c.fs, c.path(), encode(magic, applied, text)); err != nil {
		c.mu.Lock()
		c.changed = true
		c.mu.Unlock()
		if disk.IsFull(err) {
			return nil // the log has everything, and will ask again when it is long
		}
		return fmt.Errorf("the list of streams: %w", err)
	}
	c.log.Release(applied)
	return nil
}

// MessagesDir returns the directory of a stream's files.
func MessagesDir(dir string, id journal.ID) string {
	return filepath.Join(dir, messagesDirName, fmt.Sprintf("%016x", uint64(id)))
}

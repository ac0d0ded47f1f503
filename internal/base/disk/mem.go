package disk

import (
	"errors"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// Op is an operation, for a script of failures.
type Op string

// The operations of FS and File that can be made to fail.
const (
	OpOpen     Op = "open"
	OpCreate   Op = "create"
	OpRead     Op = "read"
	OpWrite    Op = "write"
	OpTruncate Op = "truncate"
	OpReserve  Op = "reserve"
	OpSync     Op = "sync"
	OpRename   Op = "rename"
	OpRemove   Op = "remove"
	OpSyncDir  Op = "syncdir"
	OpLock     Op = "lock"
	OpHeld     Op = "held" // Lock.Held
)

// ErrCrashed is the result of everything after a Mem has crashed.
var ErrCrashed = errors.New("the computer has crashed")

// ErrUnreadable is the result of reading what Spoil has damaged.
var ErrUnreadable = errors.New("input/output error")

// ErrInUse is the result of renaming, replacing or removing an open file. Only Windows refuses that, but Mem does so on
// every system.
var ErrInUse = errors.New("the file is open")

// Mem is a file system in memory, for tests. It knows what was synced, so that Restart can return what a disk might
// hold after a power failure.
//
// New folders are durable at once, as FS guarantees for MakeDir.
type Mem struct {
	mu      sync.Mutex
	dirs    map[string]bool
	files   map[string]*inode
	durable map[string]*inode // files at the last SyncDir of their folders
	renamed []change          // since then, in order
	locked  map[string]bool

	script  func(Op, string) error
	changes int
	crashAt int // the change that is interrupted; 0 for never
	crashed bool
	forget  bool
	space   int64 // sectors; negative for no limit
	used    int64 // sectors
}

// change is a change to a folder. In durable, the name from is removed and the file gets the name to. Either may be "".
type change struct {
	from, to string
	file     *inode
}

// NewMem returns an empty disk without a limit.
func NewMem() *Mem {
	return &Mem{
		dirs: map[string]bool{}, files: map[string]*inode{}, durable: map[string]*inode{}, locked: map[string]bool{}, space: -1,
	}
}

// Script sets a function that is called before every operation with the name of the file or folder. If it returns an
// error, the operation fails with it. A failed write has written its first half. A failed sync has lost the data that
// it should have written, even if a later one succeeds. Script must not call m.
func (m *Mem) Script(script func(op Op, name string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.script = script
}

// Forget makes a failed sync discard the data that it should have written, as NFS and btrfs do. Otherwise the data can
// still be read until a crash, as on ext4.
func (m *Mem) Forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forget = true
}

// Spoil makes part of a file unreadable, as bad sectors do, until it is written again.
func (m *Mem) Spoil(name string, from, to int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := m.files[filepath.Clean(name)]
	for s := from / sectorSize; s*sectorSize < to; s++ {
		f.bad = append(f.bad, s)
	}
}

// SetSpace limits the total size of all files, in bytes. A negative number means no limit. Zeros added by Truncate take
// no space until they are overwritten.
func (m *Mem) SetSpace(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.space = bytes / sectorSize
	if bytes < 0 {
		m.space = -1
	}
}

// Free implements FS.
func (m *Mem) Free(string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.space < 0 {
		return math.MaxInt64, nil
	}
	return max(0, m.space-m.used) * sectorSize, nil
}

// Size implements FS.
func (m *Mem) Size(string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.space < 0 {
		return math.MaxInt64, nil
	}
	return m.space * sectorSize, nil
}

// Changes returns how many operations have changed the disk or made a change durable.
func (m *Mem) Changes() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changes
}

// CrashAt makes the disk crash during the change with this number, as counted by Changes. That change is started and
// fails with ErrCrashed, and so does everything after it.
func (m *Mem) CrashAt(change int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crashAt = change
}

// begin counts an operation and decides whether it fails. The caller holds the lock.
func (m *Mem) begin(op Op, name string) error {
	if m.crashed {
		return fail(op, name, ErrCrashed)
	}
	if m.script != nil {
		if err := m.script(op, name); err != nil {
			return fail(op, name, err)
		}
	}
	if op == OpOpen || op == OpRead {
		return nil
	}
	m.changes++
	if m.changes == m.crashAt {
		m.crashed = true
	}
	return nil
}

// done returns the result of a successful change, or ErrCrashed if the disk crashes at this one.
func (m *Mem) done(op Op, name string) error {
	if m.crashed {
		return fail(op, name, ErrCrashed)
	}
	return nil
}

func fail(op Op, name string, err error) error {
	return &fs.PathError{Op: string(op), Path: name, Err: err}
}

func (m *Mem) isDir(dir string) bool { return m.dirs[dir] || dir == filepath.Dir(dir) }

func (m *Mem) Open(name string) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = filepath.Clean(name)
	if err := m.begin(OpOpen, name); err != nil {
		return nil, err
	}
	f := m.files[name]
	if f == nil {
		return nil, fail(OpOpen, name, fs.ErrNotExist)
	}
	f.open++
	return &memFile{m: m, name: name, inode: f}, nil
}

func (m *Mem) Create(name string) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = filepath.Clean(name)
	if err := m.begin(OpCreate, name); err != nil {
		return nil, err
	}
	if m.files[name] != nil || m.isDir(name) {
		return nil, fail(OpCreate, name, fs.ErrExist)
	}
	if !m.isDir(filepath.Dir(name)) {
		return nil, fail(OpCreate, name, fs.ErrNotExist)
	}
	f := &inode{open: 1}
	m.files[name] = f
	m.renamed = append(m.renamed, change{to: name, file: f})
	return &memFile{m: m, name: name, inode: f}, m.done(OpCreate, name)
}

func (m *Mem) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	from, to = filepath.Clean(from), filepath.Clean(to)
	if err := sameFolder(from, to); err != nil {
		return err
	}
	if err := m.begin(OpRename, from); err != nil {
		return err
	}
	if m.dirs[from] {
		return m.renameDir(from, to)
	}
	f, replaced := m.files[from], m.files[to]
	switch {
	case f == nil:
		return fail(OpRename, from, fs.ErrNotExist)
	case f.open > 0:
		return fail(OpRename, from, ErrInUse)
	case from == to:
		return nil
	case replaced != nil && replaced.open > 0:
		return fail(OpRename, to, ErrInUse)
	case replaced != nil:
		m.used -= replaced.taken
	}
	delete(m.files, from)
	m.files[to] = f
	m.renamed = append(m.renamed, change{from: from, to: to, file: f})
	return m.done(OpRename, from)
}

// renameDir is durable at once, like other changes to the set of folders. The caller holds the lock.
func (m *Mem) renameDir(from, to string) error {
	if m.dirs[to] || m.files[to] != nil {
		return fail(OpRename, to, fs.ErrExist)
	}
	for name, f := range m.files {
		if filepath.Dir(name) == from && f.open > 0 {
			return fail(OpRename, name, ErrInUse)
		}
	}
	moved := func(name string) string {
		if filepath.Dir(name) != from {
			return name
		}
		return filepath.Join(to, filepath.Base(name))
	}
	for _, files := range [...]map[string]*inode{m.files, m.durable} {
		for name, f := range maps.Clone(files) {
			delete(files, name)
			files[moved(name)] = f
		}
	}
	for i, c := range m.renamed {
		m.renamed[i].from, m.renamed[i].to = moved(c.from), moved(c.to)
	}
	delete(m.dirs, from)
	m.dirs[to] = true
	return m.done(OpRename, from)
}

func (m *Mem) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = filepath.Clean(name)
	if err := m.begin(OpRemove, name); err != nil {
		return err
	}
	f := m.files[name]
	switch {
	case f != nil && f.open > 0:
		return fail(OpRemove, name, ErrInUse)
	case f != nil:
		m.used -= f.taken
		delete(m.files, name)
		m.renamed = append(m.renamed, change{from: name})
	case !m.dirs[name]:
		return fail(OpRemove, name, fs.ErrNotExist)
	case len(m.list(name)) > 0:
		return fail(OpRemove, name, errors.New("the folder is not empty"))
	default:
		m.makeDurable(name) // its files cannot come back without it
		delete(m.dirs, name)
	}
	return m.done(OpRemove, name)
}

func (m *Mem) List(dir string) ([]Entry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir = filepath.Clean(dir)
	if err := m.begin(OpOpen, dir); err != nil {
		return nil, err
	}
	if !m.isDir(dir) {
		return nil, fail(OpOpen, dir, fs.ErrNotExist)
	}
	return m.list(dir), nil
}

func (m *Mem) list(dir string) []Entry {
	var list []Entry
	for name, f := range m.files {
		if filepath.Dir(name) == dir {
			list = append(list, Entry{Name: filepath.Base(name), Size: int64(len(f.data))})
		}
	}
	for name := range m.dirs {
		if filepath.Dir(name) == dir && name != dir {
			list = append(list, Entry{Name: filepath.Base(name), Dir: true})
		}
	}
	slices.SortFunc(list, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return list
}

func (m *Mem) MakeDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for d := filepath.Clean(dir); !m.isDir(d); d = filepath.Dir(d) {
		if err := m.begin(OpCreate, d); err != nil {
			return err
		}
		if m.files[d] != nil {
			return fail(OpCreate, d, fs.ErrExist)
		}
		if err := m.done(OpCreate, d); err != nil {
			return err
		}
		m.dirs[d] = true
	}
	return nil
}

func (m *Mem) SyncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir = filepath.Clean(dir)
	if err := m.begin(OpSyncDir, dir); err != nil {
		return err
	}
	if !m.isDir(dir) {
		return fail(OpSyncDir, dir, fs.ErrNotExist)
	}
	if m.crashed {
		return m.done(OpSyncDir, dir)
	}
	m.makeDurable(dir)
	return nil
}

// makeDurable does that to the changes of a folder. The caller holds the lock.
func (m *Mem) makeDurable(dir string) {
	m.renamed = slices.DeleteFunc(m.renamed, func(c change) bool {
		here := filepath.Dir(max(c.from, c.to)) == dir // one of the two may be ""
		if here {
			c.apply(m.durable)
		}
		return here
	})
}

func (c change) apply(files map[string]*inode) {
	delete(files, c.from)
	if c.to != "" {
		files[c.to] = c.file
	}
}

func (m *Mem) Lock(dir string) (Lock, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir = filepath.Clean(dir)
	if m.crashed {
		return nil, fail(OpLock, dir, ErrCrashed)
	}
	if m.script != nil {
		if err := m.script(OpLock, dir); err != nil {
			return nil, fail(OpLock, dir, err)
		}
	}
	if !m.isDir(dir) {
		return nil, fail(OpLock, dir, fs.ErrNotExist)
	}
	if m.locked[dir] {
		return nil, &LockedError{Dir: dir}
	}
	m.locked[dir] = true
	return &memLock{m: m, dir: dir}, nil
}

type memLock struct {
	m   *Mem
	dir string
}

func (l *memLock) Held() error {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	if l.m.script != nil {
		if err := l.m.script(OpHeld, l.dir); err != nil {
			return fail(OpHeld, l.dir, err)
		}
	}
	return nil
}

func (l *memLock) Close() error {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	delete(l.m.locked, l.dir)
	return nil
}

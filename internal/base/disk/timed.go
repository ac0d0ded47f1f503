package disk

import (
	"math/rand/v2"
	"sync/atomic"
	"time"
)

const (
	timedMax = 256 // operations that are timed at once; further ones are not
	// timePerByte is what an operation may take for its data before it counts as waiting: 10 MB per second.
	timePerByte = 100 * time.Nanosecond
)

// Timed wraps a file system, and notices operations that do not return. It takes no lock, and concurrent operations
// share no cache line.
type Timed struct {
	fsys  FS
	zero  time.Time
	slots [timedMax]timedSlot
}

// timedSlot belongs to one operation while that is running.
type timedSlot struct {
	due atomic.Int64 // since Timed.zero; 0 while the slot is free
	_   [56]byte
}

// NewTimed wraps fsys.
func NewTimed(fsys FS) *Timed { return &Timed{fsys: fsys, zero: time.Now()} }

// Waiting is the longest time that a running operation has taken so far, beyond what the size of its data explains.
func (t *Timed) Waiting() (longest time.Duration) {
	now := time.Since(t.zero)
	for i := range t.slots {
		if due := t.slots[i].due.Load(); due != 0 {
			longest = max(longest, now-time.Duration(due))
		}
	}
	return longest
}

// begin starts timing an operation that moves so many bytes. The result is nil if all slots are in use.
func (t *Timed) begin(bytes int64) *timedSlot {
	due, first := max(1, int64(time.Since(t.zero))+bytes*int64(timePerByte)), rand.IntN(timedMax)
	for i := range timedMax {
		if s := &t.slots[(first+i)%timedMax]; s.due.CompareAndSwap(0, due) {
			return s
		}
	}
	return nil
}

func (s *timedSlot) end() {
	if s != nil {
		s.due.Store(0)
	}
}

func (t *Timed) Open(name string) (File, error)   { return t.open(name, t.fsys.Open) }
func (t *Timed) Create(name string) (File, error) { return t.open(name, t.fsys.Create) }

func (t *Timed) open(name string, open func(string) (File, error)) (File, error) {
	defer t.begin(0).end()
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	return &timedFile{file: f, t: t}, nil
}

func (t *Timed) Rename(from, to string) error {
	defer t.begin(0).end()
	return t.fsys.Rename(from, to)
}

func (t *Timed) Remove(name string) error {
	defer t.begin(0).end()
	return t.fsys.Remove(name)
}

func (t *Timed) List(dir string) ([]Entry, error) {
	defer t.begin(0).end()
	return t.fsys.List(dir)
}

func (t *Timed) MakeDir(dir string) error {
	defer t.begin(0).end()
	return t.fsys.MakeDir(dir)
}

func (t *Timed) SyncDir(dir string) error {
	defer t.begin(0).end()
	return t.fsys.SyncDir(dir)
}

func (t *Timed) Free(dir string) (int64, error) {
	defer t.begin(0).end()
	return t.fsys.Free(dir)
}

func (t *Timed) Size(dir string) (int64, error) {
	defer t.begin(0).end()
	return t.fsys.Size(dir)
}

func (t *Timed) Lock(dir string) (Lock, error) {
	defer t.begin(0).end()
	l, err := t.fsys.Lock(dir)
	if err != nil {
		return nil, err
	}
	return timedLock{l, t}, nil
}

type timedLock struct {
	Lock
	t *Timed
}

func (l timedLock) Held() error {
	defer l.t.begin(0).end()
	return l.Lock.Held()
}

type timedFile struct {
	file     File
	t        *Timed
	unsynced atomic.Int64 // bytes
}

func (f *timedFile) ReadAt(p []byte, at int64) (int, error) {
	defer f.t.begin(int64(len(p))).end()
	return f.file.ReadAt(p, at)
}

func (f *timedFile) WriteAt(p []byte, at int64) (int, error) {
	defer f.t.begin(int64(len(p))).end()
	f.unsynced.Add(int64(len(p)))
	return f.file.WriteAt(p, at)
}

func (f *timedFile) Close() error {
	defer f.t.begin(f.unsynced.Load()).end() // NFS writes them now
	return f.file.Close()
}

func (f *timedFile) Size() (int64, error) {
	defer f.t.begin(0).end()
	return f.file.Size()
}

func (f *timedFile) Truncate(size int64) error {
	defer f.t.begin(0).end()
	return f.file.Truncate(size)
}

func (f *timedFile) Reserve(size, n int64) error {
	defer f.t.begin(n).end()
	return f.file.Reserve(size, n)
}

func (f *timedFile) Sync() error {
	defer f.t.begin(f.unsynced.Swap(0)).end()
	return f.file.Sync()
}

func (f *timedFile) SyncInPieces() error {
	defer f.t.begin(f.unsynced.Swap(0)).end()
	return f.file.SyncInPieces()
}

package quota

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"sync/atomic"

	"dunlin/internal/base/disk"
)

// Files counts the files that streams have open: a process has a limit, and clients need most of it.
type Files struct {
	disk.FS
	limit int64
	open  atomic.Int64
}

// NewFiles limits the files that streams may have open; 0 means a quarter of the process's limit.
func NewFiles(fsys disk.FS, limit int64) *Files {
	return &Files{FS: fsys, limit: cmp.Or(limit, disk.FilesMax()/4, math.MaxInt64)}
}

type countedFile struct {
	disk.File
	owner *Files
}

func (f *Files) count(file disk.File, err error) (disk.File, error) {
	if err != nil {
		return nil, err
	}
	f.open.Add(1)
	return countedFile{file, f}, nil
}

func (f *Files) Open(name string) (disk.File, error) { return f.count(f.FS.Open(name)) }

func (f *Files) Create(name string) (disk.File, error) { return f.count(f.FS.Create(name)) }

func (f countedFile) Close() error {
	err := f.File.Close()
	if !errors.Is(err, fs.ErrClosed) {
		f.owner.open.Add(-1)
	}
	return err
}

// Scarce reports whether more files are open than the limit allows.
func (f *Files) Scarce() bool { return f.open.Load() > f.limit }

package disk

import (
	"errors"
	"fmt"
	"io"
)

// FS is a file system. Names are paths in the operating system's notation.
type FS interface {
	// Open opens an existing file for reading and writing. The error is fs.ErrNotExist if there is none.
	Open(name string) (File, error)
	// Create creates an empty file. The error is fs.ErrExist if the file exists.
	Create(name string) (File, error)
	// Rename renames a file within its folder, replacing any file that has the new name. Neither may be open, because
	// Windows would refuse. It also renames a folder without subfolders or open files, to a name that is not in use.
	Rename(from, to string) error
	// Remove removes a closed file or an empty folder.
	Remove(name string) error
	// List returns the content of a folder, sorted by name.
	List(dir string) ([]Entry, error)
	// MakeDir creates a folder and its parents durably. It may already exist.
	MakeDir(dir string) error
	// SyncDir makes the list of files in a folder durable.
	SyncDir(dir string) error
	// Free returns how many more bytes can be written to the disk that holds a folder.
	Free(dir string) (int64, error)
	// Size returns the total size of that disk in bytes, or math.MaxInt64 if it is not known.
	Size(dir string) (int64, error)
	// Lock locks a folder for this process until the result is closed or the process ends. The error is a *LockedError
	// if another process has locked it.
	Lock(dir string) (Lock, error)
}

// Lock is a locked folder.
type Lock interface {
	io.Closer
	// Held returns an error if the folder is no longer in its place, because it was removed or hidden by a mount. Open
	// files still accept writes then, but nobody would find them at the next start.
	Held() error
}

// File is an open file.
type File interface {
	io.ReaderAt
	// WriteAt writes at an offset. The file grows if that is past its end. A failed write may have written part of the
	// data. IsFull tells whether the disk is full.
	io.WriterAt
	io.Closer
	Size() (int64, error)
	// Truncate shortens the file, or extends it with zeros that take no space yet.
	Truncate(size int64) error
	// Reserve allocates disk space for n more bytes after size, the current length, and extends the file by them. They
	// read as zeros. The first write to reserved space makes the next Sync more expensive than overwriting does. Not
	// every file system can reserve space.
	Reserve(size, n int64) error
	// Sync makes everything written so far durable, including the length. After an error, the file must not be used to
	// store anything.
	Sync() error
	// SyncInPieces is Sync for a large file that nobody is waiting for: other users of the disk wait for one piece at
	// most, not for the whole file.
	SyncInPieces() error
}

// Entry is a file or folder in a list.
type Entry struct {
	Name string // without the folder
	Size int64  // 0 for a folder
	Dir  bool
}

// LockedError says that another process is using a folder.
type LockedError struct {
	Dir    string
	Holder string // how that process described itself, "" if it cannot be read
}

func (e *LockedError) Error() string {
	holder := e.Holder
	if holder == "" {
		holder = "another process"
	}
	return fmt.Sprintf("folder %s is in use by %s; stop that, or use another folder", e.Dir, holder)
}

// IsFull reports whether an error means that no space is left, on the disk or in the user's quota, or that the process
// cannot open more files. These can be freed, so the operation is worth another try.
func IsFull(err error) bool {
	for _, full := range fullErrors {
		if errors.Is(err, full) {
			return true
		}
	}
	return false
}

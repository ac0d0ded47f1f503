package logfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// ErrClosed is returned by all calls after Close.
var ErrClosed = errors.New("log file is closed")

// filePerm excludes other users of the machine: logs contain names, addresses and, with tracing, payloads.
const filePerm = 0o640

// Options say where lines go and when the file is rotated.
type Options struct {
	Path string
	// SizeLimit is in bytes. The file is rotated after the write that exceeds it. 0 or less means never. Pipes,
	// terminals, /dev/null, and anything else below /dev and /proc are never rotated.
	SizeLimit int64
	// MaxFiles is how many files are kept, including the current one. 0 or less means all.
	MaxFiles int
	// Line formats a line about the file itself, including the line end. It must not write to the file. If nil, the
	// bare text is used.
	Line func(level slog.Level, text string) []byte
	// Fallback gets the lines that cannot be written to the file. nil means os.Stderr.
	Fallback io.Writer
}

// File is an open log file.
type File struct {
	path     string // as given, maybe a link
	line     func(level slog.Level, text string) []byte
	fallback io.Writer
	now      func() time.Time

	mu        sync.Mutex // guards everything below
	file      *os.File   // nil after Close
	real      string     // the path, with links resolved when the file was opened
	regular   bool
	size      int64
	sizeLimit int64
	maxFiles  int
	// rotateAt is the size at which the next rotation is due. After a failed rotation it is raised above sizeLimit, so
	// that a folder without write permission does not cost a system call for every line.
	rotateAt int64
	failing  bool // the last write went to the fallback
	torn     bool // the file ends in the middle of a line
}

// note is a message about the file, logged once the lock is released.
type note struct {
	level slog.Level
	text  string
}

// Open opens the file for appending. If necessary it is created, with mode 0640.
func Open(o Options) (*File, error) {
	f := &File{
		path: o.Path, line: o.Line, fallback: o.Fallback, now: time.Now,
		sizeLimit: o.SizeLimit, maxFiles: o.MaxFiles,
	}
	if f.line == nil {
		f.line = func(_ slog.Level, text string) []byte { return []byte(text + "\n") }
	}
	if f.fallback == nil {
		f.fallback = os.Stderr
	}
	file, err := openAppend(f.path)
	if err != nil {
		return nil, err
	}
	f.adopt(file)
	return f, nil
}

// opened is a newly opened file and its state.
type opened struct {
	*os.File
	real    string
	size    int64
	regular bool
}

func openAppend(path string) (*opened, error) {
	file, err := openFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot open log file: %w", err)
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot look at log file: %w", err), file.Close())
	}
	real := follow(path)
	return &opened{file, real, info.Size(), info.Mode().IsRegular() && !systemPath(real)}, nil
}

// linksMax is how many links the system follows for one name.
const linksMax = 40

// follow resolves a path that may be a symbolic link. It stops at names that belong to the system: /dev/stdout is a
// link too, and may lead to a regular file.
func follow(path string) string {
	for range linksMax {
		to, err := os.Readlink(path)
		if err != nil || systemPath(path) {
			break
		}
		if !filepath.IsAbs(to) {
			// Not filepath.Join: after a link to a folder, ".." leads elsewhere than the text suggests.
			dir, _ := filepath.Split(path)
			to = dir + to
		}
		dir, name := filepath.Split(to)
		if dir, err = filepath.EvalSymlinks(dir); err != nil {
			break
		}
		path = filepath.Join(dir, name)
	}
	return path
}

// systemPath reports whether a name belongs to the system. /dev/stdout may lead to a regular file, and rotating it
// would rename /dev/stdout for everybody.
func systemPath(path string) bool {
	abs, err := filepath.Abs(path)
	return err != nil || strings.HasPrefix(abs, "/dev/") || strings.HasPrefix(abs, "/proc/")
}

// adopt makes file the current one. The caller holds the lock, unless nobody else has f yet.
func (f *File) adopt(o *opened) {
	f.file, f.real, f.size, f.regular = o.File, o.real, o.size, o.regular
	f.rotateAt, f.torn = f.sizeLimit, false
}

// Write appends p, which must consist of whole lines, and rotates the file if it has become too large. If the file
// cannot be written, for example because the disk is full, the line goes to the fallback. The error is ErrClosed, or
// the errors of both the file and the fallback.
func (f *File) Write(p []byte) (int, error) {
	if err := f.write(p, true); err != nil {
		return 0, err
	}
	return len(p), nil
}

// write holds the lock only for the file. Notes and the fallback, which may block, come afterwards.
func (f *File) write(p []byte, mayRotate bool) error {
	f.mu.Lock()
	if f.file == nil {
		f.mu.Unlock()
		return ErrClosed
	}
	written, cause := f.append(p)
	turned := f.failing != (cause != nil)
	f.failing = cause != nil
	var notes []note
	if cause == nil && mayRotate && f.sizeLimit > 0 && f.regular && f.size > f.rotateAt {
		notes = f.rotate()
	}
	f.mu.Unlock()

	if cause != nil {
		return f.fallBack(p[written:], cause, turned)
	}
	if turned {
		notes = append(notes, note{slog.LevelWarn, fmt.Sprintf(
			"Log file %q can be written again; lines in between went to standard error", f.path)})
	}
	// A note never causes a rotation, so this ends even if the limit is smaller than the note.
	var errs []error
	for _, n := range notes {
		errs = append(errs, f.write(f.line(n.level, n.text), false))
	}
	return errors.Join(errs...)
}

func (f *File) fallBack(rest []byte, cause error, first bool) error {
	if first {
		rest = append(f.line(slog.LevelError, fmt.Sprintf(
			"Log file %q cannot be written (%v); lines go to standard error until it can", f.path, cause)), rest...)
	}
	if _, err := f.fallback.Write(rest); err != nil {
		return fmt.Errorf("log file %q: %w; standard error: %w", f.path, cause, err)
	}
	return nil
}

// append writes p to the file and returns how much was written. If an earlier error cut off a line, a line end is
// written first, so that the rest of that line and p cannot be read as one.
func (f *File) append(p []byte) (int, error) {
	if f.torn {
		n, err := f.file.Write([]byte{'\n'})
		f.size += int64(n)
		if err != nil {
			return 0, err
		}
		f.torn = false
	}
	n, err := f.file.Write(p)
	f.size += int64(n)
	if err != nil && n > 0 && p[n-1] != '\n' {
		f.torn = true
	}
	return n, err
}

// SetLimits changes when the file is rotated and how many files are kept. It takes effect at the next write.
func (f *File) SetLimits(sizeLimit int64, maxFiles int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sizeLimit, f.maxFiles, f.rotateAt = sizeLimit, maxFiles, sizeLimit
}

// Reopen closes the file and opens the path again, creating the file if necessary. External tools that have renamed the
// file use this to get a complete one. If it fails, the open file stays in use.
func (f *File) Reopen() error {
	file, err := openAppend(f.path)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		return errors.Join(ErrClosed, file.Close())
	}
	old := f.file
	f.adopt(file)
	if err := old.Close(); err != nil {
		return fmt.Errorf("closing the log file that was open: %w", err)
	}
	return nil
}

// Close closes the file. A second Close returns ErrClosed.
func (f *File) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		return ErrClosed
	}
	file := f.file
	f.file = nil
	if err := file.Close(); err != nil && !errors.Is(err, fs.ErrClosed) {
		return fmt.Errorf("cannot close log file: %w", err)
	}
	return nil
}

package disk

import (
	"errors"
	"fmt"
	"slices"
	"sync"
)

// Tolerant wraps fsys for file systems that cannot sync or lock folders, such as some mounts of NFS, CIFS and FUSE. It
// continues without, and calls warn once for each of the two with the consequences.
func Tolerant(fsys FS, warn func(string)) FS { return &tolerant{FS: fsys, warn: warn} }

type tolerant struct {
	FS
	warn             func(string)
	unsynced, shared sync.Once
}

func unsupported(err error) bool {
	return slices.ContainsFunc(unsupportedErrors, func(e error) bool { return errors.Is(err, e) })
}

func (t *tolerant) withoutSync(dir string, err error) error {
	if !unsupported(err) {
		return err
	}
	t.unsynced.Do(func() {
		t.warn(fmt.Sprintf("The file system of %s cannot sync folders (%v): after a power failure or a crash of the machine, "+
			"files that were made shortly before may be missing, with acknowledged messages. A local disk does not have this limit", dir, err))
	})
	return nil
}

func (t *tolerant) SyncDir(dir string) error { return t.withoutSync(dir, t.FS.SyncDir(dir)) }

func (t *tolerant) MakeDir(dir string) error {
	err := t.FS.MakeDir(dir)
	if unsupported(err) {
		if again := t.FS.MakeDir(dir); again != nil { // it was not the sync that failed
			return again
		}
	}
	return t.withoutSync(dir, err)
}

func (t *tolerant) Lock(dir string) (Lock, error) {
	l, err := t.FS.Lock(dir)
	if !unsupported(err) {
		return l, err
	}
	t.shared.Do(func() {
		t.warn(fmt.Sprintf("The file system of %s cannot lock folders (%v): nothing keeps a second server from using the folder "+
			"at the same time, which destroys the streams in it. Make sure that only one is started", dir, err))
	})
	return unlocked{}, nil
}

// unlocked stands for the lock of a folder that cannot be locked.
type unlocked struct{}

func (unlocked) Close() error { return nil }
func (unlocked) Held() error  { return nil }

package resolver

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/claims"
)

// FolderOptions configure a Folder.
type FolderOptions struct {
	FS  disk.FS
	Dir string
	Log *slog.Logger
	// Limit is the maximum number of files; 0 means none. At the limit, a cache drops the least recently used account,
	// and other folders refuse new ones.
	Limit int
	Cache bool
	TTL   time.Duration // a cache asks others again for accounts that were unused for this long; 0: never
	// Delete allows deletions. They leave a file that ends in .deleted, unless Hard is set.
	Delete, Hard bool
	// Others asks other servers for an account. It is nil if there are none.
	Others func(ctx context.Context, id string) (string, error)
	// Trusts checks a JWT from another server.
	Trusts func(text string) (*claims.Account, error)
}

// Folder stores each account in a file, named like those of nats-server.
type Folder struct {
	o FolderOptions

	mu        sync.Mutex
	files     map[string]*file
	sum       [sha256.Size]byte // over all files
	deletions map[string]deletion
}

type file struct {
	stamp claims.Stamp
	sum   [sha256.Size]byte
	used  time.Time
}

const suffix = ".jwt"

// OpenFolder opens a folder with its accounts. Unreadable files are reported and left unchanged.
func OpenFolder(o FolderOptions) (*Folder, error) {
	f := &Folder{o: o, files: make(map[string]*file)}
	if err := o.FS.MakeDir(o.Dir); err != nil {
		return nil, fmt.Errorf("cannot create the folder of the resolver: %w", err)
	}
	return f, f.Reopen()
}

// Reopen reads the folder again: files may have been added by hand.
func (f *Folder) Reopen() error {
	list, err := f.o.FS.List(f.o.Dir)
	if err != nil {
		return fmt.Errorf("cannot read the folder of the resolver: %w", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.loadDeletions()
	clear(f.files)
	f.sum = [sha256.Size]byte{}
	for _, e := range list {
		id, ok := strings.CutSuffix(e.Name, suffix)
		if !ok {
			continue
		}
		text, err := f.read(id)
		stamp, wrong := claims.ReadStamp(string(text))
		switch {
		case err != nil:
			f.o.Log.Error(fmt.Sprintf("The JWT of account %s cannot be read: %v", id, err))
		case wrong != nil || stamp.Account != id:
			f.o.Log.Error(fmt.Sprintf("%s is damaged: it does not have the JWT of that account", f.path(id)))
		default:
			f.note(id, stamp, string(text))
		}
	}
	return nil
}

func (f *Folder) path(id string) string { return filepath.Join(f.o.Dir, id+suffix) }

// read returns the text of a file, without checking it.
func (f *Folder) read(id string) ([]byte, error) {
	in, err := f.o.FS.Open(f.path(id))
	if err != nil {
		return nil, err
	}
	size, err := in.Size()
	if err = errors.Join(err, in.Close()); err != nil {
		return nil, err
	}
	if size > jwtMax {
		return nil, fmt.Errorf("it has %d bytes; a JWT has at most %d", size, jwtMax)
	}
	return disk.Read(f.o.FS, f.path(id))
}

// note adds a file to the index, or removes it if text is "". The caller holds mu.
func (f *Folder) note(id string, stamp claims.Stamp, text string) {
	toggle := func(sum [sha256.Size]byte) {
		for i := range sum {
			f.sum[i] ^= sum[i]
		}
	}
	if old := f.files[id]; old != nil {
		toggle(old.sum)
		delete(f.files, id)
	}
	if text != "" {
		now := &file{stamp, sha256.Sum256([]byte(text)), time.Now()}
		toggle(now.sum)
		f.files[id] = now
	}
}

// Fetch implements Resolver. If an account is not in the folder, it asks other servers.
func (f *Folder) Fetch(ctx context.Context, id string) (string, error) {
	text, err := f.Get(id)
	if err == nil || f.o.Others == nil {
		return text, err
	}
	if text, err = f.o.Others(ctx, id); err != nil {
		return "", err
	}
	a, err := f.o.Trusts(text)
	if err != nil {
		return "", err
	}
	if a.Subject != id {
		return "", fmt.Errorf("another server answers with the JWT of account %s", a.Subject)
	}
	if _, err := f.Merge(a); errors.Is(err, ErrDeleted) {
		return "", ErrUnknown
	} else if err != nil { // a full disk must not keep users out
		f.o.Log.Error(fmt.Sprintf("Cannot store the JWT of account %s: %v", id, err))
	}
	return text, nil
}

// Get is Fetch without asking other servers.
func (f *Folder) Get(id string) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	known := f.files[id]
	if known == nil || f.o.Cache && f.o.TTL > 0 && time.Since(known.used) > f.o.TTL {
		return "", ErrUnknown
	}
	text, err := f.read(id)
	if err == nil && sha256.Sum256(text) != known.sum {
		err = errors.New("its content has changed")
	}
	if err != nil {
		f.o.Log.Error(fmt.Sprintf("%s cannot be used, and other servers are asked instead: %v", f.path(id), err))
		f.note(id, claims.Stamp{}, "")
		return "", ErrUnknown
	}
	known.used = time.Now()
	return string(text), nil
}

// HasFile reports whether an account may have a file, even one that is damaged or cannot be read.
func (f *Folder) HasFile(id string) bool {
	_, err := f.read(id)
	return !errors.Is(err, fs.ErrNotExist)
}

// ErrOlder refuses an update by a JWT that was issued before the current one.
var ErrOlder = errors.New("the account has a JWT that was issued later")

// Put stores a JWT sent by an administrator. It must not be older than the current one. twin reports that it has
// replaced another JWT issued in the same second.
func (f *Folder) Put(a *claims.Account) (twin bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old := f.files[a.Subject]; old != nil {
		if old.stamp.Issued > a.IssuedAt {
			return false, ErrOlder
		}
		twin = old.stamp.Issued == a.IssuedAt && old.stamp != a.Stamp()
	}
	if f.dead(a.Stamp()) {
		d := f.deletions[a.Subject]
		d.Void = true
		if err := f.noteDeletion(a.Subject, d); err != nil {
			return false, err
		}
	}
	return twin, f.write(a)
}

// Merge stores a JWT from another server if it is newer, and reports whether it was.
func (f *Folder) Merge(a *claims.Account) (newer bool, err error) {
	return f.merge(a, claims.Stamp.Newer)
}

// Settle stores a JWT from another server if all servers prefer it to the one here, and reports whether they do.
func (f *Folder) Settle(a *claims.Account) (preferred bool, err error) {
	return f.merge(a, claims.Stamp.Prevails)
}

func (f *Folder) merge(a *claims.Account, replaces func(s, old claims.Stamp) bool) (replaced bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old := f.files[a.Subject]; old != nil && !replaces(a.Stamp(), old.stamp) {
		old.used = time.Now()
		return false, nil
	}
	if f.dead(a.Stamp()) {
		return false, ErrDeleted
	}
	return true, f.write(a)
}

// Wants reports whether the JWT described by s is newer than the one here.
func (f *Folder) Wants(s claims.Stamp) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.files[s.Account]
	return !f.dead(s) && (old == nil || s.Newer(old.stamp))
}

// write replaces the file of an account atomically: after a crash, it contains either the old text or the new one. The
// caller holds mu.
func (f *Folder) write(a *claims.Account) error {
	if f.files[a.Subject] == nil && f.o.Limit > 0 && len(f.files) >= f.o.Limit {
		if !f.o.Cache {
			return fmt.Errorf("the folder has %d accounts, which is its limit", len(f.files))
		}
		if err := f.drop(); err != nil {
			return err
		}
	}
	if err := disk.Replace(f.o.FS, f.path(a.Subject), []byte(a.Text)); err != nil {
		return err
	}
	f.note(a.Subject, a.Stamp(), a.Text)
	return nil
}

// drop removes the least recently used account. The caller holds mu.
func (f *Folder) drop() error {
	oldest := ""
	for id, one := range f.files {
		if oldest == "" || one.used.Before(f.files[oldest].used) {
			oldest = id
		}
	}
	if err := disk.Remove(f.o.FS, f.path(oldest)); err != nil {
		return err
	}
	f.note(oldest, claims.Stamp{}, "")
	return nil
}

// Delete removes an account. The request was signed at the time at, in seconds since 1970, and is stored for servers
// that have missed it. If it is repeated after the account was restored, it has no effect, and void is true.
func (f *Folder) Delete(id, request string, at int64) (void bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if d := f.deletions[id]; d.Void && at <= d.At {
		return true, nil
	}
	old := f.files[id]
	if old != nil && old.stamp.Issued > at {
		return false, ErrChanged
	}
	if !f.o.Cache && at >= f.deletions[id].At { // another server may repeat an earlier request
		err = f.noteDeletion(id, deletion{At: at, Request: request})
	}
	if old == nil || err != nil {
		return false, err
	}
	if f.o.Hard || f.o.Cache {
		err = disk.Remove(f.o.FS, f.path(id))
	} else if err = f.o.FS.Rename(f.path(id), f.path(id)+".deleted"); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err == nil {
		f.note(id, claims.Stamp{}, "")
	}
	return false, err
}

// Deletes reports whether operators may delete accounts.
func (f *Folder) Deletes() bool { return f.o.Delete || f.o.Cache }

// IsCache reports whether the folder contains only some of the accounts.
func (f *Folder) IsCache() bool { return f.o.Cache }

// Accounts returns the accounts whose JWTs have not expired.
func (f *Folder) Accounts() (ids []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now().Unix()
	for id, one := range f.files {
		if one.stamp.Expires == 0 || one.stamp.Expires > now {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, cmp.Compare[string])
	return ids
}

// Sum returns a checksum of all JWTs, calculated like in nats-server.
func (f *Folder) Sum() [sha256.Size]byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sum
}

package store

import (
	"context"
	"errors"
	"io/fs"

	"dunlin/internal/base/disk"
)

// FindDamage reads the last checkpoint of a store that is not in use, with all its messages, and returns the damaged
// files. Without an intact state, segments cannot be verified. It changes nothing.
func FindDamage(ctx context.Context, opts Options) (names []string, err error) {
	list, err := opts.FS.List(opts.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	state, segments := indexFiles(list)
	if err != nil || state == 0 {
		return nil, err
	}
	s := newStore(opts)
	defer s.Close()
	if err := s.readState(state, &Saved{}); err != nil {
		return appendDamaged(nil, err)
	}
	for i, g := range s.segments {
		if names, err = appendDamaged(names, verifySegment(ctx, s, i, g, segments)); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// verifySegment returns the first error in a segment.
func verifySegment(ctx context.Context, s *Store, i int, g *segment, found map[uint64]int64) error {
	if err := s.openSegment(i, g, found); err != nil {
		return err
	}
	if err := s.load(g); err != nil {
		return err
	}
	loss, err := s.checkRecords(ctx, g, func(int64) {})
	return errors.Join(err, loss.Err)
}

// appendDamaged appends the file that an error is about. An error that may pass is returned instead.
func appendDamaged(names []string, err error) ([]string, error) {
	var damage *DamageError
	var fault *fs.PathError
	switch {
	case errors.As(err, &damage):
		return append(names, damage.File), nil
	case errors.As(err, &fault) && !disk.IsFull(err):
		return append(names, fault.Path), nil
	}
	return names, err
}

// SetAside renames the files from FindDamage, and the one that an error reports as damaged, so that they are kept when a
// copy replaces the store. The store has to be closed. The result has the new names.
func SetAside(opts Options, names []string, why error) (kept []string, err error) {
	if damage := new(DamageError); errors.As(why, &damage) && damage.File != opts.Dir {
		names = append(names, damage.File)
	}
	for _, name := range names {
		aside, err := disk.SetAside(opts.FS, name, AsideSuffix)
		if err != nil {
			return kept, err
		}
		if aside != "" {
			kept = append(kept, aside)
		}
	}
	return kept, nil
}

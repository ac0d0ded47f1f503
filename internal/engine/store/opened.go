package store

import (
	"errors"
	"io/fs"
	"slices"

	"dunlin/internal/base/disk"
)

// filesMax is how many full segments may have open files, so that even a long stream needs few of the files that a
// process may open.
const filesMax = 4

// fileOf opens the file of a segment, if it is not open. It returns nil for segments in memory.
func (s *Store) fileOf(g *segment) (disk.File, error) {
	if g.file == nil && s.opts.FS != nil {
		f, err := s.opts.FS.Open(s.path(g.number))
		if errors.Is(err, fs.ErrNotExist) {
			return nil, s.damage(g, 0, errors.New("the file is missing"))
		}
		if err != nil {
			return nil, err
		}
		g.file = f
	}
	s.keepOpen(g)
	return g.file, nil
}

// keepOpen closes the files that have not been used for the longest time. A file that was written to stays open until
// it is synced, because only then is an error of the disk certain to be reported.
func (s *Store) keepOpen(g *segment) {
	if n := len(s.opened); n > 0 && s.opened[n-1] == g || g.file == nil {
		return
	}
	s.notOpen(g)
	s.opened = append(s.opened, g)
	for i := 0; i < len(s.opened)-1 && len(s.opened) > filesMax; {
		if old := s.opened[i]; !old.sealed || old.unsync || old.syncing || old.held {
			i++
		} else {
			old.file.Close()
			old.file = nil
			s.opened = slices.Delete(s.opened, i, i+1)
		}
	}
}

func (s *Store) notOpen(g *segment) {
	if i := slices.Index(s.opened, g); i >= 0 {
		s.opened = slices.Delete(s.opened, i, i+1)
	}
}

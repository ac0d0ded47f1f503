package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// ErrDamaged matches the errors for a file that does not contain what was written to it.
var ErrDamaged = errors.New("a file is damaged")

type damage struct{ error }

func (damage) Is(target error) bool { return target == ErrDamaged }

// Damaged returns an error that matches ErrDamaged.
func Damaged(format string, args ...any) error { return damage{fmt.Errorf(format, args...)} }

// versionsAhead is how much newer than this program a format may be. A higher number is more likely a flipped bit.
const versionsAhead = 3

// WrongMagic returns the error for a file that is too short, or does not begin with a magic such as "name 1\n". It counts
// as damage unless the file has one of the next versions.
func WrongMagic(path string, text []byte, magic string) error {
	err := fmt.Errorf("%s does not begin with %q: another version of dunlin has written it, or it is damaged", path, magic)
	name := strings.TrimRight(magic, "0123456789\n")
	version, _ := strconv.Atoi(strings.TrimSpace(magic[len(name):])) // 0 if it has none
	for ahead := range versionsAhead {
		if bytes.HasPrefix(text, fmt.Appendf(nil, "%s%d\n", name, version+1+ahead)) {
			return err
		}
	}
	return damage{err}
}

// SetAside gives a file, or a folder without subfolders, an unused name that ends with suffix, and returns that name. It
// returns "" if there is no such file.
func SetAside(fsys FS, path, suffix string) (string, error) {
	dir, name := filepath.Dir(path), filepath.Base(path)
	list, err := fsys.List(dir)
	exists := func(name string) bool { return slices.ContainsFunc(list, func(e Entry) bool { return e.Name == name }) }
	if errors.Is(err, fs.ErrNotExist) || err == nil && !exists(name) {
		return "", nil
	}
	aside := name + suffix
	for n := 2; exists(aside); n++ {
		aside = fmt.Sprint(name, ".", n, suffix)
	}
	aside = filepath.Join(dir, aside)
	if err == nil {
		err = fsys.Rename(path, aside)
	}
	if err == nil {
		err = fsys.SyncDir(dir)
	}
	return aside, err
}

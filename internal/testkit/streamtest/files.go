package streamtest

import (
	"bytes"
	"path/filepath"
	"testing"

	"dunlin/internal/base/disk"
)

// EachFile calls do for every file below dir.
func EachFile(t *testing.T, fs disk.FS, dir string, do func(name string, content []byte)) {
	t.Helper()
	list, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list {
		name := filepath.Join(dir, e.Name)
		if e.Dir {
			EachFile(t, fs, name, do)
			continue
		}
		content, err := disk.Read(fs, name)
		if err != nil {
			t.Fatal(err)
		}
		do(name, content)
	}
}

// MessagesContain reports whether any message file on a disk contains text.
func MessagesContain(t *testing.T, fs *disk.Mem, text string) (found bool) {
	t.Helper()
	dirs, err := fs.List("js/messages")
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs {
		list, _ := fs.List(filepath.Join("js/messages", dir.Name))
		for _, entry := range list {
			content, err := disk.Read(fs, filepath.Join("js/messages", dir.Name, entry.Name))
			if err != nil {
				t.Fatal(err)
			}
			found = found || bytes.Contains(content, []byte(text))
		}
	}
	return found
}

package testkit

import (
	"os"
	"path/filepath"
	"testing"
)

// Output calls run with a file in place of the terminal, and returns what it has printed and its error.
func Output(t testing.TB, run func(out *os.File) error) (string, error) {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	failed := run(out)
	text, err := os.ReadFile(out.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(text), failed
}

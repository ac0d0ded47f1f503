package server_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"dunlin/internal/testkit/short"
)

// TestReleasedPrograms: programs that embed the server still compile and run as when they were written.
func TestReleasedPrograms(t *testing.T) {
	short.Skip(t, "it compiles and links four programs")
	t.Parallel()
	programs, err := filepath.Glob("testdata/programs/*/*.go")
	if err != nil || len(programs) == 0 {
		t.Fatalf("%d programs, %v", len(programs), err)
	}
	for _, file := range programs {
		dir := "./" + filepath.Dir(file)
		t.Run(filepath.Base(dir), func(t *testing.T) {
			t.Parallel()
			args := []string{"run", "-ldflags=-s", dir} // links faster without symbols
			if filepath.Base(file) != "main.go" {
				args = []string{"test", "-vet=off", "-count=1", dir}
			}
			cmd := exec.CommandContext(t.Context(), "go", args...)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

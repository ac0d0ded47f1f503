package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dunlin/internal/engine/jetstream"
)

// TestCheckStore checks folders written by earlier versions.
func TestCheckStore(t *testing.T) {
	packs, err := filepath.Glob("testdata/streams-*.tar.s2")
	if err != nil || len(packs) == 0 {
		t.Fatalf("no folders: %v", err)
	}
	for _, pack := range packs {
		t.Run(filepath.Base(pack), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			unpack(t, pack, dir)
			text, err := runCommand(t, "check-store", "--json", dir)
			if err != nil {
				t.Fatal(err, text)
			}
			var found jetstream.Checked
			if err := json.Unmarshal([]byte(text), &found); err != nil {
				t.Fatal(err)
			}
			if found.Damaged() || len(found.Streams) < 5 || found.Bytes == 0 {
				t.Errorf("%s", text)
			}
			files, err := filepath.Glob(filepath.Join(dir, "streams/messages/*/*.state"))
			if err != nil || len(files) == 0 {
				t.Fatalf("no checkpoint: %v", err)
			}
			if err := os.Truncate(files[0], 30); err != nil {
				t.Fatal(err)
			}
			text, err = runCommand(t, "check-store", dir)
			if err == nil || !strings.Contains(text, files[0]) {
				t.Errorf("a checkpoint that was cut off: %v\n%s", err, text)
			}
		})
	}
}

// TestRepairStore repairs a truncated segment.
func TestRepairStore(t *testing.T) {
	packs, err := filepath.Glob("testdata/streams-*.tar.s2")
	if err != nil || len(packs) == 0 {
		t.Fatalf("no folders: %v", err)
	}
	dir := t.TempDir()
	unpack(t, packs[len(packs)-1], dir)
	segments, err := filepath.Glob(filepath.Join(dir, "streams/messages/*/*.seg"))
	if err != nil || len(segments) == 0 {
		t.Fatalf("no segments: %v", err)
	}
	if err := os.Truncate(segments[0], 30); err != nil {
		t.Fatal(err)
	}
	if text, err := runCommand(t, "check-store", dir); err == nil || !strings.Contains(text, segments[0]+" is damaged") {
		t.Errorf("damaged: %v\n%s", err, text)
	}
	text, err := runCommand(t, "check-store", "--repair", dir)
	if err != nil || !strings.Contains(text, " lost; ") || !strings.Contains(text, segments[0]+".damaged is a damaged file") {
		t.Errorf("repaired: %v\n%s", err, text)
	}
	if text, err := runCommand(t, "check-store", dir); err != nil || strings.Contains(text, "lost") {
		t.Errorf("afterwards: %v\n%s", err, text)
	}
}

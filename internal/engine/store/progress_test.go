package store

import (
	"encoding/hex"
	"errors"
	"testing"

	"dunlin/internal/base/disk"
)

// savedCopy is an unfinished copy of the owner 7 since command 42, with one message, as the first version has saved it.
var savedCopy = map[string]string{
	"0000000100000000.copy": "64756e6c696e2073747265616d20737461746520320ad0706172742900000013ddce3427982a8180808010012301010101818080801001010123000123230000010000010001010001610107",
	"0000000100000001.seg":  "2300000033c560ec0100000000000000010000000000000001000000000061626f6479",
}

// TestResumeASavedCopy: only its owner gets it. For any other, it is removed.
func TestResumeASavedCopy(t *testing.T) {
	opts := Options{FS: disk.NewMem(), Dir: "s"}
	for name, text := range savedCopy {
		content, err := hex.DecodeString(text)
		if err := errors.Join(err, opts.FS.MakeDir("s"), disk.Replace(opts.FS, "s/"+name, content)); err != nil {
			t.Fatal(err)
		}
	}
	s, since, err := Resume(opts, 7)
	if s == nil || since != 42 {
		t.Fatalf("since %d: %v", since, err)
	}
	if m, _, err := s.Load(1); err != nil || string(m.Body) != "body" {
		t.Errorf("%+v: %v", m, err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s, _, err = Resume(opts, 8)
	if left, _ := opts.FS.List("s"); s != nil || err != nil || len(left) > 0 {
		t.Errorf("another owner finds the copy, or leaves %v: %v", left, err)
	}
}

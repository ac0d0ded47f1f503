package vault

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/short"
)

// write creates files in a folder and one below it, as for streams.
func write(t *testing.T, fsys disk.FS) map[string]string {
	t.Helper()
	must(t, fsys.MakeDir("/d/messages"))
	texts := map[string]string{}
	for i := range 12 {
		name := fmt.Sprintf("/d/%s%d", []string{"", "messages/"}[i%2], i)
		texts[name] = strings.Repeat("plain text ", i*i*300)
		must(t, disk.Replace(fsys, name, []byte(texts[name])))
	}
	return texts
}

func wantTexts(t *testing.T, fsys disk.FS, texts map[string]string) {
	t.Helper()
	for name, want := range texts {
		if got, err := disk.Read(fsys, name); err != nil || string(got) != want {
			t.Fatalf("%s has %d bytes, %v; want %d", name, len(got), err, len(want))
		}
	}
}

// plainFiles returns the number of files that can be read without a key.
func plainFiles(t *testing.T, under disk.FS, texts map[string]string) (n int) {
	t.Helper()
	for name := range texts {
		text, err := disk.Read(under, name)
		must(t, err)
		if bytes.Contains(text, []byte("plain")) {
			n++
		}
	}
	return n
}

// TestKeysChange changes from plain files to one key, to another, and back, with a power failure at each step.
func TestKeysChange(t *testing.T) {
	steps := []Keys{{Now: "one"}, {Now: "two", Previous: "one"}, {Previous: "two"}}
	for crashAt := 1; ; crashAt += short.Stride() {
		under := folder(t)
		texts := write(t, under)
		crashes := 0
		for i, keys := range steps {
			under.CrashAt(under.Changes() + crashAt)
			v, err := Open(under, "/d", keys, func(string) {})
			if err != nil {
				crashes++
				under = under.Restart(uint64(crashAt))
				v = open(t, under, keys)
			} else {
				under.CrashAt(0)
			}
			wantTexts(t, v, texts)
			if plain, want := plainFiles(t, under, texts), []int{0, 0, 11}[i]; plain != want {
				t.Fatalf("crash at %d, step %d: %d plain files, want %d", crashAt, i, plain, want)
			}
		}
		if crashes == 0 {
			return
		}
	}
}

// TestProgressSaysWhatChanges: a change of key is not reported as the encryption of plain files.
func TestProgressSaysWhatChanges(t *testing.T) {
	under := folder(t)
	texts := write(t, under)
	for _, step := range []struct {
		keys Keys
		want string
	}{
		{Keys{Now: "one"}, "are encrypted now"},
		{Keys{Now: "two", Previous: "one"}, "have the new key"},
		{Keys{Previous: "two"}, "are decrypted now"},
	} {
		var last string
		v, err := Open(under, "/d", step.keys, func(line string) { last = line })
		must(t, err)
		if !strings.Contains(last, step.want) {
			t.Errorf("%q, want %q", last, step.want)
		}
		wantTexts(t, v, texts)
	}
}

func TestWrongKeyChangesNothing(t *testing.T) {
	under := folder(t)
	v := open(t, under, Keys{Now: "right"})
	texts := write(t, v)
	before := under.Changes()
	for want, keys := range map[string]Keys{
		"Set key in the jetstream block": {},
		"neither key nor prev_key":       {Now: "wrong", Previous: "wrong, too"},
	} {
		if _, err := Open(under, "/d", keys, func(string) {}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	if under.Changes() != before {
		t.Error("the folder was changed")
	}
	wantTexts(t, open(t, under, Keys{Now: "right", Previous: "wrong"}), texts)
}

func TestDamagedHead(t *testing.T) {
	under := folder(t)
	v := open(t, under, Keys{Now: "one"})
	texts := write(t, v)
	f, err := under.Open("/d/10")
	must(t, err)
	_, err = f.WriteAt([]byte{1, 2, 3}, int64(sealedAt))
	must(t, err)
	must(t, f.Close())
	delete(texts, "/d/10")
	v = open(t, under, Keys{Now: "two", Previous: "one"}) // this continues with the other files
	wantTexts(t, v, texts)
	if _, err := v.Open("/d/10"); err == nil || !strings.Contains(err.Error(), "/d/10") {
		t.Errorf("got %v, want an error that names the file", err)
	}
}

package clustersim

import (
	"bytes"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

func (w operator) isExpendable(m *machine) bool {
	return !slices.ContainsFunc(w.streams, func(s *stream) bool { return s.dependsOn(m) })
}

// expendable returns a server that does not have the only replica of a stream. If there is none, a stream gets more.
func (w operator) expendable() *machine {
	for {
		if list := slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return !w.isExpendable(m) }); len(list) > 0 {
			return pick(w.random, list)
		}
		s := w.streams[slices.IndexFunc(w.streams, func(s *stream) bool { return s.replicas == 1 })]
		w.note("%s gets three replicas", s.name)
		w.mustCall("STREAM.UPDATE."+s.name, s.configuration(3, ""))
		w.awaitHealth()
	}
}

func (w operator) emptyDisk() {
	m := w.expendable()
	w.strike(m, afterFault, "the disk is lost", m.kill)
	w.wait(w.between(0, 5*time.Second))
	m.disk = disk.NewMem()
	w.start(m)
}

// lossInStorm disturbs a repair.
func (w operator) lossInStorm() {
	if w.random.IntN(2) == 0 {
		w.emptyDisk()
	} else {
		w.damage()
	}
	w.wait(w.between(0, 5*time.Second))
	w.storm()
}

// damage flips a bit in any file, truncates or deletes it, or deletes its folder.
func (w operator) damage() {
	m := w.expendable()
	w.strike(m, afterFault, "kill -9", m.kill)
	files := map[string][]byte{}
	streamtest.EachFile(w.t, m.disk, storeDir, func(name string, content []byte) {
		if content = bytes.TrimRight(content, "\x00"); len(content) > 0 && !strings.Contains(name, "damaged") {
			files[name] = content
		}
	})
	folders := map[string][]string{} // so that many segments do not crowd out the small files
	for _, name := range slices.Sorted(maps.Keys(files)) {
		folders[filepath.Dir(name)] = append(folders[filepath.Dir(name)], name)
	}
	folder := pick(w.random, []string{storeDir, filepath.Join(storeDir, "journal"), pickName(w.random, folders), pickName(w.random, folders)})
	name := pick(w.random, folders[folder])
	at := w.random.IntN(len(files[name]))
	switch w.random.IntN(5) {
	case 0:
		w.note("%s is deleted", name)
		w.must(m.disk.Remove(name))
	case 1:
		w.note("the files in %s are deleted", folder)
		for _, name := range folders[folder] {
			w.must(m.disk.Remove(name))
		}
	case 2:
		w.note("%s is truncated to %d of %d bytes", name, at, len(files[name]))
		w.edit(m.disk, name, func(f disk.File) error { return f.Truncate(int64(at)) })
	default:
		w.note("a bit of byte %d of %d in %s is flipped", at, len(files[name]), name)
		w.edit(m.disk, name, func(f disk.File) error {
			_, err := f.WriteAt([]byte{files[name][at] ^ 1<<w.random.IntN(8)}, int64(at))
			return err
		})
	}
	w.start(m)
}

func (w operator) edit(fs disk.FS, name string, change func(disk.File) error) {
	f, err := fs.Open(name)
	w.must(err)
	w.must(errors.Join(change(f), f.Sync(), f.Close()))
}

// snapshot copies the disk of a running server at one moment.
func (w operator) snapshot(m *machine) *disk.Mem {
	w.note("a snapshot of %s is taken", m)
	synctest.Wait()
	copied := disk.NewMem()
	streamtest.EachFile(w.t, m.disk, storeDir, func(name string, content []byte) {
		w.must(copied.MakeDir(filepath.Dir(name)))
		w.must(disk.Replace(copied, name, content))
	})
	return copied
}

func (w operator) oldSnapshot() {
	m := w.expendable()
	old := w.snapshot(m)
	w.wait(w.between(2*time.Second, 15*time.Second))
	w.awaitHealth()
	w.strike(m, afterFault, "restored from the snapshot", m.kill)
	m.disk = old
	w.outage()
	w.start(m)
}

// forgottenMessages lets a server that is restored from a snapshot meet one that has fallen behind, while those that have
// the messages since then are down.
func (w operator) forgottenMessages() {
	restored := w.expendable()
	behind, old := pick(w.random, w.except(restored)), w.snapshot(restored)
	w.wait(w.between(2*time.Second, 5*time.Second))
	w.expectNothing()
	w.separate([]*machine{behind}, w.except(behind))
	w.wait(w.between(3*time.Second, 8*time.Second))
	w.note("all but %s lose power, and %s is restored from the snapshot", behind, restored)
	for _, m := range w.except(behind) {
		m.powerOff()
		w.net.Reset(m.addr, behind.addr)
	}
	restored.disk = old
	w.resume()
	w.start(restored)
	w.outage()
	w.start(w.except(behind, restored)...)
}

// clone starts a copy of a running server on another machine, under its name or a new one.
func (w operator) clone() {
	m := w.expendable()
	c := w.newMachine(pick(w.random, []string{m.name, "clone"}), len(w.machines))
	for _, other := range w.machines {
		w.net.SetDelay(c.addr, other.addr, w.between(w.roundTrip/4, w.roundTrip/2))
	}
	c.disk = w.snapshot(m)
	w.wait(w.between(0, 5*time.Second))
	w.expectWithout(m, afterFault)
	defer c.kill()
	w.start(c)
	w.outage()
	w.note("the clone is stopped")
}

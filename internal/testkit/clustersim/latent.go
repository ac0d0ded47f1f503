package clustersim

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"dunlin/internal/base/disk"
	"dunlin/internal/testkit/streamtest"
)

// latentDamage flips a bit in a stored message, and lets a new consumer be the first to find it.
func (w operator) latentDamage() {
	w.awaitMoves()
	s := pick(w.random, w.streams[:2]) // they keep all messages
	if len(s.hosts) < 3 {
		return
	}
	w.outage() // messages take a while to reach the segments
	m := pick(w.random, s.hosts)
	w.strike(m, afterFault, "rolling restart", m.stop)
	segments := map[string][]byte{}
	streamtest.EachFile(w.t, m.disk, storeDir, func(name string, content []byte) {
		if strings.HasSuffix(name, ".seg") && bytes.Contains(content, []byte(s.name+"."+jobs)) {
			segments[name] = content
		}
	})
	if names := slices.Sorted(maps.Keys(segments)); len(names) > 0 {
		name := pick(w.random, names)
		at := bytes.Index(segments[name], []byte(s.name+"."+jobs))
		w.note("a bit of byte %d in %s is flipped", at, name)
		w.edit(m.disk, name, func(f disk.File) error {
			_, err := f.WriteAt([]byte{segments[name][at] ^ 1}, int64(at))
			return err
		})
	}
	w.start(m)
	w.awaitHealth()
	s.readFrom(m)
}

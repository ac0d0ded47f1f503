package jetstream

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"path/filepath"
	"time"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// A server removes a stream's files only when a command of the meta group has deleted or moved its replica. Any other
// stream that conflicts with the metadata is set aside: it keeps its files, and is served again once the conflict has
// ended.

// registerWarnAfter is how long a stream of this server may be missing from the metadata before that is reported.
const registerWarnAfter = 10 * time.Second

// registerOwn adds to the metadata the streams that this server had before it joined the group. A stream is set aside if
// another one has its number, name or subjects.
func (rc *reconciler) registerOwn(ctx context.Context, g *metagroup.Group) error {
	if rc.member.WasRemoved() || g.IsRemoved(rc.env.Net.Self) {
		return nil
	}
	for _, a := range rc.catalog.Unlisted() {
		if g.Stream(a.ID) != nil || a.Aside != "" && !g.Upgraded() {
			continue
		}
		if err := rc.registerStream(ctx, g, a); err != nil {
			return fmt.Errorf("stream %q of account %q: %w", a.Config.Name, a.Account, err)
		}
	}
	return nil
}

// registerStream adds a local stream to the metadata.
func (rc *reconciler) registerStream(ctx context.Context, g *metagroup.Group, own *meta.Assignment) error {
	if own.Aside == meta.AsideCopied {
		return rc.changeUnlisted(own, rc.renumber)
	}
	mine := *own
	mine.Replicas, mine.Aside = []meta.ReplicaRef{{Number: metagroup.RandomNode(), Server: rc.env.Net.Self}}, ""
	err := g.Propose(ctx, &meta.Command{Stream: &mine})
	switch {
	case errors.Is(err, meta.ErrDeleted) && g.Stream(own.ID) == nil: // the cluster has deleted another copy of it
		return rc.changeUnlisted(own, rc.renumber)
	case !errors.Is(err, jsapi.ErrStreamNameExist) && !errors.Is(err, jsapi.ErrStreamSubjectOverlap):
		return err
	case g.Upgraded():
		return g.Propose(ctx, &meta.Command{Import: &meta.Import{Streams: []*meta.Assignment{&mine}}})
	}
	mine.Replicas, mine.Aside = nil, err.Error() // the metadata will list it once all servers run this version
	return rc.changeUnlisted(own, func(*meta.Assignment) error { return rc.setAside(&mine) })
}

// changeUnlisted calls change while it holds changing, unless the assignment has been replaced in the catalog.
func (rc *reconciler) changeUnlisted(own *meta.Assignment, change func(*meta.Assignment) error) error {
	rc.changing.Lock()
	defer rc.changing.Unlock()
	if rc.catalog.Get(own.ID) != own {
		return nil
	}
	return change(own)
}

// setAside keeps a stream's data, but no longer serves it. The caller holds changing.
func (rc *reconciler) setAside(want *meta.Assignment) error {
	rc.closeStream(want.ID)
	rc.log.Error(fmt.Sprintf("Stream %q of account %q is kept on this server, and not served: %s. Its files are in %s. Change or delete the other stream to use this one again",
		want.Config.Name, want.Account, want.Aside, catalog.MessagesDir(rc.o.Dir, want.ID)))
	return rc.catalog.Put(rc.member.Group().Stamp(*want))
}

// renumber turns a local copy into a stream of its own, with one replica and another number. registerOwn then adds it to
// the metadata. Each step can be repeated after an error or a crash. The caller holds changing.
//
//  1. The catalog marks the stream, so that it is not served after a restart.
//  2. Its files are completed from the log, and its directory is renamed.
//  3. The catalog gets the new assignment, and loses the old one.
func (rc *reconciler) renumber(have *meta.Assignment) error {
	config := *have.Config
	config.Replicas = 1
	if have.InitialVoters != nil {
		config.Storage = jsapi.FileStorage // without a group, a stream in memory would not read its files
	}
	next := &meta.Assignment{ID: rc.renumberedID(have), Account: have.Account, Created: have.Created, Config: &config, Aside: "it is a second copy"}
	err := rc.moveFiles(have, next.ID)
	if err == nil && rc.catalog.Get(next.ID) == nil {
		err = rc.catalog.Put(next)
	}
	if err == nil {
		delete(rc.unopened, have.ID)
		err = rc.discard(have)
	}
	if err != nil {
		return fmt.Errorf("stream %q of account %q differs from the cluster's copy and cannot be set aside yet; nothing was deleted, and the server will retry: %w", config.Name, have.Account, err)
	}
	rc.log.Error(fmt.Sprintf("Stream %q of account %q was set aside as a separate stream, because the cluster knows another copy of it; was this server's store_dir copied? "+
		"Its files are in %s. It is served when no other stream has its name or subjects: to use it, back up the other stream and delete that", config.Name, have.Account, catalog.MessagesDir(rc.o.Dir, next.ID)))
	return nil
}

// renumberedID is the number that renumber gives to a stream. It is the same for every attempt, and differs between
// copies.
func (rc *reconciler) renumberedID(have *meta.Assignment) journal.ID {
	h, mine := fnv.New64a(), meta.ReplicaRef{Server: rc.env.Net.Self}
	if listed := have.ReplicaOn(mine.Server); listed != nil {
		mine = *listed
	}
	_ = binary.Write(h, binary.LittleEndian, []uint64{uint64(have.ID), uint64(mine.Server), uint64(mine.Number)}) // a hash never fails
	return journal.ID(h.Sum64() | 1<<63)                                                                          // the lowest numbers are reserved
}

// moveFiles takes the first two steps of renumber.
func (rc *reconciler) moveFiles(have *meta.Assignment, to journal.ID) error {
	if have.Aside != meta.AsideCopied {
		marked := *have
		marked.Aside = meta.AsideCopied
		if err := rc.catalog.Put(&marked); err != nil {
			return err
		}
	}
	dir := catalog.MessagesDir(rc.o.Dir, to)
	_, err := rc.o.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = rc.closeAfter(have, func(r *replica.Replica) error {
			if err := r.Detach(); err != nil {
				return err
			}
			return r.Flush()
		})
		if err == nil {
			err = rc.o.FS.Rename(catalog.MessagesDir(rc.o.Dir, have.ID), dir)
		}
	}
	if err != nil {
		return err
	}
	return rc.o.FS.SyncDir(filepath.Dir(dir))
}

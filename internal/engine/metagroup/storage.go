package metagroup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
)

const (
	metaFile  = "roster"
	metaMagic = "dunlin roster 1\n"
)

// savedState is the content of the file.
type savedState struct {
	Group   journal.ID         `json:"group"`
	At      journal.Position   `json:"at"`
	Members *consensus.Members `json:"members"`
	State   json.RawMessage    `json:"roster"`
	// Instead is the group that had the metadata until it lost its majority.
	Instead journal.ID `json:"instead,omitempty"`
}

func (g *Group) path() string { return filepath.Join(g.member.Dir, metaFile) }

// load reads the file. It may still be that of a group that the server has left.
func (g *Group) load() error {
	saved := new(savedState)
	err := disk.ReadSealed(g.member.FS, g.path(), metaMagic, saved)
	if errors.Is(err, fs.ErrNotExist) || err == nil && slices.Contains(g.formerGroups, saved.Group) {
		return nil
	}
	var fresh meta.State
	if err == nil {
		fresh, err = meta.DecodeState(saved.State)
	}
	if err == nil && (saved.Group != g.ID || saved.Members == nil) {
		err = fmt.Errorf("%s belongs to another cluster", g.path())
	}
	if err == nil {
		g.restore(saved, fresh)
	}
	return err
}

// snapshot returns the content of the file. The caller holds mu.
func (g *Group) snapshot() (*savedState, error) {
	text, err := json.Marshal(&g.state)
	members := g.members
	return &savedState{Group: g.ID, At: g.at, Members: &members, State: text}, err
}

// Save writes the file, so that the log need not keep what it contains.
func (g *Group) Save() error {
	g.saving.Lock()
	defer g.saving.Unlock()
	g.mu.Lock()
	if !g.changed || g.replaced {
		g.mu.Unlock()
		return nil
	}
	saved, err := g.snapshot()
	g.changed = false
	g.mu.Unlock()
	if err == nil {
		err = disk.WriteSealed(g.member.FS, g.path(), metaMagic, saved)
	}
	if err != nil {
		g.mu.Lock()
		g.changed = true
		g.mu.Unlock()
		return fmt.Errorf("the list of servers and streams: %w", err)
	}
	g.log.NoteCheckpoint(saved.At.Index)
	g.log.Release(saved.At.Index)
	return nil
}

// Behind implements consensus.Source.
func (g *Group) Behind(l *consensus.Log, to consensus.Node) {
	g.member.Tasks.Go("snapshot of the metadata", func(ctx context.Context) {
		upTo := g.net.SendSnapshot(ctx, l, to, "the list of servers and streams", func(w io.Writer) (uint64, error) {
			g.mu.Lock()
			saved, err := g.snapshot()
			g.mu.Unlock()
			if err != nil {
				return 0, err
			}
			l.Keep(to, saved.At.Index)
			text, err := json.Marshal(saved)
			if err != nil {
				return 0, err
			}
			return saved.At.Index, peerrpc.WriteSection(w, peerrpc.SectionMetadata, text)
		})
		l.Copied(to, upTo)
	})
}

// receiveSnapshot makes this server continue from another server's snapshot.
func (g *Group) receiveSnapshot(ctx context.Context, text []byte) error {
	saved := new(savedState)
	if err := json.Unmarshal(text, saved); err != nil || saved.Group != g.ID || saved.Members == nil {
		return peerrpc.ErrSection
	}
	fresh, err := meta.DecodeState(saved.State)
	if err != nil {
		return peerrpc.ErrSection
	}
	g.saving.Lock()
	defer g.saving.Unlock()
	if g.replaced {
		return meta.ErrMerging
	}
	if needed, err := g.log.Suspend(ctx, saved.At); !needed {
		return err
	}
	err = disk.WriteSealed(g.member.FS, g.path(), metaMagic, saved)
	if err == nil {
		g.mu.Lock()
		g.restore(saved, fresh)
		g.mu.Unlock()
	}
	return errors.Join(err, g.openLog())
}

// restore continues from saved metadata. All its streams may differ from those of this server.
func (g *Group) restore(saved *savedState, st meta.State) {
	g.at, g.members, g.changed = saved.At, *saved.Members, false
	for id := range st.Streams {
		g.dirty[id] = true
	}
	g.state, g.recheck = st, true
	g.version.Store(int64(st.Version))
	g.wakeReconciler()
	g.net.Changed.Notify()
}

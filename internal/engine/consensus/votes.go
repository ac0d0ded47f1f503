package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"sync"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/journal"
)

// VotesGroup is the journal's group for the votes of all other groups.
const VotesGroup journal.ID = 2

const (
	// VotesFile is the name of the file in its directory.
	VotesFile  = "votes"
	votesMagic = "dunlin votes 1\n"
	voteSize   = 48
)

// Votes are the promises of this server's replicas in the elections of all groups. They have a log of their own, and a
// file from which it continues. An entry, little endian: the group, the replica here (0: the group was deleted), the
// term, the replica that was voted for, and index and term of the last change of members, each a uint64.
type Votes struct {
	fs      disk.FS
	dir     string
	journal *journal.Group
	saving  sync.Mutex // held while the file is written

	mu      sync.Mutex
	byGroup map[journal.ID]promise
	applied uint64
	waiting map[uint64]func()
	early   map[uint64]bool // synced before put had registered the waiting caller
}

// promise is a vote with the replica that has given it.
type promise struct {
	by   Node
	vote Vote
}

// OpenVotes reads the existing votes.
func OpenVotes(fsys disk.FS, dir string, j *journal.Journal) (*Votes, error) {
	v := &Votes{fs: fsys, dir: dir, byGroup: map[journal.ID]promise{}, waiting: map[uint64]func(){}, early: map[uint64]bool{}}
	err := v.load()
	if err == nil {
		v.journal, err = j.Join(VotesGroup, journal.Position{Index: v.applied}, v, false)
	}
	if err == nil {
		err = v.journal.Replay(func(at journal.Position, _ journal.Kind, body []byte) error { return v.apply(at.Index, body) })
	}
	if err != nil {
		return nil, fmt.Errorf("the votes of this server: %w", err)
	}
	return v, nil
}

// Of is the last vote of a replica in its group. It returns false if there is none: a replica stores a vote, or a new
// term, before anything else.
func (v *Votes) Of(id journal.ID, by Node) (Vote, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if p := v.byGroup[id]; p.by == by {
		return p.vote, true
	}
	return Vote{}, false
}

// Index is the position of the last synced vote in their log.
func (v *Votes) Index() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.applied
}

// former is the initial vote of a replica that had another number when its group lost most others: it votes for nobody,
// in a term that invalidates what was decided before.
func (v *Votes) former(id journal.ID, saved *Saved) (Vote, bool) {
	for _, by := range saved.Was {
		if _, known := v.Of(id, by); known {
			return Vote{Term: saved.Void}, true
		}
	}
	return Vote{}, false
}

var errVote = disk.Damaged("a vote in the journal is damaged")

func (v *Votes) apply(index uint64, body []byte) error {
	if len(body) != voteSize {
		return errVote
	}
	u := binary.LittleEndian.Uint64
	id, p := journal.ID(u(body)), promise{Node(u(body[8:])), Vote{u(body[16:]), Node(u(body[24:])), journal.Position{Index: u(body[32:]), Term: u(body[40:])}}}
	if v.byGroup[id] = p; p.by == 0 {
		delete(v.byGroup, id)
	}
	v.applied = index
	return nil
}

func appendVote(b []byte, id journal.ID, p promise) []byte {
	for _, n := range [...]uint64{uint64(id), uint64(p.by), p.vote.Term, uint64(p.vote.For), p.vote.Changed.Index, p.vote.Changed.Term} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return b
}

// put stores a vote, and calls done when it is synced.
func (v *Votes) put(id journal.ID, p promise, done func()) error {
	at, err := v.journal.Propose(journal.Control, appendVote(nil, id, p))
	if err == nil {
		v.whenSynced(at, done)
	}
	return err
}

// tryPut is put for a caller that must not wait. It may return journal.ErrBusy.
func (v *Votes) tryPut(id journal.ID, p promise, done func()) error {
	at, err := v.journal.TryPropose(appendVote(nil, id, p))
	if err == nil {
		v.whenSynced(at, done)
	}
	return err
}

func (v *Votes) whenSynced(at journal.Position, done func()) {
	v.mu.Lock()
	if !v.early[at.Index] {
		v.waiting[at.Index] = done
		done = func() {}
	}
	delete(v.early, at.Index)
	v.mu.Unlock()
	done()
}

// Committed implements journal.Owner.
func (v *Votes) Committed(at journal.Position, body []byte) {
	v.mu.Lock()
	_ = v.apply(at.Index, body) // put has encoded it
	done := v.waiting[at.Index]
	if delete(v.waiting, at.Index); done == nil {
		v.early[at.Index] = true
	}
	v.mu.Unlock()
	if done != nil {
		done()
	}
}

// Failed implements journal.Owner. The groups fail as well.
func (v *Votes) Failed(error) {}

func (v *Votes) path() string { return filepath.Join(v.dir, VotesFile) }

// Save writes the file, so that the journal need not keep the votes. It contains the magic, a CRC-32C of the rest, the
// index of the last vote, and the votes.
func (v *Votes) Save() error {
	v.saving.Lock()
	defer v.saving.Unlock()
	v.mu.Lock()
	applied := v.applied
	body := binary.LittleEndian.AppendUint64(nil, applied)
	for id, p := range v.byGroup {
		body = appendVote(body, id, p)
	}
	v.mu.Unlock()
	whole := binary.LittleEndian.AppendUint32([]byte(votesMagic), crc32.Checksum(body, castagnoli))
	if err := disk.Replace(v.fs, v.path(), append(whole, body...)); err != nil {
		return fmt.Errorf("the votes of this server: %w", err)
	}
	v.journal.Release(applied)
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (v *Votes) load() error {
	text, err := disk.Read(v.fs, v.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	const head = len(votesMagic) + 4
	if len(text) < head+8 || string(text[:len(votesMagic)]) != votesMagic {
		return disk.WrongMagic(v.path(), text, votesMagic)
	}
	if binary.LittleEndian.Uint32(text[len(votesMagic):]) != crc32.Checksum(text[head:], castagnoli) || (len(text)-head-8)%voteSize != 0 {
		return disk.Damaged("%s is damaged", v.path())
	}
	v.applied = binary.LittleEndian.Uint64(text[head:])
	applied := v.applied
	for rest := text[head+8:]; len(rest) > 0; rest = rest[voteSize:] {
		if err := v.apply(applied, rest[:voteSize]); err != nil {
			return err
		}
	}
	return nil
}

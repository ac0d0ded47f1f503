package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/packed"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/store"
)

// A replica that needs commands that no log has any more gets the state of another one:
//
//  1. On the receiving side, [Replica.Base] describes what the replica has. These are committed commands, so they are
//     correct, and the other side only sends what came later. If the files are damaged, it sends everything.
//  2. On the sending side, a [Reading] returns the messages in pieces, while that replica continues to work. At the
//     end, it returns what has changed in the meantime, and the rest of the state after one command.
//  3. On the receiving side, a [Copy] collects all this next to the replica's files. Its only checkpoint puts it in
//     their place.
//  4. [Replica.Reopen] continues from there, as after a restart.
//
// If the server crashes before the checkpoint is durable, the old state remains, otherwise the new one.
//
// A copy whose transfer is interrupted is paused, and step 1 then describes the copy instead of the replica. Committed
// messages are the same everywhere, so any replica can send the rest, and what has left the stream in the meantime.
// That also holds after a restart: see resume.go.

// Base describes what a replica has if it only needs the rest.
type Base struct {
	Index uint64 `json:"index"` // it has no message that was erased by this command or an earlier one
	Last  uint64 `json:"last"`  // sequence
}

// Base prepares the replica for a copy of what it lacks. While ready is false, it has to be called again. The result is
// nil if the replica needs everything.
func (r *Replica) Base() (b *Base, ready bool) {
	if c := r.copying; c != nil && c.paused && !r.canResume(c) {
		r.dropCopy()
	}
	switch c := r.copying; {
	case c != nil && c.paused:
		return &Base{c.since, c.store.Last()}, true
	case c != nil:
		return nil, false
	case r.state != Active || r.o.Join == nil || r.wantsAll:
		return nil, true
	case r.Store.Damaged() != nil || r.Store.Last() == 0:
		return nil, true
	case r.writing != nil || r.beingErased():
		return nil, false
	case !r.Dirty() && r.Store.Sealed() && !r.Store.Erasing():
		return &Base{r.applied.Index, r.Store.Last()}, true
	}
	if err := r.Store.Seal(); err != nil {
		return nil, true
	}
	r.unsaved = max(r.unsaved, 1)
	r.Checkpoint()
	return nil, r.writing == nil
}

// Reading reads the state of a replica for another server. It belongs to the host's goroutine, and has to be closed.
type Reading struct {
	replica  *Replica
	to       consensus.Node
	base     *Base  // nil: everything is read
	since    uint64 // the last command when it began
	next     uint64 // sequence
	watch    *store.Watch
	erasures uint64 // number of commands that erase, when it began
}

// Read begins a reading for another replica, either of what that lacks or of everything. Until it is closed, the
// replica does not close its files.
func (r *Replica) Read(to consensus.Node, base *Base) *Reading {
	base = r.usable(base)
	c := &Reading{replica: r, to: to, base: base, since: r.applied.Index, watch: r.Store.Watch(), erasures: r.erasures}
	r.readings = append(r.readings, c)
	return c
}

// usable returns what another replica has, or nil if none of that is still needed, or if it is no longer known what has
// to be overwritten there.
func (r *Replica) usable(base *Base) *Base {
	if base == nil || base.Index > r.applied.Index || base.Last < r.Store.First() || base.Last > r.Store.Last() || !r.wiped.knows(base.Index) {
		return nil
	}
	return base
}

// CopySize is approximately how many bytes of messages a reading with a base would return.
func (r *Replica) CopySize(base *Base) uint64 {
	if base = r.usable(base); base == nil {
		return r.Store.BytesAfter(0)
	}
	return r.Store.BytesAfter(base.Last)
}

// Close ends the reading.
func (c *Reading) Close() {
	r := c.replica
	r.readings = slices.DeleteFunc(r.readings, func(other *Reading) bool { return other == c })
	if r.Store != nil {
		r.Store.Unwatch(c.watch)
	}
}

// Base is what the other replica is assumed to have; nil: nothing.
func (c *Reading) Base() *Base { return c.base }

// Since is the index of the last command when the reading began.
func (c *Reading) Since() uint64 { return c.since }

// Valid reports whether the reading may continue. It may not once the replica has ended, or has gone back to a
// checkpoint because it was reopened.
func (c *Reading) Valid() bool { return !c.replica.Ended() && slices.Contains(c.replica.readings, c) }

// Progress returns the next sequence to read, and the current last one.
func (c *Reading) Progress() (next, last uint64) { return c.next, c.replica.Store.Last() }

// Gaps appends some of the messages that the other replica has, but that have left this one. Once all of them were
// returned, it appends nothing.
func (c *Reading) Gaps(dst []byte) (_ []byte, err error) {
	if c.base == nil || c.next > c.base.Last {
		return dst, nil
	}
	dst, c.next, err = c.replica.Store.AppendGaps(dst, c.next)
	c.next = min(c.next, c.base.Last+1)
	c.watch.Reached(c.next)
	return dst, err
}

// Messages appends the next messages in their stored form: as many as fit into most bytes, but at least one. If there
// are no more, it appends nothing: then End has to be called, before another command is applied.
func (c *Reading) Messages(dst []byte, most int) (_ []byte, err error) {
	dst, c.next, err = c.replica.Store.AppendRecords(dst, c.next, most)
	c.watch.Reached(c.next)
	return dst, err
}

// The rest of a state consists of a byte with these flags, their data, the rest of the messages, and the parts of a
// checkpoint.
const (
	restErases = 1 << iota // messages that have left since the reading began have to be overwritten
	restCounts             // the number and size of messages, and the sequences of those to be overwritten
)

// End returns the rest of the state, after the last command.
func (c *Reading) End() (at journal.Position, rest []byte, err error) {
	r := c.replica
	if len(r.members.Voters) > 0 && !r.members.Has(c.to) { // it would conclude that it has been removed
		return at, nil, errNoMember
	}
	messages, err := r.Store.AppendRest(nil, c.watch)
	if err != nil {
		return at, nil, err
	}
	rest = []byte{0}
	switch {
	case c.base != nil:
		if !r.wiped.knows(c.base.Index) {
			return at, nil, errErased
		}
		msgs, bytes := r.Store.Held()
		rest = binary.AppendUvarint(binary.AppendUvarint([]byte{restCounts}, msgs), bytes)
		rest = packed.AppendBytes(rest, r.wiped.since(c.base.Index))
	case r.erasures != c.erasures:
		rest[0] = restErases
	}
	rest = packed.AppendBytes(rest, messages)
	for _, c := range r.Consumers.ByName {
		c.State.Trim(r.Store.First())
	}
	for _, p := range r.parts() {
		rest = packed.AppendBytes(rest, p.Save(nil, true))
	}
	r.Store.Whole() // its next checkpoint must not rely on what the parts have just saved
	return r.applied, rest, nil
}

// Copy is the state of another server's replica, next to the files of this one. Unless stated otherwise, it may be used
// by a different goroutine than the replica.
type Copy struct {
	partial  bool           // it shares the replica's segments
	since    uint64         // see Base.Index; for a partial copy, the replica's last command
	owner    consensus.Node // the replica
	options  store.Options
	store    *store.Store // nil until something is added
	over     bool
	failed   bool // for a reason other than lack of space
	suspect  bool // the replica is offline, and FindDamage has not read its files yet
	damaged  []string
	madeRoom bool

	// the replica's
	paused    bool // nothing is being added, and the copy belongs to the replica's goroutine
	resumed   bool
	spoiled   bool // the files on which the copy is based have changed, or cannot be trusted
	installed bool // it must not write any more
}

var (
	errCopying  = errors.New("another copy is being made")
	errNoCopy   = errors.New("the replica takes no copies")
	errNoMember = errors.New("the other replica is not a member yet")
	errErased   = errors.New("more messages were overwritten than are remembered")
	errSpoiled  = errors.New("the replica has gone on by itself")
	errCounts   = errors.New("the copy does not have the same messages")
)

// BeginCopy begins a copy that is based on the result of Base. Without one, the copy is empty, and since is
// [Reading.Since], or 0 if that is not known. The replica does not close its files until the copy has ended.
func (r *Replica) BeginCopy(base *Base, since uint64) (*Copy, error) {
	if r.copying != nil && !r.copying.paused {
		return nil, errCopying
	}
	if r.state == Closed || r.o.Join == nil {
		return nil, errNoCopy
	}
	if base == nil {
		r.dropCopy()
	} else if now, _ := r.Base(); now == nil || *now != *base {
		return nil, errSpoiled
	} else {
		since = base.Index
	}
	if c := r.copying; c != nil {
		c.paused, c.resumed, c.madeRoom = false, true, false
	} else {
		r.copying = &Copy{owner: r.o.Number, partial: base != nil, since: since, options: r.storeOptions(), suspect: r.state == Offline}
	}
	return r.copying, nil
}

// canResume reports whether a copy has something that is worth keeping.
func (r *Replica) canResume(c *Copy) bool {
	if c.over || c.spoiled || c.store == nil || c.store.Last() == 0 || r.state == Closed {
		return false
	}
	return !c.partial || r.state == Active && r.Store.Damaged() == nil
}

// dropCopy removes a paused copy, if there is one.
func (r *Replica) dropCopy() {
	if c := r.copying; c != nil && c.paused {
		r.copying = nil
		_ = c.Discard() // opening the store removes what is left
	}
}

// Copying reports whether a copy is next to the replica's files, or being read from them. They must then stay open.
func (r *Replica) Copying() bool { return r.copying != nil || len(r.readings) > 0 }

// Partial reports whether the copy is based on what the replica has.
func (c *Copy) Partial() bool { return c.partial }

// allowsCheckpoint reports whether a checkpoint may be written, and records that for a copy that needs the last one.
func (c *Copy) allowsCheckpoint() bool {
	if c == nil || !c.partial {
		return true
	}
	c.spoiled = c.spoiled || !c.installed
	return !c.installed
}

func (c *Copy) note(err error) error {
	c.failed = c.failed || err != nil && !disk.IsFull(err)
	return err
}

func (c *Copy) open() (err error) {
	if c.store != nil {
		return nil
	}
	if c.partial {
		c.store, err = store.Onto(c.options, c.since)
	} else {
		c.store, err = store.Beside(c.options)
	}
	return err
}

// Add adds messages from Reading.Messages.
func (c *Copy) Add(messages []byte) error {
	err := c.open()
	if err == nil {
		err = c.store.AddRecords(messages)
	}
	if err == nil && c.owner != 0 && c.store.Progress().Due() {
		err = c.saveProgress()
	}
	return c.note(err)
}

// Remove removes messages from Reading.Gaps.
func (c *Copy) Remove(gaps []byte) error {
	err := c.open()
	if err == nil {
		err = c.store.RemoveGaps(gaps)
	}
	return c.note(err)
}

// savedPart is the part of a checkpoint from another server.
type savedPart []byte

// Save implements store.Part.
func (p savedPart) Save(dst []byte, _ bool) []byte { return append(dst, p...) }

// Hold is called by the replica's goroutine before Install: from then on, the files belong to the copy. Damaged files
// are set aside.
func (c *Copy) Hold(r *Replica) error {
	if c.spoiled || r.copying != c || r.state == Closed || c.partial && r.state == Offline {
		return errSpoiled
	}
	if c.installed = true; r.state != Offline {
		return nil
	}
	return c.setAside(r)
}

// FindDamage reads the files of an offline replica, so that all damaged ones are kept when the copy replaces them. It
// may take long.
func (c *Copy) FindDamage(ctx context.Context) (err error) {
	if c.suspect {
		c.damaged, err = store.FindDamage(ctx, c.options)
		c.suspect = err != nil
	}
	return err
}

// setAside closes the files of an offline replica, and renames the damaged ones.
func (c *Copy) setAside(r *Replica) error {
	if err := closeStore(r); err != nil {
		return err
	}
	names, err := store.SetAside(c.options, c.damaged, r.cause)
	for _, name := range names {
		r.o.Log.Warn(fmt.Sprintf("A damaged file of stream %q is kept as %s; delete it when you no longer need it", r.o.Name, name))
	}
	return err
}

// Install adds the result of Reading.End, and makes the copy durable: the next Open or Reopen uses it.
func (c *Copy) Install(at journal.Position, rest []byte) error {
	err := c.open()
	if err == nil {
		err = c.install(at, rest)
	}
	return c.note(err)
}

func (c *Copy) install(at journal.Position, rest []byte) error {
	r := packed.NewReader(rest)
	flags := r.Byte()
	var msgs, bytes uint64
	if flags&restCounts != 0 {
		msgs, bytes = r.Uint(), r.Uint()
		for erased := packed.NewReader(r.Bytes()); erased.Len() > 0; {
			if err := c.store.EraseRemoved(erased.Uint()); err != nil { // the gaps have included it
				return err
			}
		}
	}
	messages := r.Bytes()
	var parts []store.Part
	for r.Len() > 0 {
		parts = append(parts, savedPart(r.Bytes()))
	}
	if r.Err() != nil {
		return r.Err()
	}
	if err := c.store.Settle(messages, flags&restErases != 0); err != nil {
		return err
	}
	if haveMsgs, haveBytes := c.store.Held(); flags&restCounts != 0 && (haveMsgs != msgs || haveBytes != bytes) {
		return fmt.Errorf("%w: %d with %d bytes, not %d with %d", errCounts, haveMsgs, haveBytes, msgs, bytes)
	}
	saved, err := c.store.Checkpoint(at.Index, parts...)
	if err != nil {
		return err
	}
	if err := c.store.Finish(saved, saved.Write()); err != nil && !c.store.HasState() {
		return err
	}
	c.over = true
	return c.store.Close()
}

// Discard removes the copy, unless it was installed.
func (c *Copy) Discard() error {
	if c.over || c.store == nil {
		return nil
	}
	c.over = true
	return c.store.Discard()
}

// EndCopy reports that nothing more is added to a copy. Unless it was installed or discarded, it is paused until the
// next transfer, or until the log continues. If sending only what the replica lacks did not work, the replica requests
// everything next time.
func (r *Replica) EndCopy(c *Copy) {
	if r.copying != c {
		return
	}
	r.wantsAll = r.wantsAll || (c.partial || c.resumed) && c.failed && !c.spoiled
	if c.paused = true; !r.canResume(c) {
		r.dropCopy()
	}
}

// writeFiles writes a stream in memory to its folder, from which it is opened when several servers share its log.
func (r *Replica) writeFiles() (err error) {
	c := &Copy{options: store.Options{FS: r.o.FS, Dir: r.o.Dir, SegmentBytes: r.o.SegmentBytes}}
	defer func() { err = errors.Join(err, c.Discard()) }()
	reading := r.Read(0, nil)
	defer reading.Close()
	var piece []byte
	for {
		if piece, err = reading.Messages(piece[:0], writePiece); err != nil {
			return err
		}
		if len(piece) == 0 {
			break
		}
		if err = c.Add(piece); err != nil {
			return err
		}
	}
	at, rest, err := reading.End()
	if err != nil {
		return err
	}
	return c.Install(at, rest)
}

// writePiece is how many bytes writeFiles reads at once.
const writePiece = 1 << 20

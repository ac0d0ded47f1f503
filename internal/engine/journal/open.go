package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"dunlin/internal/base/disk"
)

// Recovery. The numbers mark the steps in the code below.
//
//  1. Lock the folder, and read the header of each file. One of its two copies is enough. A file without a valid
//     header is set aside for a person to examine; an empty one is a spare.
//  2. Find the tail: everything after the last synced mark in the newest file, up to the first incomplete record. None
//     of it was guaranteed to survive, but it may contain Relaxed and Passing entries, and entries that were synced a
//     moment before the crash.
//  3. Copy the tail to an empty file, sync that, and only then write its header, and sync again: what can be read now
//     may exist only in the system's cache. Until the header is there, another crash starts again with the old file.
//  4. Read all files from the oldest one that is needed, in order, and record the position of each entry in the table.
//     Damage before a synced mark is reported, with the groups that have lost entries; the marks tell which.
//  5. If something is damaged, complete the erasures that a crash has interrupted, because half an erasure looks like
//     damage, and read again.
//  6. Each owner joins its group with the position of its checkpoint, and replays everything after it. Join fails for
//     a group that is missing entries after that position.

// Damage is a part of the journal that was synced, but cannot be read now.
type Damage struct {
	File     string
	Cause    string // "" if a checksum is wrong
	From, To int64
	Groups   []ID // those that have lost entries; Join finds out whether they needed them
	Unsure   bool // other groups may have lost their last entries without noticing

	file uint32
}

func (d Damage) String() string {
	what := d.Cause
	if what == "" {
		what = fmt.Sprintf("Journal file %s is damaged from byte %d to %d", d.File, d.From, d.To)
	}
	switch n := len(d.Groups); {
	case n > 0:
		what += fmt.Sprintf(": commands of %d streams are lost. Those that had not saved them elsewhere are stopped", n)
	case !d.Unsure:
		what += ": no stream needs what was there"
	}
	if d.Unsure {
		what += ". The last messages that any stream acknowledged may be lost"
	}
	return what + ". The file is kept"
}

// Report is the result of Open.
type Report struct {
	Damage []Damage
	// Torn: the last batch was incomplete when the server stopped, and was discarded. It contained nothing that had to
	// survive.
	Torn bool
	// Warnings are signs of a failing disk that have not caused any loss yet.
	Warnings []string
	// Progress stays up to date while the journal is open.
	Progress *Progress
}

// Open opens or creates the journal of a folder, and locks the folder until Close has returned.
func Open(o Options) (*Journal, *Report, error) {
	if err := o.FS.MakeDir(o.Dir); err != nil {
		return nil, nil, err
	}
	size, err := o.FS.Size(o.Dir)
	if err != nil {
		return nil, nil, err
	}
	o.setDefaults(size)
	if err := o.check(); err != nil {
		return nil, nil, err
	}
	lock, err := o.FS.Lock(o.Dir) // step 1
	if err != nil {
		return nil, nil, err
	}
	j := &Journal{o: o, lock: lock, wake: make(chan struct{}, 1)}
	j.table.groups, j.table.older = map[ID]*entries{}, o.Older
	j.queue.groups = map[ID]*Group{}
	j.queue.room.L, j.Stopwatch.zero = &j.queue.mu, time.Now()
	report := &Report{Progress: &j.progress}
	err = j.recover(report)
	if err == nil {
		err = j.resize()
	}
	if err != nil {
		return nil, nil, errors.Join(err, j.release())
	}
	j.tasks = o.Tasks.Child("journal")
	if !j.tasks.Go("writer", j.run) {
		return nil, nil, errors.Join(ErrClosed, j.release())
	}
	return j, report, nil
}

// recover carries out steps 1 to 5.
func (j *Journal) recover(report *Report) error {
	files, err := openFiles(j.o.FS, j.o.Dir) // step 1
	var early []Damage                       // found before index, which may run twice
	for _, f := range files {
		switch {
		case f.number > 0:
			j.table.files = append(j.table.files, f)
			if f.repair != nil && err == nil {
				report.Warnings = append(report.Warnings, f.repairHeader())
			}
		case f.damaged && err == nil:
			early = append(early, Damage{File: f.name, To: f.size, Unsure: true, Cause: fmt.Sprintf("Journal file %s has no valid header, and was renamed to %s", f.name, f.aside())})
			if err = j.o.Losing(fmt.Errorf("journal file %s has no valid header", f.name)); err == nil {
				err = j.setAside(f)
			}
		default:
			j.w.spare = append(j.w.spare, f)
		}
	}
	if err != nil {
		return err
	}
	defer func() { report.Damage = append(report.Damage, early...) }()
	used := &j.table.files
	if len(*used) == 0 {
		if err := j.o.Losing(errors.New("the journal is missing, and with it the last messages of streams with one replica")); err != nil {
			return err
		}
	}
	slices.SortFunc(*used, func(a, b *file) int { return cmp.Compare(a.number, b.number) })
	for i, f := range *used {
		if i > 0 && f.number == (*used)[i-1].number {
			return fmt.Errorf("%s and %s are the same journal file; remove the copy", (*used)[i-1].name, f.name)
		}
	}
	unread, err := j.beginFile(report) // steps 2 and 3
	if err != nil {
		return err
	}
	early = append(early, unread...)
	found, err := j.index(report) // step 4
	if err != nil || len(report.Damage) == 0 {
		return err
	}
	if changed, err := j.eraseAgain(found); err != nil || !changed { // step 5
		return err
	}
	report.Damage, j.table.groups = nil, map[ID]*entries{}
	for _, f := range j.table.files {
		f.live, f.left = 0, nil
	}
	_, err = j.index(report)
	return err
}

// tail is what follows the last synced mark.
type tail struct {
	synced, end int64
	head        uint32 // number of the oldest file that was needed,
	free        uint32 // and the oldest one according to the disk, in any case
	before      batch  // the last one that was synced
	torn        bool
	unread      *Damage // the reason for the end, if the disk cannot read what follows
}

// findTail is step 2. Damage before the last synced mark is reported by index; the first damage after it is the end of
// the journal.
func findTail(f *file) (t tail, err error) {
	t = tail{synced: dataStart, head: f.head, free: f.head}
	w := &window{file: f}
	var hurt []int64
	var begin, end int64 // of the batch
	var heads []place    // according to the marks
	t.end, err = w.scan(dataStart, f.size, visitor{
		record: func(r record, at int64, body []byte) error {
			if m, ok := parseMark(body); r.kind == kindMark && ok {
				begin, end = at, int64(r.index)
				t.synced = max(t.synced, int64(m.synced))
				t.head = max(t.head, m.head)
				heads = append(heads, place{file: m.head, at: uint32(at)})
				if at == int64(m.synced) {
					t.before = m.batch
				}
			}
			return nil
		},
		hurt: func(from, to int64, r record, known bool) {
			if from < end {
				from = begin
			}
			hurt = append(hurt, from)
		},
	})
	if t.end < end {
		hurt = append(hurt, begin)
	}
	for _, h := range heads {
		if int64(h.at) < t.synced {
			t.free = max(t.free, h.file)
		}
	}
	for _, at := range hurt {
		if at >= t.synced {
			t.end, t.torn = at, true
			break
		}
	}
	if err == nil {
		t.unread = f.probe(t.end, min(max(end, t.end+blockSize), f.size))
	}
	return t, err
}

// probe reads what follows the end of the journal. If the disk cannot, that may have been the last batch.
func (f *file) probe(from, to int64) *Damage {
	if _, err := f.f.ReadAt(make([]byte, max(0, to-from)), from); err != nil && !errors.Is(err, io.EOF) {
		f.failing = true
		return &Damage{File: f.name, From: from, To: to, Unsure: true, Cause: fmt.Sprintf("The end of journal file %s, from byte %d, cannot be read (%v)", f.name, from, err)}
	}
	return nil
}

// beginFile is steps 2 and 3.
func (j *Journal) beginFile(report *Report) (unread []Damage, err error) {
	w, number := &j.w, uint32(1)
	var old *file
	var t tail
	if n := len(j.table.files); n > 0 {
		old = j.table.files[n-1]
		if t, err = findTail(old); err != nil {
			return nil, fmt.Errorf("cannot read the end of the journal: %w", err)
		}
		if t.unread != nil {
			unread = append(unread, *t.unread)
		}
		// Its own header was written last, and may not be on the disk. Without it, the file would be missing later.
		if _, err = old.f.WriteAt(old.appendHeader(nil), 0); err == nil {
			err = old.f.Sync()
		}
		if err != nil {
			return nil, err
		}
		number, report.Torn, j.progress.Opened = old.number+1, t.torn, progressAt(old, t.end)
	}
	w.head, w.before = t.free, t.before
	err = j.moveTail(&window{file: old}, t, number, nil)
	if disk.IsFull(err) && old != nil && !old.failing {
		// The empty end of the old file serves as a reserve.
		if err = old.shorten(t.end); err == nil {
			err = j.moveTail(&window{file: old}, t, number, nil)
		}
	}
	if err != nil {
		return nil, err
	}
	w.head, w.synced, w.since, w.told, w.keptAt = t.head, w.at, time.Time{}, w.at == dataStart, w.at
	j.progress.synced.Store(progressAt(w.file, w.at))
	j.table.files = append(j.table.files, w.file)
	if old != nil && !old.failing {
		err = old.shorten(t.synced)
	}
	return unread, err
}

// copyTail writes the records of a tail to the current file, in batches of its own.
func (j *Journal) copyTail(src *window, t tail, moved map[uint32]place) error {
	if t.end <= t.synced {
		return nil
	}
	w, b := &j.w, &j.w.batch
	atOnce, cancel := context.WithCancel(context.Background())
	cancel() // the caller decides whether to wait for space
	var damaged error
	begin := func() { b.begin(w.file, w.at, mark{uint32(w.at), t.head, w.before}) }
	write := func() error {
		if len(b.records) == 0 {
			return nil
		}
		if err := w.file.lengthen(b.room(0), j.o.FileSize); err != nil {
			return err
		}
		return j.write(atOnce)
	}
	begin()
	_, err := src.scan(t.synced, t.end, visitor{
		whole: moved != nil,
		record: func(r record, at int64, body []byte) error {
			if r.kind == kindMark {
				return nil
			}
			if len(b.records) > 0 && len(b.buf)+recordHead+len(body) > j.o.Batch {
				if err := write(); err != nil {
					return err
				}
				begin()
			}
			b.add(r, body)
			if moved != nil {
				moved[uint32(at)] = b.records[len(b.records)-1].place
			}
			if r.flags&flagMore == 0 && r.kind <= kindUserMax {
				b.complete(len(b.last), r.group, r.index)
			}
			return nil
		},
		hurt: func(from, _ int64, _ record, _ bool) {
			if moved != nil { // otherwise the tail ends where it becomes unreadable
				damaged = fmt.Errorf("%s cannot be read at byte %d", src.file.name, from)
			}
		},
	})
	if err = errors.Join(err, damaged); err != nil {
		return err
	}
	return write()
}

// index is step 4.
func (j *Journal) index(report *Report) ([]foundWipe, error) {
	r := reader{table: &j.table, report: report, from: math.MaxUint32, passed: map[ID]uint64{}}
	files, next := j.table.files, j.w.head
	for i, f := range files {
		if f.number < j.w.head {
			f.unread = true
			continue
		}
		if next > 0 && f.number != next {
			missing := fmt.Sprintf("The journal lacks %d files before %s: they are missing from the folder, or were damaged", f.number-next, f.name)
			report.Damage = append(report.Damage, Damage{Cause: missing, Unsure: true})
		}
		next = f.number + 1
		to := j.w.at
		if i+1 < len(files) {
			to = f.size
			if files[i+1].number == next {
				to = min(int64(files[i+1].before), to)
			}
		}
		r.file, r.from = f, min(r.from, f.number)
		if _, err := (&window{file: f}).scan(dataStart, to, visitor{true, r.record, r.hurt}); err != nil {
			return nil, err
		}
		f.damaged = f.failing || slices.ContainsFunc(report.Damage, func(d Damage) bool { return d.File == f.name })
		if i+1 < len(files) && !f.damaged { // a crash may have brought back what was truncated
			if err := f.shorten(to); err != nil {
				return nil, err
			}
		}
	}
	for _, e := range j.table.groups {
		j.table.dropParts(e) // the server stopped in the middle of an entry, and nobody will write the rest
	}
	return r.wipes, nil
}

// reader adds the contents of files to the table.
type reader struct {
	table  *table
	report *Report
	from   uint32 // number of the first one
	file   *file
	batch  int64 // where the last mark was
	hurts  int   // number of damaged parts in the report since then
	wipes  []foundWipe
	passed map[ID]uint64 // by group: the last entry that began before the first file
}

func (r *reader) record(rec record, at int64, body []byte) error {
	switch rec.kind {
	default:
		where := place{r.file.number, uint32(at), rec.size}
		if rec.index == 0 { // JoinEmpty has written it: what was lost before no longer matters
			r.table.group(rec.group).lost = 0
		}
		if !r.table.add(rec, where) && len(r.report.Damage) == 0 {
			// It began in a file that no group needs.
			if rec.flags&flagMore == 0 {
				r.passed[rec.group] = rec.index
			}
			r.file.left = append(r.file.left, copied{rec.group, rec.index, where})
		}
	case kindErase:
		if w, ok := parseWipe(body); ok {
			r.wipes = append(r.wipes, foundWipe{rec, w})
		}
	case kindMark:
		m, _ := parseMark(body) // its checksum is right
		for _, l := range m.last {
			e := r.table.group(l.group)
			if m.file >= r.from && l.index > max(e.lost, r.passed[l.group]) && (l.index < e.first || l.index >= e.next()) {
				r.lost(l.group, l.index, at)
			}
		}
		// If the damage is within the previous batch, all that is known about it is in this mark.
		for i := range r.hurts {
			d := &r.report.Damage[len(r.report.Damage)-1-i]
			d.Unsure = d.Unsure && (m.file != d.file || int64(m.at) > d.From)
		}
		r.batch, r.hurts = at, 0
	}
	return nil
}

// lost records that a group had an entry that cannot be read.
func (r *reader) lost(id ID, index uint64, to int64) {
	e := r.table.group(id)
	e.lost = max(e.lost, index)
	if r.hurts == 0 {
		r.hurt(r.batch, to, record{}, false)
	}
	d := &r.report.Damage[len(r.report.Damage)-1]
	if !slices.Contains(d.Groups, id) {
		d.Groups = append(d.Groups, id)
	}
}

func (r *reader) hurt(from, to int64, rec record, known bool) {
	r.report.Damage = append(r.report.Damage, Damage{File: r.file.name, From: from, To: to, Unsure: !known, file: r.file.number})
	r.hurts++
	if known && rec.kind <= kindUserMax {
		r.lost(rec.group, rec.index, to)
	}
}

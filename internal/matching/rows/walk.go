package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// A walk visits the tasks of a partition in four sections:
//
//	fresh tasks   from the backlog, in the order in which they are handed out
//	the others    from leases, when, held and dead, merged by sequence number
//	ended tasks   from the lists in the space ended, in the order of their ends
//	kept tasks    from the space kept, in the order in which they were added
//
// So a walk for dead tasks reads no backlog, and a task that goes from lease to timer to lease keeps its place. Only a
// task that enters or leaves the backlog, or ends, changes its place.
const (
	sectionFresh byte = iota + 1
	sectionOthers
	sectionEnded
	sectionKept
)

// Cursor is a place between two tasks of a partition. It stays valid when tasks come and go, and serves both directions.
// The empty cursor is where a walk starts. Any bytes are a valid cursor, so it may come from a client.
//
// It consists of a section and a row's key without the uid. Tasks before it have smaller ones, compared as bytes.
type Cursor []byte

// FirstCursor is before all tasks and LastCursor behind them, whichever way a walk goes. They must not be changed.
var FirstCursor, LastCursor = Cursor{0}, Cursor{0xff}

// Sources says which tasks a walk visits.
type Sources struct{ Fresh, Scheduled, Leased, Dead, Held, Ended, Kept bool }

// Walk is one step of a walk through the tasks of a partition.
type Walk struct {
	Sources
	From    Cursor
	Reverse bool
	// SkipTail leaves out the fresh tasks in PartTail.
	SkipTail bool
	// The step ends when it has visited MaxTasks tasks or spent MaxEffort. Both must be positive.
	MaxTasks, MaxEffort int
}

// Progress is the result of a step.
type Progress struct {
	// Next is where to continue, unless Done is set.
	Next Cursor
	Done bool
	// Scanned is the number of tasks that were visited. Effort is the time spent, in units of one small
	// scanned row.
	Scanned, Effort int
}

const (
	// lookupEffort is the effort of finding one row, and effortBytes the size of a row that doubles the effort.
	lookupEffort = 10
	effortBytes  = 256
	// mergeRows and mergeBytes bound what is read ahead from one space in order to merge it with the others.
	mergeRows  = 256
	mergeBytes = 256 << 10
)

// Run calls visit for each task until a limit is reached. If visit returns false, the step ends before that task, and
// the next step begins with it. The entry is valid during visit. m is the partition's meta row in the same view.
func (walk Walk) Run(v View, m *Meta, visit func(*Entry) (bool, error)) (Progress, error) {
	w := &walker{Walk: walk, v: v, m: m, visit: visit}
	w.Next = bytes.Clone(walk.From)
	sections := []func() error{w.fresh, w.others, w.ended, w.kept}
	if w.Reverse {
		slices.Reverse(sections)
	}
	for _, section := range sections {
		if err := cmp.Or(section(), w.err); err != nil || w.stopped {
			return w.Progress, err
		}
	}
	w.Done = true
	return w.Progress, nil
}

type walker struct {
	Walk
	Progress
	v     View
	m     *Meta
	visit func(*Entry) (bool, error)

	stopped bool
	err     error
	// These are reused from task to task, so that a task that does not match costs no allocation.
	entry            Entry
	key, head, timer []byte
}

// offer visits w.entry, which has this place in a section, and reports whether the walk goes on.
func (w *walker) offer(section byte, place []byte) bool {
	// The first task is always visited. Otherwise a step could use up its effort on reading ahead, again and again.
	if w.Scanned >= w.MaxTasks || w.Effort >= w.MaxEffort && !bytes.Equal(w.Next, w.From) {
		w.stopped = true
		return false
	}
	if !w.entry.void {
		taken, err := w.visit(&w.entry)
		if !taken || err != nil {
			w.stopped, w.err = true, err
			return false
		}
	}
	// The visit may have found out that the row is not a task of this section.
	if !w.entry.void {
		w.Scanned++
	}
	// A zero byte makes the smallest key behind this one.
	if w.Next = append(append(w.Next[:0], section), place...); !w.Reverse {
		w.Next = append(w.Next, 0)
	}
	return true
}

// remaining narrows the keys [from, to) of a section to those that the walk has yet to visit. ok is false if there are none.
func (w *walker) remaining(section byte, from, to []byte) (_, _ []byte, ok bool) {
	if len(w.Next) > 0 && w.Next[0] != section {
		// The whole section is on one side of the cursor.
		return from, to, w.Next[0] < section != w.Reverse
	}
	if len(w.Next) > 0 {
		at := append(binary.BigEndian.AppendUint64(nil, w.m.UID), w.Next[1:]...)
		if w.Reverse && bytes.Compare(at, to) < 0 {
			to = at
		} else if !w.Reverse && bytes.Compare(at, from) > 0 {
			from = at
		}
	}
	return from, to, bytes.Compare(from, to) < 0
}

// scan reads rows in the direction of the walk, and counts the effort.
func (w *walker) scan(space keyspace.Space, from, to []byte, fn func(key, value []byte) bool) error {
	w.Effort += lookupEffort
	return w.v.Scan(space, from, to, w.Reverse, func(key, value []byte) bool {
		w.Effort += 1 + len(value)/effortBytes
		return fn(key, value)
	})
}

// get reads the row with the key w.key, and counts the effort.
func (w *walker) get(space keyspace.Space) ([]byte, bool, error) {
	value, ok, err := w.v.Get(space, w.key)
	w.Effort += lookupEffort + len(value)/effortBytes
	return value, ok, err
}

func (w *walker) fail(err error) bool {
	w.stopped, w.err = true, err
	return false
}

func (w *walker) fresh() error {
	for i := uint8(0); i < MaxPriority && w.Fresh && !w.stopped; i++ {
		priority := 1 + i
		if w.Reverse {
			priority = MaxPriority - i
		}
		// Before the low mark, and in a priority without tasks, there are only tombstones and leased tasks.
		p := &w.m.Priorities[priority]
		from, to, ok := w.remaining(sectionFresh, appendBacklogKey(nil, w.m.UID, priority, max(p.Low, 1), 0), appendBacklogKey(nil, w.m.UID, priority+1, 0, 0))
		if !ok || p.Fresh == 0 {
			continue
		}
		if w.SkipTail {
			start, err := w.scanTail(priority, func(Position) {})
			if err != nil {
				return err
			}
			if bytes.Compare(start, from) <= 0 {
				continue
			}
			to = slices.MinFunc([][]byte{to, start}, bytes.Compare)
		}
		err := w.scan(SpaceBacklog, from, to, func(key, body []byte) bool {
			at, ok := backlogPosition(key)
			if !ok {
				return w.fail(Corrupt("key in the backlog"))
			}
			w.entry = Entry{w: w, body: body}
			w.entry.Seq, w.entry.Loc = at.Seq, Location{Priority: at.Priority, Pass: at.Pass}
			return w.offer(sectionFresh, key[8:])
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// stateSpace is a space that has a row for each task in one state, by sequence number.
type stateSpace struct {
	space  keyspace.Space
	state  storedState
	tasks  int64
	wanted bool
}

// stateRow is a row of a stateSpace.
type stateRow struct {
	state storedState
	seq   uint64
	value []byte
}

func (w *walker) others() error {
	c := w.m.Counts
	// A space without tasks can still have many tombstones, above all that of the leases.
	spaces := slices.DeleteFunc([]stateSpace{
		{SpaceLeases, StoredLeased, c.Leased, w.Leased}, {SpaceWhen, StoredScheduled, c.Scheduled, w.Scheduled},
		{SpaceHeld, StoredHeld, c.Held, w.Held}, {SpaceDead, StoredDead, c.Dead, w.Dead},
	}, func(s stateSpace) bool { return !s.wanted || s.tasks == 0 })
	// The fullest space narrows the range the most, which saves the others from reading rows that are not yet needed.
	slices.SortStableFunc(spaces, func(a, b stateSpace) int { return cmp.Compare(b.tasks, a.tasks) })
	var place [8]byte
	for more := true; more; {
		var merged []stateRow
		var err error
		if merged, more, err = w.merge(spaces); err != nil {
			return err
		}
		for _, r := range merged {
			if err := w.entry.begin(w, r); err != nil {
				return err
			}
			if binary.BigEndian.PutUint64(place[:], r.seq); !w.offer(sectionOthers, place[:]) {
				return nil
			}
		}
	}
	return nil
}

// merge returns the next rows of some spaces in the order of the walk, and whether others may follow. A view has one
// scan at a time, so the spaces are read in turn, and each one that has too many rows shortens the range for all.
func (w *walker) merge(spaces []stateSpace) (merged []stateRow, more bool, err error) {
	from, to, ok := w.remaining(sectionOthers, appendSeqKey(nil, w.m.UID, 0), UIDEnd(w.m.UID))
	if !ok {
		return nil, false, nil
	}
	var values []byte
	var last uint64 // where the range was cut
	for _, s := range spaces {
		n, size, cut := 0, 0, false
		err := w.scan(s.space, from, to, func(key, value []byte) bool {
			if len(key) != 16 {
				return w.fail(Corrupt("key of a task's state"))
			}
			// Rows that point into an earlier array of values stay valid when append moves on to a larger one.
			values = append(values, value...)
			merged = append(merged, stateRow{s.state, LastSeq(key), values[len(values)-len(value):]})
			n, size = n+1, size+len(value)
			cut = n >= mergeRows || size >= mergeBytes
			return !cut
		})
		if err = cmp.Or(err, w.err); err != nil {
			return nil, false, err
		}
		if !cut {
			continue
		}
		if more, last = true, merged[len(merged)-1].seq; w.Reverse {
			from = appendSeqKey(nil, w.m.UID, last)
		} else {
			to = append(appendSeqKey(nil, w.m.UID, last), 0)
		}
	}
	// Spaces that were read before the last cut have rows beyond it. The next round reads those again.
	merged = slices.DeleteFunc(merged, func(r stateRow) bool { return more && r.seq != last && r.seq > last != w.Reverse })
	if slices.SortFunc(merged, func(a, b stateRow) int { return cmp.Compare(a.seq, b.seq) }); w.Reverse {
		slices.Reverse(merged)
	}
	return merged, more, nil
}

// endedKeySize is the size of a key in the space ended: uid, time and nonce.
const endedKeySize = 24

func (w *walker) ended() error {
	from, to, ok := w.remaining(sectionEnded, binary.BigEndian.AppendUint64(nil, w.m.UID), UIDEnd(w.m.UID))
	if !ok || !w.Ended {
		return nil
	}
	// A place is the key of a list followed by a number within it. The list that has the cursor is read again.
	var place []byte
	return w.scan(SpaceEnded, from[:min(len(from), endedKeySize)], to, func(key, list []byte) bool {
		if len(key) != endedKeySize || len(list)%EndedSize != 0 {
			return w.fail(Corrupt("list of ended tasks"))
		}
		for n, i := len(list)/EndedSize, 0; i < n; i++ {
			at := i
			if w.Reverse {
				at = n - 1 - i
			}
			place = binary.BigEndian.AppendUint32(append(place[:0], key...), uint32(at))
			if bytes.Compare(place, from) < 0 || bytes.Compare(place, to) >= 0 {
				continue
			}
			item := list[at*EndedSize:]
			if err := w.entry.beginEnded(w, routing.TaskID(item), binary.BigEndian.Uint64(item[16:])); err != nil {
				return w.fail(err)
			}
			if !w.offer(sectionEnded, place[8:]) {
				return false
			}
		}
		return true
	})
}

func (w *walker) kept() error {
	from, to, ok := w.remaining(sectionKept, appendSeqKey(nil, w.m.UID, 0), UIDEnd(w.m.UID))
	if !ok || !w.Kept || w.m.Kept.Tasks == 0 {
		return nil
	}
	var k Kept
	return w.scan(SpaceKept, from, to, func(key, value []byte) bool {
		if err := Decode(value, &k); err != nil {
			return w.fail(err)
		}
		w.entry = Entry{w: w, row: value, haveState: true, haveHead: !k.Whole()}
		w.entry.setKept(&k)
		w.entry.void = w.entry.Ended != EndingNone // The lists of ended tasks have the others.
		return w.offer(sectionKept, key[8:])
	})
}

// Entry is a task that a walk visits. Most tasks of a search are passed over, so the rows of one are read only on demand.
//
// Seq, State, At, Gone and Ended are always set, and so are ID and AddedAt of a task that is gone. ReadState and ReadHead
// add the rest, except for Body, Key and Constraints, which only DecodeEntries sets.
type Entry struct {
	Found
	Head Head

	w   *walker
	row []byte // of the task's state, or of its id if it is gone
	// body is whole for a fresh task. For others it is a copy of the head.
	body                []byte
	haveState, haveHead bool
	// keptBody says that the walk has come by the body of a kept task, which is whole. Only ReadState sets Kept and Ended.
	keptBody bool
	// void says that the row does not stand for a task, or for one that the walk visits elsewhere.
	void bool
}

// EntryOf returns an entry for a task that has been read whole, outside of a walk.
func EntryOf(f *Found) (*Entry, error) {
	head := f.Body
	head.Payload = nil
	e := &Entry{Found: *f, haveState: true, haveHead: true, body: head.Append(make([]byte, 0, f.Size-len(f.Body.Payload)))}
	return e, e.Head.read(e.body)
}

// begin makes e the task with this row.
func (e *Entry) begin(w *walker, r stateRow) error {
	*e = Entry{w: w}
	e.Seq, e.State, e.Loc = r.seq, r.state, deferred
	if r.state != StoredScheduled {
		e.row, e.haveState = r.value, true
		return e.setState(r.state, r.value)
	}
	// The space when has only the time. Whether a task is due can be told from that, without its timer.
	if len(r.value) != 8 {
		return Corrupt("time of a timer")
	}
	e.At = int64(binary.BigEndian.Uint64(r.value))
	return nil
}

// beginEnded makes e an element of a list of ended tasks.
func (e *Entry) beginEnded(w *walker, id routing.TaskID, seq uint64) error {
	*e = Entry{w: w, haveState: true, haveHead: true, void: true}
	w.key = AppendIDKey(w.key[:0], w.m.UID, id)
	value, ok, err := w.get(SpaceIDs)
	if err != nil || !ok {
		return err
	}
	e.ID, e.row = id, value
	err = e.setEnded(value)
	// The id may belong to a later task by now. Merged adds are in the lists too, but have never been tasks.
	e.void = e.Seq != seq || e.Ended == EndingMerged
	return err
}

// ReadKept adds what is kept of a task that the walk has found in the lists of ended tasks.
func (e *Entry) ReadKept() error {
	if !e.Gone || e.Kept != nil || e.w.m.Kept.Tasks == 0 {
		return nil
	}
	bare := *e
	bare.row = bytes.Clone(e.row) // It does not survive the next read.
	found, err := e.readKept()
	if err != nil || !found || !e.Kept.Whole() {
		*e = bare
		return err
	}
	e.haveHead = false
	return e.ReadHead()
}

func (f *Found) setEnded(value []byte) error {
	var row IDRow
	err := row.Decode(value)
	f.Gone, f.Ended, f.Heir, f.Seq, f.AddedAt, f.Loc = true, row.Ending, row.Into, row.Seq, row.AddedAt, row.Loc
	return err
}

// ReadState sets what the row of the task's state has, such as Attempt and LastError. If ok is false, the caller must
// pass over the entry: it is the body of a leased task, which the walk visits with the leases.
func (e *Entry) ReadState() (ok bool, err error) {
	if e.haveState {
		return !e.void, nil
	}
	w := e.w
	e.haveState = true
	if e.keptBody {
		return e.readKept()
	}
	if e.State == StoredFresh {
		// A body stays in the backlog during the first lease.
		if w.m.Counts.Leased > 0 {
			w.key = appendSeqKey(w.key[:0], w.m.UID, e.Seq)
			_, e.void, err = w.get(SpaceLeases)
		}
		return !e.void, err
	}
	w.key = AppendTimerKey(w.key[:0], w.m.UID, e.At, e.Seq)
	value, ok, err := w.get(SpaceTimers)
	if err != nil {
		return false, err
	}
	if !ok {
		return false, Corrupt("timer without its row")
	}
	// The value does not survive the next read.
	w.timer = append(w.timer[:0], value...)
	e.row = w.timer
	return true, e.setState(StoredScheduled, e.row)
}

// ReadHead sets Head, ID, AddedAt and Size.
func (e *Entry) ReadHead() error {
	if e.haveHead {
		return nil
	}
	body, err := e.wholeBody()
	if err == nil {
		err = e.Head.read(body)
	}
	if err != nil {
		return err
	}
	e.haveHead, e.ID, e.AddedAt, e.Size = true, routing.TaskID(body[2:]), BodyAddedAt(body), len(body)
	if (e.State == StoredFresh && !e.Gone) || e.keptBody {
		return nil
	}
	// The head must outlast ReadState. Leaving out the payload keeps the copy small.
	e.w.head = append(e.w.head[:0], body[:e.Head.size]...)
	e.body = e.w.head
	return e.Head.read(e.body)
}

// wholeBody returns the body with its payload. It is valid until the next read.
func (e *Entry) wholeBody() ([]byte, error) {
	space := e.Loc.Space()
	switch {
	case e.keptBody:
		return e.body, nil
	case e.Gone:
		space, e.w.key = SpaceKeptBodies, appendSeqKey(e.w.key[:0], e.w.m.UID, e.Seq)
	case e.State == StoredFresh:
		return e.body, nil
	default:
		e.w.key = e.Loc.AppendBodyKey(e.w.key[:0], e.w.m.UID, e.Seq)
	}
	body, ok, err := e.w.get(space)
	// A body and its state are deleted in one batch, so no view can see just one of them.
	if err == nil && !ok {
		err = Corrupt("task without a body")
	}
	return body, err
}

// Payload returns the payload, which is valid until the next read. ReadHead must have succeeded.
func (e *Entry) Payload() ([]byte, error) {
	if e.w == nil {
		return e.Body.Payload, nil
	}
	body, err := e.wholeBody()
	if err != nil {
		return nil, err
	}
	return body[e.Head.size:], nil
}

// These stand in the place of the state of an encoded entry that is gone.
const entryEnded, entryKept = 0xff, 0xfe

// Append appends the task's rows for DecodeEntries, with or without its payload. ReadState and ReadHead must have
// succeeded. The rows travel as they are stored, so a new field of one needs no change here.
func (e *Entry) Append(b []byte, payload bool) (_ []byte, err error) {
	if e.Gone && e.Kept == nil {
		return appendText(append(append(b, entryEnded), e.ID[:]...), e.row), nil
	}
	body := e.body[:e.Head.size]
	if payload && len(body) > 0 {
		if body, err = e.wholeBody(); err != nil {
			return nil, err
		}
	}
	if e.Gone {
		return appendText(appendText(append(b, entryKept), e.row), body), nil
	}
	b = append(b, byte(e.State), e.Loc.byte())
	for _, n := range [...]uint64{e.Loc.Pass, e.Seq, uint64(e.At), uint64(e.Size)} {
		b = binary.AppendUvarint(b, n)
	}
	return appendText(appendText(b, e.row), body), nil
}

// DecodeEntries returns the tasks that Entry.Append has written, as FindTask would find them. Their payloads alias b.
func DecodeEntries(b []byte) (tasks []Found, err error) {
	r := Reader{Rest: b}
	for len(r.Rest) > 0 && !r.Bad && err == nil {
		var f Found
		if state := r.Byte(); state == entryEnded {
			copy(f.ID[:], r.Bytes(len(f.ID)))
			err = f.setEnded(r.strBytes())
		} else if state == entryKept {
			err = f.readKeptEntry(&r)
		} else {
			err = f.readEntry(&r, storedState(state))
		}
		tasks = append(tasks, f)
	}
	if err != nil {
		return nil, err
	}
	return tasks, r.end("tasks of a search")
}

func (f *Found) readEntry(r *Reader, state storedState) error {
	f.Loc = locationOf(r.Byte())
	f.Loc.Pass, f.Seq, f.At, f.Size = r.uvarint(), r.uvarint(), int64(r.uvarint()), int(r.uvarint())
	if err := f.setState(state, r.strBytes()); err != nil {
		return err
	}
	err := f.Body.Decode(r.strBytes())
	// These repeat parts of the body for the partition, which gets the StoredTask alone.
	f.ID, f.AddedAt, f.Key, f.Constraints = f.Body.ID, f.Body.AddedAt, f.Body.FairKey, f.Body.Constraints
	f.KeepCompleted = f.Body.Extensions.Options().KeepCompleted
	return err
}

func (f *Found) readKeptEntry(r *Reader) error {
	k := new(Kept)
	err, body := Decode(r.strBytes(), k), r.strBytes()
	if f.setKept(k); err != nil || !k.Whole() {
		return err
	}
	return f.Body.Decode(body)
}

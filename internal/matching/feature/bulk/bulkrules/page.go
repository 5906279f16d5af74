package bulkrules

import (
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// PageTasks is the most tasks that a page has, and PageBytes the size at which it takes no more. It becomes one write.
	PageTasks = 1000
	PageBytes = 1 << 20
	// pageRows and readBytes bound what is read for a page, however few tasks match.
	pageRows  = 8000
	readBytes = 16 << 20
	// minChunk is the least number of rows that are fetched together.
	minChunk = 32

	idSize = len(routing.TaskID{})
)

// Page is the next step of an operation in a partition.
type Page struct {
	Tasks []rows.Found // to change, in this order
	// Flagged has the sequence numbers of those that count in rows.OperationPart.Flagged.
	Flagged map[uint64]bool
	// Part is the part after this page, except that it does not count Tasks: only the partition knows which of them are
	// unchanged. It is Done only if there are none.
	Part rows.OperationPart
	// Wait, if it is set, says that the page must not be applied, because of the task WaitsAt.
	Wait    Wait
	WaitsAt routing.TaskID
}

// Skip counts a selected task as skipped.
func (p *Page) Skip(why Skip) {
	if p.Part.Phase != phaseAhead {
		p.Part.Examined++
		p.Part.Skip(uint8(why))
	}
}

// Read returns the page that follows a part, with up to limit tasks. uid is that of the partition.
func (p *Plan) Read(v rows.View, uid uint64, part rows.OperationPart, limit int) (Page, error) {
	r := reader{Plan: p, Page: Page{Part: part}, v: v, uid: uid, limit: min(max(limit, 1), PageTasks)}
	r.links = dependrules.Links{View: v, UID: uid}
	var err error
	for err == nil && !r.Part.Done && !r.full() {
		var more bool
		if r.Part.Pending != "" {
			more, err = true, r.pending()
		} else if r.Part.Phase != phaseNew {
			more, err = r.scan()
		}
		if more || err != nil {
			continue
		}
		// Some of these tasks may come back as pending, and they belong to this phase.
		if len(r.Tasks) > 0 {
			break
		}
		err = r.nextPhase()
	}
	return r.Page, err
}

type reader struct {
	*Plan
	Page
	v                 rows.View
	uid               uint64
	links             dependrules.Links
	limit             int
	rows, read, bytes int // so far
	verdicts          int // about tasks that are not in the page
	// A dry run of a release fills these when it needs them: the leased tasks of each group, and the tasks that IDs lead to.
	runs  map[string][]routing.TaskID
	named map[routing.TaskID]bool
	// A delay fills these for groups: whether any deadline falls within the delay, and which of the tasks read have one.
	deadlines bool
	expiring  map[routing.TaskID]bool
}

func (r *reader) full() bool {
	return r.Wait != NoWait || len(r.Tasks)+r.verdicts >= r.limit || r.bytes >= PageBytes || r.rows >= pageRows || r.read >= readBytes
}

// chunk returns how many rows to fetch next. It grows while few of them match.
func (r *reader) chunk() int { return min(max(r.limit-len(r.Tasks), r.rows, minChunk), PageTasks) }

func (r *reader) nextPhase() (err error) {
	part := &r.Part
	part.Done, part.Cursor, part.End = part.Phase == phaseMain, "", ""
	if part.Done {
		return nil
	}
	if len(r.IDs) > 0 {
		part.Phase = phaseMain
		return r.resolve()
	}
	// Without an end, the scan could chase new tasks forever.
	switch part.Phase++; r.indexOrZero() {
	case rows.IndexIDs:
		var last routing.TaskID
		last, err = rows.HighestID(r.v, r.uid)
		part.End = string(last[:]) + "\x00"
	case rows.IndexDead, rows.IndexDeferred, rows.IndexHeld, rows.IndexLeased:
		part.End = string(binary.BigEndian.AppendUint64(nil, r.Before))
	}
	return err
}

func (r *reader) indexOrZero() rows.Index {
	if x, ok := r.index(r.Part.Phase); ok {
		return x
	}
	return 0
}

// resolve makes the named tasks of this partition pending.
func (r *reader) resolve() error {
	all, err := r.namedTasks()
	var pending []byte
	for _, t := range all {
		pending = append(pending, t.id[:]...)
	}
	r.Part.Pending = string(pending)
	return err
}

// namedTasks returns the named tasks of this partition, in the order in which they were added.
func (r *reader) namedTasks() (all []added, _ error) {
	v := rows.ReadAhead(r.v, len(r.IDs), func(v rows.View, i int) { _, _, _, _ = rows.ResolveID(v, r.uid, r.IDs[i]) })
	for _, id := range r.IDs {
		id, row, ok, err := rows.ResolveID(v, r.uid, id)
		if err != nil {
			return nil, err
		}
		if ok {
			all = append(all, added{row.Seq, id})
		}
	}
	slices.SortFunc(all, bySeq)
	// An id can be named twice, and the ids of merged adds lead to the same task.
	return slices.Compact(all), nil
}

// pending looks at the first pending tasks.
func (r *reader) pending() error {
	ids := r.Part.Pending
	if len(ids)%idSize != 0 {
		return rows.Corrupt("part of an operation")
	}
	id := func(i int) routing.TaskID { return routing.TaskID([]byte(ids[i*idSize : (i+1)*idSize])) }
	return r.each(min(len(ids)/idSize, r.chunk()), func(v rows.View, i int) (rows.Found, bool, error) {
		f, ok, err := rows.FindTask(v, r.uid, id(i))
		// If the task has ended, a later add may have its id now, or lead from there to another task.
		return f, ok && !f.Gone && f.Seq < r.Before && f.ID == id(i), err
	}, func(int) { r.Part.Pending = r.Part.Pending[idSize:] })
}

// scan looks at the next rows of the phase, and reports whether there were any.
func (r *reader) scan() (bool, error) {
	x, ok := r.index(r.Part.Phase)
	// Callers may choose ids, so those of a key can have any order. Only a move passes its own order on to the tasks.
	if ok && x == rows.IndexIDs && r.Action == Move && !r.DryRun {
		return r.scanAsAdded()
	}
	if !ok || r.Part.End != "" && r.Part.Cursor >= r.Part.End {
		return false, nil
	}
	found, err := x.Rows(r.v, r.uid, r.Part.Cursor, r.Part.End, r.chunk())
	if err != nil {
		return false, err
	}
	return len(found) > 0, r.each(len(found), func(v rows.View, i int) (rows.Found, bool, error) {
		if s := &found[i]; s.Seq != 0 && s.Seq < r.Before {
			return x.Task(v, r.uid, s)
		}
		return rows.Found{}, false, nil
	}, func(i int) { r.Part.Cursor = found[i].Key + "\x00" })
}

// scanAsAdded is scan for all tasks in the order in which they were added. Its cursor is the next sequence number.
func (r *reader) scanAsAdded() (bool, error) {
	var from uint64
	if len(r.Part.Cursor) == 8 {
		from = binary.BigEndian.Uint64([]byte(r.Part.Cursor))
	}
	if from >= r.Before {
		return false, nil
	}
	continueAt := func(seq uint64) { r.Part.Cursor = string(binary.BigEndian.AppendUint64(nil, seq)) }
	tasks, to, err := r.Order.list(r.v, r.uid, from, r.Before, r.Part.End)
	if err != nil || to == 0 {
		r.rows = pageRows // The ids have used up what this page may read.
		return true, err
	}
	if len(tasks) == 0 {
		continueAt(to)
		return true, nil
	}
	return true, r.each(min(len(tasks), r.chunk()), func(v rows.View, i int) (rows.Found, bool, error) {
		f, ok, err := rows.FindTask(v, r.uid, tasks[i].id)
		// The task may have ended since it was listed, and another one may have its id.
		return f, ok && !f.Gone && f.Seq == tasks[i].seq, err
	}, func(i int) { continueAt(tasks[i].seq + 1) })
}

// each judges up to n tasks until the page is full, and calls passed after each one.
func (r *reader) each(n int, find func(rows.View, int) (rows.Found, bool, error), passed func(int)) error {
	read := func(v rows.View, i int) (rows.Found, bool, error) {
		f, ok, err := find(v, i)
		if ok && err == nil {
			err = r.readErrorType(v, &f)
		}
		if ok && err == nil && r.Filter.Step != "" {
			err = f.ReadSteps(v, r.uid, api.MaxJournalEntries)
		}
		return f, ok, err
	}
	v := rows.ReadAhead(r.v, n, func(v rows.View, i int) { _, _, _ = read(v, i) })
	for i := 0; i < n && !r.full(); i++ {
		f, ok, err := read(v, i)
		if ok && err == nil {
			err = r.judge(&f)
		}
		if err != nil {
			return err
		}
		r.rows++
		passed(i)
	}
	return nil
}

// readErrorType completes a task if the operation selects by error, or takes the error to another queue.
func (r *reader) readErrorType(v rows.View, f *rows.Found) error {
	if r.Filter.Error == "" && r.Filter.ErrorGroup == "" && r.Action != Move {
		return nil
	}
	return f.ReadErrorType(v, r.uid)
}

func (r *reader) judge(f *rows.Found) error {
	r.read += f.Size + f.ErrorSize
	verdict, err := r.match(f)
	if err != nil {
		return err
	}
	if verdict != search.Match {
		r.passOver(verdict)
		return nil
	}
	if wait := r.wait(f); wait != NoWait {
		r.Wait, r.WaitsAt = wait, f.ID
		return nil
	}
	why, err := r.skip(f)
	if err == nil && why == NoSkip && r.Verdict != nil {
		if spared, err := r.spare(f); spared || err != nil {
			return err
		}
	}
	switch {
	case err != nil:
	case why != NoSkip:
		r.Skip(why)
	case r.DryRun: // It has no phaseAhead.
		var n int64
		n, err = r.wouldChange(f)
		r.Part.Examined, r.Part.Changed = r.Part.Examined+1, r.Part.Changed+n
	default:
		r.Tasks, r.bytes = append(r.Tasks, *f), r.bytes+f.Size+f.ErrorSize
	}
	return err
}

// passOver counts a task that is not selected. The counts are stored with the cursor, so a crash cannot count it twice.
func (r *reader) passOver(verdict search.Verdict) {
	if r.Part.Phase == phaseAhead {
		return // The main phase meets it again.
	}
	r.Part.Examined++
	if verdict == search.Unreadable && r.CountsUnreadable {
		r.Part.AddUnreadable(1)
	}
}

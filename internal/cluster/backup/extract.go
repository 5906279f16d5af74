package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

const (
	// maxExtracted limits the tasks of an Extract, each of which takes about 100 bytes of memory.
	maxExtracted = 20_000_000
	// MaxRestoredTasks is how many tasks a call of RestoreTasks may have.
	MaxRestoredTasks = 1000
)

// Extract collects the tasks of one queue from the rows of a backup. These are not in the order of the tasks, so they wait in a file.
type Extract struct {
	// Queue is nil if the backup does not have it.
	Queue *v1.StoredQueue
	// Left counts what the backup has of the queue besides its tasks.
	Left Left

	root   routing.Partition
	file   *os.File
	writer *bufio.Writer
	size   int64
	uids   map[uint64]bool
	tasks  map[taskRef]taskRows
}

// Left is what cannot come back with the tasks of a queue.
type Left struct {
	// Dependencies counts the tasks that waited for others and have come back dead. Only RestoreTasks can tell.
	Dependencies int64 `json:"dependencies"`
	// Dependents counts the links to tasks that waited for these.
	Dependents  int64 `json:"dependents"`
	Schedules   int64 `json:"schedules"`
	Completed   int64 `json:"completed_tasks"`
	Checkpoints int64 `json:"checkpoints"`
	// Outgoing counts the tasks that were on their way out of a partition.
	Outgoing int64 `json:"outgoing_tasks"`
}

type (
	taskRef  struct{ uid, seq uint64 }
	taskRows struct{ body, state extent }
	extent   struct{ at, size int64 }
)

// NewExtract returns an Extract that uses an empty file.
func NewExtract(namespace, queue string, file *os.File) *Extract {
	return &Extract{root: routing.Root(namespace, queue), file: file, writer: bufio.NewWriter(file), uids: map[uint64]bool{}, tasks: map[taskRef]taskRows{}}
}

// Add takes the next row of the backup. A partition's meta row comes before its others.
func (x *Extract) Add(r record.Record) (err error) {
	key, _, value := r.Row()
	switch space := shard.Space(r.Space()); space {
	case rows.SpaceQueues:
		if _, wanted := fanout.RowOf(x.root); bytes.Equal(key, wanted) {
			x.Queue, err = queuerow.Decode(value)
		}
	case rows.SpaceMeta:
		if id, _ := routing.ParseKey(string(key)); id.Sibling(0) == x.root {
			uid, _, _, _ := rows.MetaIdentity(value)
			x.uids[uid] = true
			if m := new(rows.Meta); m.Decode(value) == nil {
				x.Left.Completed += m.Kept.Tasks
				x.Left.Checkpoints += m.Checkpoints
			}
		}
	default:
		if uid, ok := rows.UIDOf(space, key); ok && x.uids[uid] {
			x.Left.count(space, value)
			if seq, body, ok := rows.TaskRow(space, key); ok {
				err = x.keep(taskRef{uid, seq}, body, r)
			}
		}
	}
	return err
}

func (l *Left) count(space shard.Space, value []byte) {
	switch space {
	case rows.SpaceSchedules:
		l.Schedules++
	case rows.SpaceWatches:
		l.Dependents++
	case rows.SpaceOutbox:
		if m, err := rows.DecodeMessage(0, value); err == nil && m.Kind != rows.MessageNote && m.Kind != rows.MessageCancel {
			l.Outgoing++
		}
	}
}

func (x *Extract) keep(ref taskRef, body bool, r record.Record) error {
	t, known := x.tasks[ref]
	if !body && !known { // Bodies come first, so this one is lost.
		return nil
	}
	n, err := x.writer.Write(r.Append(nil))
	if body {
		t.body = extent{x.size, int64(n)}
	} else {
		t.state = extent{x.size, int64(n)}
	}
	x.tasks[ref] = t
	x.size += int64(n)
	if len(x.tasks) > maxExtracted {
		return refused("the queue has more than %d tasks; restore the whole backup into new nodes", maxExtracted)
	}
	return err
}

// Len returns the number of tasks.
func (x *Extract) Len() int { return len(x.tasks) }

// Each calls fn with the tasks, always in the same order. Those of a key are in the order in which they were added.
func (x *Extract) Each(fn func(*v1.RestoredTask) error) error {
	if err := x.writer.Flush(); err != nil {
		return err
	}
	for _, ref := range slices.SortedFunc(maps.Keys(x.tasks), func(a, b taskRef) int { return cmp.Or(cmp.Compare(a.seq, b.seq), cmp.Compare(a.uid, b.uid)) }) {
		body, err := x.read(x.tasks[ref].body)
		state, unread := x.read(x.tasks[ref].state)
		if err = cmp.Or(err, unread); err == nil {
			err = fn(restoredTask(body, state))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (x *Extract) read(e extent) (r record.Record, err error) {
	data := make([]byte, e.size)
	if _, err = x.file.ReadAt(data, e.at); err == nil && e.size > 0 {
		r, _, err = record.Cut(data)
	}
	return r, err
}

// restoredTask decides how a task comes back. One that might run too early is dead, which leaves the decision to a person.
func restoredTask(body, state record.Record) *v1.RestoredTask {
	var f rows.Found
	known := shard.Space(body.Space()) == rows.SpaceBacklog
	if state.Key != nil {
		key, _, value := state.Row()
		found, err := rows.DecodeState(shard.Space(state.Space()), key, value)
		f = found
		known = err == nil
	}
	t := &v1.RestoredTask{Attempts: f.Attempt, Started: f.Started()}
	_, _, t.Body = body.Row()
	at := max(f.At, f.Held.At)
	switch {
	case !known:
		t.Dead = true
		t.Error = "restored from a damaged backup that lacks its state"
	case rows.BodyHasSteps(t.Body):
		t.Waited = true
		t.Dead = true
		t.Error = "restored without its steps and signals; a redrive runs it from the start"
	case f.State == rows.StoredDead:
		t.Dead = true
		t.Error = strings.ToValidUTF8(f.LastError, "")
	case f.Blocked():
		t.Waited = true
		t.Dead = true
		t.Error = "restored without its dependencies; redrive it once the tasks that it waited for are done"
	case at > 0:
		t.RunAt = convert.Timestamp(at)
	}
	return t
}

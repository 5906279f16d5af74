package journal_test

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	uid, seq = 1, 7
	timeout  = int64(time.Minute) // of every wait

	completed = v1.StepState_STEP_STATE_COMPLETED
	failed    = v1.StepState_STEP_STATE_FAILED
	retrying  = v1.StepState_STEP_STATE_RETRYING
	waiting   = v1.StepState_STEP_STATE_WAITING
)

// rig is one task with three attempts, and a store for its journal. It begins in its first attempt.
type rig struct {
	*testing.T
	site  journal.Site
	store *partitiontest.Store
	task  rows.Found
	lease rows.Lease
	last  *rows.JournalEdit
	bytes int64 // the sum of all edits
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t, store: &partitiontest.Store{}}
	r.site = journal.Site{View: r.store, ID: routing.Root("default", "q"), UID: uid, Wall: 1e18, Time: 1e9, MaxAttempts: 3, Level: feature.Newest}
	r.task.Body = rows.Body{ID: routing.TaskID{1}, Constraints: &rows.Constraints{Key: "group"}}
	r.task.StoredTask = rows.StoredTask{Seq: seq, ID: r.task.Body.ID, Constraints: r.task.Body.Constraints, Loc: rows.Location{Deferred: true}}
	var b rows.Batch
	b.PutBody(r.task.Loc, uid, seq, r.task.Body.Append(nil))
	require.NoError(t, (&rows.Write{Ops: b.Args}).Apply(r.store))
	r.attempt(1)
	return r
}

// attempt gives the task a new lease.
func (r *rig) attempt(n int32) {
	r.task.State = rows.StoredLeased
	r.task.Held = rows.Held{}
	r.lease = rows.Lease{ID: r.task.ID, Loc: r.task.Loc, Attempt: n, Nonce: r.lease.Nonce + 1}
}

// suspend holds the task at the wait of the last edit.
func (r *rig) suspend() {
	r.task.State = rows.StoredHeld
	r.task.Held = rows.Held{Reasons: rows.HeldByWait, At: *r.last.WaitUntil + rows.OwnTime}
}

func (r *rig) redrive() {
	r.task.State = rows.StoredHeld
	r.task.Held = rows.Held{Reasons: rows.HeldToRewind, At: r.site.Time + rows.OwnTime}
	r.do(r.task.Held.JournalTimer(seq))
	r.attempt(1)
}

func (r *rig) open() *journal.Run { return journal.Open(r.site, &r.task) }

func (r *rig) openLeased() *journal.Run {
	r.lease.Constraints = r.task.Constraints
	return journal.OpenLeased(r.site, seq, &r.lease)
}

// apply stores an edit, and checks that all edits have accounted for exactly the bytes that are stored.
func (r *rig) apply(run *journal.Run) {
	r.Helper()
	edit, err := run.Finish()
	require.NoError(r, err)
	var b rows.Batch
	for _, change := range edit.Changes {
		b.Change(change)
	}
	if edit.DeleteAll {
		b.DeleteJournal(uid, seq)
	}
	require.NoError(r, (&rows.Write{Ops: b.Args}).Apply(r.store))
	r.task.Constraints = r.task.Constraints.With(edit.Flags)
	r.last = edit
	r.bytes += edit.Bytes

	var stored int64
	require.NoError(r, rows.Each(r.store, uid, &rows.Step{Seq: seq}, &rows.Step{Seq: seq, Number: rows.SeqEnd}, func(s *rows.Step) bool {
		stored += s.Size()
		return true
	}))
	require.NoError(r, rows.Each(r.store, uid, &rows.LogChunk{Seq: seq}, &rows.LogChunk{Seq: seq, Last: rows.Never}, func(c *rows.LogChunk) bool {
		stored += c.Size()
		return true
	}))
	require.NoError(r, rows.Each(r.store, uid, &rows.StreamChunk{Seq: seq}, &rows.StreamChunk{Seq: seq, Stream: "\xff"}, func(c *rows.StreamChunk) bool {
		stored += c.Size()
		return true
	}))
	require.Equal(r, stored, r.bytes)
}

func (r *rig) tryRecord(record *journal.Record) (*v1.Step, error) {
	run := r.openLeased()
	result, err := run.Record(record)
	r.apply(run)
	return result.GetStep(), err
}

func (r *rig) record(record *journal.Record) *v1.Step {
	r.Helper()
	step, err := r.tryRecord(record)
	require.NoError(r, err)
	return step
}

func (r *rig) trySignal(name, json string) (*v1.SignalTaskResponse, error) {
	run := r.open()
	answer, err := run.Signal(name, &v1.Value{Payload: []byte(json), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()})
	r.apply(run)
	return answer, err
}

func (r *rig) signal(name, json string) *v1.SignalTaskResponse {
	r.Helper()
	answer, err := r.trySignal(name, json)
	require.NoError(r, err)
	return answer
}

func (r *rig) do(c *rows.JournalTimer) {
	run := r.open()
	run.Do(c)
	r.apply(run)
}

// report tells the outcome of the child that a message has started.
func (r *rig) report(child rows.QueueMessage, outcome rows.Outcome) {
	caller, _ := child.Child()
	run := r.open()
	run.Report(&rows.Report{Caller: *caller, Child: child.ID, Outcome: outcome})
	r.apply(run)
}

// states returns those of the steps and children, as a worker gets them.
func (r *rig) states() (states []v1.StepState) {
	page, err := journal.ForWorker(r.site, seq, 1, new(int64(1<<30)))
	require.NoError(r, err)
	for _, s := range page.GetSteps() {
		states = append(states, s.GetState())
	}
	return states
}

// sent returns the tasks that the messages of one kind in the last edit are about.
func (r *rig) sent(kind rows.MessageKind) (ids []routing.TaskID) {
	for _, m := range r.last.Messages {
		if m.Kind == kind {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func success(name, value string) *journal.Record {
	return &journal.Record{Name: name, Type: v1.StepType_STEP_TYPE_RUN, Value: &v1.Value{Payload: []byte(value)}}
}

func failure(name string, forGood bool) *journal.Record {
	return &journal.Record{Name: name, Type: v1.StepType_STEP_TYPE_RUN, Error: &v1.TaskError{Message: "declined"}, NotRetryable: forGood}
}

func receive(name string, others ...string) *journal.Record {
	return &journal.Record{Name: name, Type: v1.StepType_STEP_TYPE_RECEIVE, Signals: append([]string{name}, others...), Wait: durationpb.New(time.Duration(timeout))}
}

func gather(children int) *journal.Record {
	record := &journal.Record{Name: "parts", Type: v1.StepType_STEP_TYPE_GATHER, Wait: durationpb.New(time.Duration(timeout))}
	for range children {
		record.Children = append(record.Children, &v1.RecordStepsRequest_Child{Queue: "q", Task: &v1.TaskSpec{Id: uuid.NewString(), Kind: "part"}})
	}
	return record
}

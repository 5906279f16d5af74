package switchyard

import (
	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskid"
)

// OpenBatch is the Task.BatchSize of a batch whose size is not known yet.
const OpenBatch = api.OpenBatch

// TaskRef names a task in the client's namespace, for Task.After and Task.Batch.
// AddResult.Ref and Job.Ref return one.
type TaskRef struct {
	ID string
	// Queue is the task's queue. It can be empty if both tasks are in the same one.
	Queue string
	// Key is the task's key. It is optional, and saves a search in all partitions.
	Key string
}

func (r TaskRef) proto() *v1.TaskRef { return &v1.TaskRef{Id: r.ID, Queue: r.Queue, Key: r.Key} }

// Ref names the task that was added, or the one that it was merged with.
func (r AddResult) Ref() TaskRef { return TaskRef{ID: r.ID, Queue: r.queue, Key: r.key} }

// Ref names the job's task. A handler can use it to add a task that starts once
// this one is completed.
func (j *Job) Ref() TaskRef { return TaskRef{ID: j.ID, Queue: j.Queue, Key: j.Key} }

// Refs names the tasks of results, for Task.After. If one of them was not added,
// the server refuses the task that would wait for it.
func Refs(results ...AddResult) []TaskRef {
	refs := make([]TaskRef, len(results))
	for i, r := range results {
		refs[i] = r.Ref()
	}
	return refs
}

// FindOption helps the server to find a task.
type FindOption struct{ key string }

// ByKey gives the key of the task, which saves a search in all partitions. Find
// needs it for a task that has one.
func ByKey(key string) FindOption { return FindOption{key} }

func keyOf(opts []FindOption) string {
	if len(opts) == 0 {
		return ""
	}
	return opts[len(opts)-1].key
}

// HoldReason says what a held task is waiting for. It is empty for other tasks.
type HoldReason string

// The reasons why a task is held.
const (
	// HeldByKeyConcurrency means that its key is at its concurrency limit.
	HeldByKeyConcurrency HoldReason = "key_concurrency"
	// HeldByGroup means that an earlier task of its key in an ordered queue has
	// not ended.
	HeldByGroup HoldReason = "group"
	// HeldByDependency means that a task in After, or a member of its batch, has
	// not ended.
	HeldByDependency HoldReason = "dependency"
	// HeldSuspended means that its handler sleeps, or waits for a signal or for children.
	HeldSuspended HoldReason = "suspended"
	// HeldByRunAgain means that another task with the same unique value goes first.
	HeldByRunAgain HoldReason = "run_again"
	// HeldByFailureHandler means that it was redriven, and its failure handler has yet
	// to finish or to be withdrawn.
	HeldByFailureHandler HoldReason = "failure_handler"
)

var holdReasons = map[v1.HoldReason]HoldReason{
	v1.HoldReason_HOLD_REASON_KEY_CONCURRENCY: HeldByKeyConcurrency,
	v1.HoldReason_HOLD_REASON_GROUP:           HeldByGroup,
	v1.HoldReason_HOLD_REASON_DEPENDENCY:      HeldByDependency,
	v1.HoldReason_HOLD_REASON_SUSPENDED:       HeldSuspended,
	v1.HoldReason_HOLD_REASON_RUN_AGAIN:       HeldByRunAgain,
	v1.HoldReason_HOLD_REASON_FAILURE_HANDLER: HeldByFailureHandler,
}

// NewID returns a new task ID, which is a UUID of version 7. The IDs of a
// process are strictly increasing, even if the system clock is set back. NewID
// is safe for concurrent use.
//
// The random part comes from the ChaCha8 generator of the Go runtime, which the
// operating system seeds. IDs do not collide, but they must not be used as
// secrets.
func NewID() string { return taskid.New() }

func taskRefOf(ref *v1.TaskRef) TaskRef {
	return TaskRef{ID: ref.GetId(), Queue: ref.GetQueue(), Key: ref.GetKey()}
}

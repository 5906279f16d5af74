package switchyard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// ErrErasureIncomplete is the error of a wait for an erasure that was stopped, or for a dry run that has failed.
var ErrErasureIncomplete = errors.New("the erasure has ended before it was done")

// erasurePollTimeout keeps a node that has frozen from holding up a wait.
const erasurePollTimeout = 10 * time.Second

// EraseOptions say which tasks Queues.Erase erases. It needs a Filter with at
// least one condition, or IDs. A list or a map that is empty but not nil is an
// error, and so is a header without a value.
//
// An empty string or a nil list is no condition. Before you combine a tenant's
// key with another condition, make sure that it is not empty.
type EraseOptions struct {
	// Filter selects tasks in all states, ended ones too, unless it names some. It
	// cannot have Workers, Silent or SilentFor.
	Filter TaskFilter
	// IDs selects at most 1,000 tasks. They must match Filter too.
	IDs []string
	// Queues limits the selection to at most 100 queues, which must exist. nil: all.
	Queues []string

	// ErasureID names the erasure within its namespace. It stays on record, so it
	// should not name a person. If the same erasure was started under this ID before,
	// nothing new starts; for another, the error is ErrOperationExists. Empty: a new UUID.
	ErasureID string
	// DryRun only counts the tasks, and reports the gaps.
	DryRun bool
	// HistoryOnly removes only ended tasks, as if their retention were over. It cancels nothing, and
	// leaves their relatives. Filter.AddedBefore then applies to their ends too.
	HistoryOnly bool
	// NoWait makes Erase return as soon as the erasure has started, without its counts.
	NoWait bool
}

// check refuses what has probably come out empty by mistake. The server cannot see the difference.
func (o *EraseOptions) check() error {
	for _, list := range []struct {
		name  string
		empty bool
	}{
		{"IDs", o.IDs != nil && len(o.IDs) == 0},
		{"Queues", o.Queues != nil && len(o.Queues) == 0},
		{"Filter.States", o.Filter.States != nil && len(o.Filter.States) == 0},
		{"Filter.Kinds", o.Filter.Kinds != nil && len(o.Filter.Kinds) == 0},
		{"Filter.Headers", o.Filter.Headers != nil && len(o.Filter.Headers) == 0},
		{"Filter.Workers", o.Filter.Workers != nil && len(o.Filter.Workers) == 0},
	} {
		if list.empty {
			return fmt.Errorf("switchyard: erase tasks: %s is empty; use nil if it is not to limit the selection", list.name)
		}
	}
	return nil
}

// ErasureState says how far an erasure is.
type ErasureState int

// The states of an erasure.
const (
	// ErasureRunning is finding and erasing tasks.
	ErasureRunning = ErasureState(v1.ErasureState_ERASURE_STATE_RUNNING)
	// ErasureCleaning means that no answer and no new backup has the tasks, but the files of some members may.
	ErasureCleaning = ErasureState(v1.ErasureState_ERASURE_STATE_CLEANING)
	// ErasureDone means that no file of any member has them.
	ErasureDone     = ErasureState(v1.ErasureState_ERASURE_STATE_DONE)
	ErasureStopping = ErasureState(v1.ErasureState_ERASURE_STATE_STOPPING)
	// ErasureStopped has left the remaining tasks. Those that it has erased may still be in files.
	ErasureStopped = ErasureState(v1.ErasureState_ERASURE_STATE_STOPPED)
	// ErasureFailed is a dry run that has lost its node. A real erasure never fails.
	ErasureFailed = ErasureState(v1.ErasureState_ERASURE_STATE_FAILED)
)

// String returns a name such as "running" or "done".
func (s ErasureState) String() string {
	return strings.ToLower(strings.TrimPrefix(v1.ErasureState(saturate(int(s))).String(), "ERASURE_STATE_"))
}

// Erasure is the progress or the outcome of Queues.Erase. It never has the filter.
type Erasure struct {
	ID                  string
	State               ErasureState
	DryRun, HistoryOnly bool
	// Digest is the SHA-256 of the filter, the IDs and the queues, in hex. The audit log has the same.
	Digest string
	// StartedBy is the name of the API key, certificate or token that started it, if any.
	StartedBy string
	// ErasedAt is when it erased its last task, and EndedAt when it was done, was stopped or failed. They are zero until then.
	StartedAt, ErasedAt, EndedAt time.Time
	// It reads the namespace in passes. Total is about how many tasks a pass looks at, and Examined how many this one has.
	Pass            int
	Examined, Total int64
	// Erased counts the tasks that it has erased, or in a dry run would. Of those, Cancelled had not ended,
	// and Related were not selected, but are children, failure handlers or dead letters of tasks that were.
	Erased, Cancelled, Related int64
	// Objects counts the offloaded objects that the tasks named; see Queues.ErasedObjects.
	Objects int64
	// Gaps is what it could not reach or read. It is complete once the erasure is no longer running.
	Gaps []ErasureGap
	// Pending has the members whose files may still have the tasks, while it is cleaning.
	Pending []PendingMember
	// Problem says what holds it up at the moment, or why it has failed.
	Problem string
}

// ErasureGap is something that an erasure has left, and that may belong to what it was to erase.
type ErasureGap struct {
	// Reason is a name such as "unreadable" or "added_later"; see ErasureGapReason
	// in the protocol. Every erasure has the gap "outside".
	Reason string
	// Queue is empty if the gap concerns no queue, or too many.
	Queue string
	Count int64
	// Description tells people what to do.
	Description string

	taskIDs string // A slice would keep gaps from being compared.
}

// TaskIDs returns up to 20 of its tasks, if it is about tasks.
func (g ErasureGap) TaskIDs() []string { return strings.Fields(g.taskIDs) }

// PendingMember is a member of the store that has yet to clean its files.
type PendingMember struct {
	// Member is empty while its replica set has no master.
	ReplicaSet, Member string
	// Status tells people what it is doing, or why it cannot.
	Status string
}

func erasureOf(e *v1.Erasure) Erasure {
	out := Erasure{
		ID: e.GetId(), State: ErasureState(e.GetState()), DryRun: e.GetDryRun(), HistoryOnly: e.GetHistoryOnly(), Digest: e.GetDigest(), StartedBy: e.GetStartedBy(),
		StartedAt: timeOf(e.GetStartedAt()), ErasedAt: timeOf(e.GetErasedAt()), EndedAt: timeOf(e.GetEndedAt()),
		Pass: int(e.GetPass()), Examined: e.GetExamined(), Total: e.GetTotal(),
		Erased: e.GetErased(), Cancelled: e.GetCancelled(), Related: e.GetRelated(), Objects: e.GetObjects(), Problem: e.GetProblem(),
	}
	for _, gap := range e.GetGaps() {
		why := strings.ToLower(strings.TrimPrefix(gap.GetReason().String(), "ERASURE_GAP_REASON_"))
		out.Gaps = append(out.Gaps, ErasureGap{
			Reason: why, Queue: gap.GetQueue(), Count: gap.GetCount(), Description: gap.GetDescription(), taskIDs: strings.Join(gap.GetTaskIds(), " "),
		})
	}
	for _, m := range e.GetPending() {
		out.Pending = append(out.Pending, PendingMember{ReplicaSet: m.GetReplicaSet(), Member: m.GetMember(), Status: m.GetStatus()})
	}
	return out
}

func (e Erasure) ended() bool { return !e.EndedAt.IsZero() }

// counted reports whether its counts, gaps and objects are final.
func (e Erasure) counted() bool { return e.State == ErasureCleaning || e.ended() }

// incomplete returns an error if it has ended before it was done.
func (e Erasure) incomplete() error {
	switch e.State {
	case ErasureStopped:
		return fmt.Errorf("erasure %q was stopped: %w", e.ID, ErrErasureIncomplete)
	case ErasureFailed:
		return fmt.Errorf("erasure %q has failed (%s): %w", e.ID, e.Problem, ErrErasureIncomplete)
	}
	return nil
}

// Erase removes all content of the selected tasks, and of their children, failure
// handlers and dead letters. It cancels those that have not ended. It needs the
// right "manage" on all queues of the namespace, and cannot be undone.
//
// It returns once no answer of the server has the tasks any more, with the final
// counts and gaps. WaitErasure then waits until they are gone from the disks too.
// If ctx ends first, the erasure goes on.
//
// The result has the ID of the erasure even if there is an error, because it may
// have started all the same. Repeating the call with that ID is safe.
func (q Queues) Erase(ctx context.Context, o EraseOptions) (Erasure, error) {
	out := Erasure{ID: cmp.Or(o.ErasureID, NewID())}
	if err := o.check(); err != nil {
		return out, err
	}
	request := &v1.EraseTasksRequest{
		Namespace: q.c.opts.namespace, ErasureId: out.ID, Filter: o.Filter.proto(), Ids: o.IDs, Queues: o.Queues, DryRun: o.DryRun, HistoryOnly: o.HistoryOnly,
	}
	err := q.callErasures(ctx, "start erasure", out.ID, func(ctx context.Context) error {
		response, err := q.c.rpc.Queues.EraseTasks(ctx, request)
		if err == nil {
			out = erasureOf(response.GetErasure())
		}
		return err
	})
	if err == nil && !o.NoWait {
		out, err = q.followErasure(ctx, out, Erasure.counted)
	}
	return out, cmp.Or(err, out.incomplete())
}

// Erasure returns an erasure. A namespace remembers its last 1,000; for others the error is ErrOperationNotFound.
func (q Queues) Erasure(ctx context.Context, id string) (Erasure, error) {
	response, err := q.getErasure(ctx, &v1.GetErasureRequest{Namespace: q.c.opts.namespace, Id: id})
	return erasureOf(response.GetErasure()), err
}

// WaitErasure returns an erasure once it is done, which takes as long as a member
// of the store is down. It outlasts failovers and outages. If the erasure ends in
// another way, the error is ErrErasureIncomplete. If ctx ends first, the erasure
// goes on, and the result is its last known progress.
func (q Queues) WaitErasure(ctx context.Context, id string) (Erasure, error) {
	e, err := q.followErasure(ctx, Erasure{ID: id}, Erasure.ended)
	return e, cmp.Or(err, e.incomplete())
}

// StopErasure makes an erasure select no more tasks, and returns at once. It still
// erases the relatives of those that it has erased, and waits up to a minute for their
// workers. They may all remain in files. It has no effect on one that has ended.
func (q Queues) StopErasure(ctx context.Context, id string) (Erasure, error) {
	var out Erasure
	err := q.callErasures(ctx, "stop erasure", id, func(ctx context.Context) error {
		response, err := q.c.rpc.Queues.StopErasure(ctx, &v1.StopErasureRequest{Namespace: q.c.opts.namespace, Id: id})
		out = erasureOf(response.GetErasure())
		return err
	})
	return out, err
}

// Erasures iterates over the erasures and dry runs of the namespace, the newest first. It ends after an error.
func (q Queues) Erasures(ctx context.Context) iter.Seq2[Erasure, error] {
	return pages(func(token string) (page []Erasure, next string, err error) {
		err = q.callErasures(ctx, "list the erasures of namespace", q.c.opts.namespace, func(ctx context.Context) error {
			response, err := q.c.rpc.Queues.ListErasures(ctx, &v1.ListErasuresRequest{Namespace: q.c.opts.namespace, PageToken: token})
			for _, e := range response.GetErasures() {
				page = append(page, erasureOf(e))
			}
			next = response.GetNextPageToken()
			return err
		})
		return page, next, err
	})
}

// ErasedObjects iterates over the names of the offloaded objects that an erasure's
// tasks named. The server cannot delete them. Those of a dry run are still in use.
// It first waits until the erasure is no longer running, and ends after an error.
func (q Queues) ErasedObjects(ctx context.Context, id string) iter.Seq2[string, error] {
	return pages(func(token string) (page []string, next string, err error) {
		if token == "" {
			if _, err := q.followErasure(ctx, Erasure{ID: id}, Erasure.counted); err != nil {
				return nil, "", err
			}
		}
		response, err := q.getErasure(ctx, &v1.GetErasureRequest{Namespace: q.c.opts.namespace, Id: id, IncludeObjects: true, PageToken: token})
		return response.GetObjects(), response.GetNextPageToken(), err
	})
}

// followErasure reads an erasure until it has reached a state. With an error, it returns the last progress that it has seen.
func (q Queues) followErasure(ctx context.Context, e Erasure, reached func(Erasure) bool) (Erasure, error) {
	for pause := pace.Doubling(5*time.Millisecond, 500*time.Millisecond); !reached(e); {
		if !pause.Sleep(ctx) {
			return e, fmt.Errorf("wait for erasure %q: %w", e.ID, ctx.Err())
		}
		poll, cancel := context.WithTimeout(ctx, erasurePollTimeout)
		next, err := q.Erasure(poll, e.ID)
		cancel()
		// The call repeats itself after transient errors, so an outage ends it with its deadline.
		if err == nil {
			e = next
		} else if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return e, err
		}
	}
	return e, nil
}

func (q Queues) getErasure(ctx context.Context, request *v1.GetErasureRequest) (response *v1.GetErasureResponse, err error) {
	err = q.callErasures(ctx, "get erasure", request.GetId(), func(ctx context.Context) (err error) {
		response, err = q.c.rpc.Queues.GetErasure(ctx, request)
		return err
	})
	return response, err
}

func (q Queues) callErasures(ctx context.Context, op, name string, call func(context.Context) error) error {
	if err := q.c.rpc.Require(ctx, rpc.FeatureErasure, "erasures"); err != nil {
		return err
	}
	return q.c.rpc.Do(ctx, op, quote(name), func(ctx context.Context, _ bool) error { return call(ctx) })
}

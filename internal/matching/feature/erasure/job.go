package erasure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/erasurerow"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// reportEvery is how often the progress is stored.
	reportEvery = 250 * time.Millisecond
	// The pauses after an error, and between two questions to the members, grow to these.
	lastRetry, lastQuestion = 5 * time.Second, 2 * time.Second
)

var (
	errMoved   = errors.New("another node drives the erasure now")
	errChanged = errors.New("the erasure has been stopped")
)

// job drives one erasure. It can do without what it keeps in memory, except for the filter of a dry run.
type job struct {
	svc     *Service
	name    erasurerow.Name
	request *v1.EraseTasksRequest

	// number is the start, in unix nanoseconds.
	number uint64
	// progress is the erasure as it is to be stored next, and reportedAt when that was last done, on the monotonic clock.
	progress   *v1.Erasure
	reportedAt int64
	ledger     *ledger
	erasing    bool // its state is RUNNING, and it is no dry run
	pass       int  // of this driver, from 1 on
	found      bool // the current pass has erased something
}

// run returns when the erasure has ended, or belongs to another node.
func (j *job) run(ctx context.Context) {
	for pause := pace.Doubling(background.LastRetry, lastRetry); j.svc.Owns(erasurerow.Home); {
		ended, err := j.advance(ctx)
		if ended || ctx.Err() != nil {
			return
		}
		if err == nil || errors.Is(err, errChanged) || errors.Is(err, errMoved) {
			continue
		}
		j.reportError(ctx, err)
		if !pause.Sleep(ctx) {
			return
		}
	}
}

// reportError stores why the erasure is held up, if it can.
func (j *job) reportError(ctx context.Context, cause error) {
	_, _ = j.svc.table.Edit(ctx, j.name, func(s *v1.StoredErasure) (*v1.StoredErasure, error) {
		if s == nil || s.GetErasure().GetEndedAt() != nil {
			return nil, nil
		}
		s.Erasure.Problem = strings.ToValidUTF8(cause.Error(), "")
		return s, nil
	})
}

// advance takes the erasure from its stored state to the next.
func (j *job) advance(ctx context.Context) (ended bool, err error) {
	stored, err := j.svc.table.Get(ctx, j.name)
	if err != nil {
		return false, err
	}
	e := stored.GetErasure()
	if e == nil || e.GetEndedAt() != nil {
		return true, nil
	}
	j.progress = e
	j.ledger = nil
	j.number = uint64(e.GetStartedAt().AsTime().UnixNano())
	j.request = cmp.Or(stored.GetRequest(), j.request)
	j.erasing = e.GetState() == v1.ErasureState_ERASURE_STATE_RUNNING && !e.GetDryRun()
	switch {
	case e.GetState() == v1.ErasureState_ERASURE_STATE_CLEANING:
		return false, j.clean(ctx)
	case e.GetState() == v1.ErasureState_ERASURE_STATE_STOPPING:
		return false, j.stop(ctx)
	case j.request == nil:
		e.Problem = "the node that ran this dry run has gone, and only it had the filter; start another"
		return false, j.end(ctx, v1.ErasureState_ERASURE_STATE_FAILED)
	case e.GetDryRun():
		if err := j.list(ctx, j.eraseAll); err != nil {
			return false, err
		}
		return false, j.end(ctx, v1.ErasureState_ERASURE_STATE_DONE)
	}
	if err := j.awaitEarlier(ctx); err != nil {
		return false, err
	}
	if err := j.list(ctx, j.eraseAll); err != nil {
		return false, err
	}
	e.ErasedAt = convert.Timestamp(j.svc.Now())
	e.Pending = j.svc.Router.MembersToExpunge(ctx)
	return false, j.store(ctx, v1.ErasureState_ERASURE_STATE_CLEANING)
}

// awaitEarlier waits until no earlier erasure has marks in the namespace. It may have erased a task, and not yet its children.
func (j *job) awaitEarlier(ctx context.Context) error {
	for pause := pace.Doubling(reportEvery/4, lastQuestion); ; {
		all, err := j.svc.table.List(ctx, j.name.Namespace)
		at := slices.IndexFunc(all, func(e *v1.Erasure) bool {
			marks := e.GetState() == v1.ErasureState_ERASURE_STATE_RUNNING || e.GetState() == v1.ErasureState_ERASURE_STATE_STOPPING
			return marks && !e.GetDryRun() && erasurerow.Place(e) > erasurerow.Place(j.progress)
		})
		if err != nil || at < 0 {
			return err
		}
		if err := j.wait(ctx, &pause, fmt.Sprintf("waiting for erasure %q", all[at].GetId())); err != nil {
			return err
		}
	}
}

// list has fill complete the ledger, and stores its objects.
func (j *job) list(ctx context.Context, fill func(context.Context) error) error {
	if err := fill(ctx); err != nil {
		return err
	}
	state := j.progress.GetState()
	j.progress.Problem = ""
	j.progress.Gaps = j.ledger.gaps.report()
	return j.svc.table.PutObjects(ctx, j.name, slices.Sorted(maps.Keys(j.ledger.objects)), func(e *v1.Erasure) bool { return e.GetState() != state })
}

func (j *job) stop(ctx context.Context) error {
	if !j.progress.GetDryRun() && j.progress.GetErasedAt() == nil {
		if err := j.list(ctx, j.eraseRelated); err != nil {
			return err
		}
		// The counts must be stored before the marks go.
		j.progress.ErasedAt = convert.Timestamp(j.svc.Now())
		return j.store(ctx, v1.ErasureState_ERASURE_STATE_STOPPING)
	}
	if j.progress.GetDryRun() {
		j.progress.Objects = 0 // They were not listed.
	} else if err := j.deleteMarks(ctx); err != nil {
		return err
	}
	j.progress.Problem = ""
	return j.end(ctx, v1.ErasureState_ERASURE_STATE_STOPPED)
}

func (j *job) deleteMarks(ctx context.Context) error {
	return j.eachPartition(ctx, func(id routing.Partition) error {
		_, err := j.step(ctx, id, &v1.StepErasureRequest{Finish: true})
		return err
	})
}

// clean waits until all members have expunged their files.
func (j *job) clean(ctx context.Context) error {
	j.request = nil
	if err := j.deleteMarks(ctx); err != nil {
		return err
	}
	for pause := pace.Doubling(reportEvery/4, lastQuestion); ; {
		if j.progress.Pending = j.svc.Router.Expunge(ctx, j.number); len(j.progress.Pending) == 0 && ctx.Err() == nil {
			j.progress.Problem = ""
			return j.end(ctx, v1.ErasureState_ERASURE_STATE_DONE)
		}
		if err := j.wait(ctx, &pause, ""); err != nil {
			return err
		}
	}
}

// wait reports what the job waits for, and pauses.
func (j *job) wait(ctx context.Context, pause *pace.Pause, problem string) error {
	if err := j.report(ctx, problem); err != nil {
		return err
	}
	pause.Sleep(ctx)
	return ctx.Err()
}

// report stores the progress from time to time. It fails if the job must not go on.
func (j *job) report(ctx context.Context, problem string) error {
	if !j.svc.Owns(erasurerow.Home) {
		return errMoved
	}
	if j.svc.Monotonic()-j.reportedAt < int64(reportEvery) {
		return ctx.Err()
	}
	j.progress.Problem = problem
	return j.store(ctx, j.progress.GetState())
}

// store writes the progress with a state, unless another one than this job's has been stored meanwhile.
func (j *job) store(ctx context.Context, state v1.ErasureState) error {
	j.reportedAt = j.svc.Monotonic()
	if j.ledger != nil {
		j.ledger.count(j.progress)
	}
	_, err := j.svc.table.Edit(ctx, j.name, func(s *v1.StoredErasure) (*v1.StoredErasure, error) {
		was := s.GetErasure()
		if was.GetState() != j.progress.GetState() || (was.GetErasedAt() != nil && j.ledger != nil) {
			return nil, errChanged
		}
		s.Erasure = proto.CloneOf(j.progress)
		s.Erasure.State = state
		if state != v1.ErasureState_ERASURE_STATE_RUNNING {
			s.Request = nil
		}
		return s, nil
	})
	return err
}

func (j *job) end(ctx context.Context, state v1.ErasureState) error {
	e := j.progress
	e.EndedAt = convert.Timestamp(j.svc.Now())
	e.Pending = nil
	if err := j.store(ctx, state); err != nil {
		return err
	}
	j.svc.Log.Info("an erasure has ended", "namespace", e.GetNamespace(), "erasure", e.GetId(), "digest", e.GetDigest(), "started_by", e.GetStartedBy(),
		"dry_run", e.GetDryRun(), "state", state, "erased", e.GetErased())
	return nil
}

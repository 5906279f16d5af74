package switchyard

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// ResultState says whether a completed task has a result. It is empty if the
// task is not completed, or if its handler gave no result.
type ResultState string

// The states of a result.
const (
	ResultKept ResultState = "kept"
	// ResultExpired means that the time of Task.KeepResult is over.
	ResultExpired ResultState = "expired"
	// ResultWithheld means that the caller lacks the right "payloads".
	ResultWithheld ResultState = "withheld"
)

var resultStates = map[v1.ResultState]ResultState{
	v1.ResultState_RESULT_STATE_KEPT: ResultKept, v1.ResultState_RESULT_STATE_EXPIRED: ResultExpired, v1.ResultState_RESULT_STATE_WITHHELD: ResultWithheld,
}

// UnknownFraction is the Fraction of a handler that cannot tell how far it has come.
const UnknownFraction = -1

// Progress says how far an attempt has come. See Job.SetProgress.
type Progress struct {
	// Fraction is 0 to 1, or UnknownFraction.
	Fraction  float64
	Text      string
	UpdatedAt time.Time
}

func progressOf(p *v1.Progress) *Progress {
	if p == nil {
		return nil
	}
	out := &Progress{UnknownFraction, p.GetText(), timeOf(p.GetUpdatedAt())}
	if p.Fraction != nil {
		out.Fraction = *p.Fraction
	}
	return out
}

// DoNotKeep is the Task.KeepCompleted of a task that is not kept, whatever its
// queue says.
const DoNotKeep time.Duration = -1

func keepProto(d time.Duration) *durationpb.Duration {
	if d == DoNotKeep {
		return durationpb.New(0)
	}
	return durationProto(d)
}

func keepOf(d *durationpb.Duration) time.Duration {
	if d != nil && d.AsDuration() == 0 {
		return DoNotKeep
	}
	return d.AsDuration()
}

// Rerun adds a copy of a completed task that is kept; see Task.KeepCompleted.
// The copy is ready at once, keeps its parents, and has no unique value. For
// any other task, the error is ErrTaskNotKept or ErrTaskNotFound.
func (c *Client) Rerun(ctx context.Context, queue, id string, opts ...FindOption) (AddResult, error) {
	if err := c.require(ctx, featureKeepCompleted, "Rerun"); err != nil {
		return AddResult{}, err
	}
	// With the ID, the server recognises a retry.
	request := &v1.RerunTaskRequest{Namespace: c.opts.namespace, Queue: queue, Id: id, Key: keyOf(opts), NewId: NewID()}
	var result AddResult
	err := c.do(ctx, "rerun task", id+" of queue "+quote(queue), func(ctx context.Context, _ bool) error {
		response, err := c.tasks.RerunTask(ctx, request)
		if err == nil {
			result = AddResult{ID: response.GetId(), queue: queue, key: request.Key}
		}
		return err
	})
	return result, err
}

package bulk

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/bulk/bulkrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// operationRound is how often a root stores the progress of an operation, and looks whether it is to stop.
	operationRound = 250 * time.Millisecond
	// stepsAtOnce bounds the partitions that work on one operation at a time, so that it leaves room for other work.
	stepsAtOnce = 4
	// stepTime bounds a step, and stepsPerSecond is how finely a rate limit is spread.
	stepTime       = 15 * time.Second
	stepsPerSecond = 10
)

// operationRun is the background job of one operation in its root. It can do without what it keeps in memory.
type operationRun struct {
	background.Partition
	svc       *Service
	operation string
	turn      int   // the part that is asked next
	notBefore int64 // when the rate limit allows the next step, on the monotonic clock
	// destination is when the queue of a move was created. It tells that queue from a later one with its name.
	destination time.Time
	leave       func() // takes it out of the gauge of running operations; nil unless it is counted
	deadlines   bool   // a move takes along tasks that have deadlines, or a delay may hold some up
}

// Run returns the job that drives an operation in its root, and what to call when that job ends.
func (svc *Service) Run(root background.Partition, operation string) (next background.Round, ended func()) {
	r := &operationRun{Partition: root, svc: svc, operation: operation}
	return r.round, r.close
}

// close runs when the operation or its job has ended. In the second case, the next owner of the root counts it.
func (r *operationRun) close() {
	if r.leave != nil {
		r.leave()
	}
	r.leave = nil
}

func (r *operationRun) round(ctx context.Context, _ *uint64) (idle bool, err error) {
	row, err := background.View(ctx, r.Partition, func(v *storage.View) (*rows.Operation, error) {
		return rows.GetOperation(v, r.UID(), r.operation)
	})
	if err != nil || row == nil || row.EndedAt != 0 {
		return err == nil, err
	}
	seen, err := convert.DecodeOperation(row)
	if err != nil {
		return false, err
	}
	// One that came with a frozen backup may be the mistake that led to the restore. It can still be stopped.
	if op := seen.GetOperation(); op.GetState() == v1.Operation_STATE_RUNNING && op.GetStartedAt().AsTime().UnixNano() < r.Settings().FrozenAt {
		return false, background.ErrLater
	}
	if r.leave == nil {
		r.leave = r.svc.metrics.enter(seen.GetOperation())
		r.deadlines = r.deadlines || r.meetsDeadlines(ctx, seen)
	}
	step := &v1.StepOperationRequest{Operation: seen.GetOperation(), Number: row.Number}
	failure, problem := r.checkDestination(ctx, step)
	if failure == "" && problem == nil {
		problem = r.advance(ctx, step, seen.GetParts())
		// The outboxes are also empty if their tasks have been turned back, so only now can it be known that they have arrived.
		if allDone(seen.GetParts()) {
			if failure, err = r.checkDestination(ctx, step); err != nil {
				return false, err
			}
		}
	}
	var remark string
	if allDone(seen.GetParts()) {
		remark = cmp.Or(r.underWay(ctx, seen.GetOperation()), r.svc.wouldBeRefused(ctx, seen))
		remark = strings.Trim(remark+"; "+r.lossWarning(ctx, seen), "; ")
	}
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	// A stop may have been stored meanwhile, so this builds on the row as it is now.
	stored, err := r.svc.editOperation(ctx, r.Partition, r.operation, func(s *v1.StoredOperation) {
		s.Parts, s.Operation.Problem = seen.GetParts(), ""
		if problem != nil {
			s.Operation.Problem = strings.ToValidUTF8(problem.Error(), "")
		}
		if failure != "" {
			s.Failure, s.Operation.State = failure, v1.Operation_STATE_STOPPING
		}
		sumUp(s, r.svc.Now())
		s.Operation.Problem = cmp.Or(s.Operation.Problem, remark)
	})
	if err == nil {
		r.svc.metrics.stored(stored.GetOperation())
	}
	if op := stored.GetOperation(); err == nil && op.GetEndedAt() != nil {
		r.close()
		r.svc.Log.Info("an operation has ended", "queue", r.ID().String(), "operation", op.GetId(), "action", op.GetRequest().GetAction(),
			"started_by", op.GetStartedBy(), "dry_run", op.GetRequest().GetDryRun(), "state", op.GetState(), "changed", op.GetChanged(), "skipped", op.GetSkipped())
		return true, nil
	}
	return false, cmp.Or(err, problem)
}

// underWay says what a move that is stopped leaves in the outboxes, or returns "". Those tasks count as changed, but are in
// neither queue.
func (r *operationRun) underWay(ctx context.Context, op *v1.Operation) string {
	to := op.GetRequest().GetToQueue()
	if to == "" || op.GetRequest().GetDryRun() || op.GetState() != v1.Operation_STATE_STOPPING {
		return ""
	}
	// The last page gets a moment to arrive. An error only costs the remark.
	var n int64
	for try := 0; try == 0 || n > 0 && try < 4 && pace.Sleep(ctx, operationRound); try++ {
		d, _ := r.svc.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: r.ID().Namespace, Queue: r.ID().Queue, IncludeOutgoing: true})
		n = d.GetOutgoing()[to]
	}
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("when it ended, queue %q had not accepted %d of the tasks; they arrive when it can take them, and are in neither queue until then", to, n)
}

// checkDestination completes the request for the steps of a move. failure says why the operation cannot go on at all.
func (r *operationRun) checkDestination(ctx context.Context, step *v1.StepOperationRequest) (failure string, err error) {
	op := step.GetOperation()
	to := op.GetRequest().GetToQueue()
	if to == "" || op.GetState() != v1.Operation_STATE_RUNNING {
		return "", nil
	}
	q, err := r.svc.GetRow(ctx, r.ID().Namespace, to)
	created := q.GetCreatedAt().AsTime()
	if err == nil && r.destination.IsZero() {
		r.destination = created
	}
	if reason.Of(err) == reason.QueueNotFound || err == nil && !created.Equal(r.destination) {
		return fmt.Sprintf("queue %q was deleted; tasks that were on their way there come back as dead, behind the later tasks of their keys", to), nil
	}
	step.TimeToLive = q.GetConfig().GetTimeToLive()
	return "", err
}

// advance asks the parts in turn for steps, for about the time of a round, and updates them. It returns what holds one up.
func (r *operationRun) advance(ctx context.Context, step *v1.StepOperationRequest, parts []*v1.OperationPart) (problem error) {
	svc, op := r.svc, step.GetOperation()
	rate, atOnce := op.GetRequest().GetRateLimit(), stepsAtOnce
	if step.Limit = bulkrules.PageTasks; op.GetRequest().GetDryRun() || op.GetState() != v1.Operation_STATE_RUNNING {
		rate = 0
	} else if rate > 0 {
		step.Limit = int32(min(max(rate/stepsPerSecond, 1), bulkrules.PageTasks))
		atOnce = int(min(max(rate/stepsPerSecond/bulkrules.PageTasks, 1), stepsAtOnce))
	}
	failed := make([]error, len(parts))
	for end := svc.Monotonic() + int64(operationRound); svc.Monotonic() < end; {
		// A partition that cannot be reached gets one try in a round, so that the others get the rest of it.
		var wave []int
		for range parts {
			if r.turn = (r.turn + 1) % len(parts); !parts[r.turn].GetDone() && failed[r.turn] == nil {
				if wave = append(wave, r.turn); len(wave) == atOnce {
					break
				}
			}
		}
		if len(wave) == 0 {
			break
		}
		if rate > 0 && (!pace.Sleep(ctx, time.Duration(min(r.notBefore, end)-svc.Monotonic())) || r.notBefore > end) {
			break
		}
		began, before := svc.Monotonic(), changedIn(parts)
		var steps sync.WaitGroup
		for _, i := range wave {
			steps.Go(func() { failed[i] = svc.Guarded(func() error { return r.askStep(ctx, step, &parts[i]) }) })
		}
		steps.Wait()
		if rate > 0 {
			// Time that was not used is not saved up, so there is no burst after a partition was away.
			r.notBefore = began + int64(float64(changedIn(parts)-before)/rate*float64(time.Second))
		}
	}
	return cmp.Or(failed...)
}

// askStep has a partition take one step, and replaces what is known of its part.
func (r *operationRun) askStep(ctx context.Context, step *v1.StepOperationRequest, part **v1.OperationPart) error {
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	id := r.ID().Sibling((*part).GetPartition())
	id.Sticky = (*part).GetStickyWorker()
	var resp *v1.StepOperationResponse
	peer, _, err := r.svc.Peers.Owner(id)
	if err == nil {
		resp, err = peer.StepOperation(ctx, &v1.StepOperationRequest{
			Operation: step.GetOperation(), Number: step.GetNumber(), Limit: step.GetLimit(), TimeToLive: step.GetTimeToLive(), Part: *part,
		})
	}
	if err != nil {
		return fmt.Errorf("partition %d: %w", id.Number, err)
	}
	*part = resp.GetPart()
	return nil
}

func allDone(parts []*v1.OperationPart) bool {
	return !slices.ContainsFunc(parts, func(p *v1.OperationPart) bool { return !p.GetDone() })
}

func changedIn(parts []*v1.OperationPart) (n int64) {
	for _, p := range parts {
		n += p.GetChanged()
	}
	return n
}

func unreadableIn(parts []*v1.OperationPart) (n int64) {
	for _, p := range parts {
		n += p.GetUnreadablePayloads()
	}
	return n
}

// sumUp sets the counts of an operation from its parts, and ends it if all of them are done.
func sumUp(s *v1.StoredOperation, now int64) {
	op := s.GetOperation()
	op.Examined, op.Changed, op.Skipped = 0, changedIn(s.GetParts()), 0
	for _, p := range s.GetParts() {
		op.Examined += p.GetExamined()
		op.Skipped += p.GetSkipped()
	}
	op.Total, op.Skips = max(op.GetTotal(), op.GetExamined()), convert.SumSkips(s.GetParts())
	sumFlagged(op, s.GetParts())
	if op.UnreadablePayloads != nil {
		op.UnreadablePayloads = new(unreadableIn(s.GetParts()))
	}
	if !allDone(s.GetParts()) {
		return
	}
	switch {
	case s.GetFailure() != "":
		op.State = v1.Operation_STATE_FAILED
	case op.GetState() == v1.Operation_STATE_STOPPING:
		op.State = v1.Operation_STATE_STOPPED
	default:
		op.State, op.Total = v1.Operation_STATE_DONE, op.GetExamined()
	}
	op.EndedAt, op.Problem, op.Request.Ids, s.Parts = convert.Timestamp(now), s.GetFailure(), nil, nil
}

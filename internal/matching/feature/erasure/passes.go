package erasure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// arrivalPasses is for how many passes the filter selects tasks that arrive from other queues. Otherwise a tenant whose tasks keep
	// dying would keep its erasure going.
	arrivalPasses = 4
	// stepTargets bounds the tasks that one write erases, so that other calls do not wait long behind it.
	stepTargets = 200
	// workerPatience is how long an erasure waits for the workers of erased tasks to stop.
	workerPatience = time.Minute
)

// eachQueue calls fn for the queues of the erasure's namespace.
func (j *job) eachQueue(ctx context.Context, fn func(*v1.StoredQueue) error) error {
	names, err := j.svc.QueueNames(ctx, j.name.Namespace, math.MaxInt)
	for i := 0; i < len(names) && err == nil; i++ {
		err = j.inQueue(ctx, names[i], fn)
	}
	return err
}

// inQueue calls fn unless the queue does not exist.
func (j *job) inQueue(ctx context.Context, name string, fn func(*v1.StoredQueue) error) error {
	row, err := j.svc.GetRow(ctx, j.name.Namespace, name)
	if err == nil {
		err = fn(row)
	}
	if err == nil || reason.Of(err) == reason.QueueNotFound {
		return nil
	}
	return fmt.Errorf("queue %q: %w", name, err)
}

// partitions returns a function for eachQueue that calls fn for all partitions.
func (j *job) partitions(ctx context.Context, fn func(routing.Partition) error) func(*v1.StoredQueue) error {
	return func(row *v1.StoredQueue) error {
		// One that came with a frozen backup may be the mistake that led to the restore. It can still be stopped.
		if j.erasing && j.number < uint64(row.GetFrozenAt()) {
			return errors.New("it is frozen since a restore; thaw it, or stop the erasure")
		}
		ids, err := j.svc.TaskPartitions(ctx, row)
		for i := 0; i < len(ids) && err == nil; i++ {
			err = fn(ids[i])
		}
		return err
	}
}

func (j *job) eachPartition(ctx context.Context, fn func(routing.Partition) error) error {
	return j.eachQueue(ctx, j.partitions(ctx, fn))
}

// load adds what has been erased so far to the ledger, and counts the tasks that are left.
func (j *job) load(ctx context.Context) error {
	j.ledger = cmp.Or(j.ledger, newLedger(maxNames))
	j.progress.Total = 0
	return j.eachPartition(ctx, func(id routing.Partition) error {
		m, ok, err := j.svc.StoredMeta(ctx, id)
		if err != nil || !ok {
			return err
		}
		j.progress.Total += m.Counts.Tasks() + m.Kept.Tasks - m.Kept.Emptied
		return j.loadMarks(ctx, id)
	})
}

func (j *job) loadMarks(ctx context.Context, id routing.Partition) error {
	for from := uint64(0); ; {
		marks, err := views.Stored(ctx, j.svc.Queues, id, func(v *storage.View, uid uint64) (marks []*rows.ErasedMark, _ error) {
			size := 0
			err := rows.Each(v, uid, &rows.ErasedMark{Erasure: j.number, Seq: from}, &rows.ErasedMark{Erasure: j.number + 1}, func(m *rows.ErasedMark) bool {
				marks = append(marks, m)
				size += len(m.Data)
				return len(marks) < background.PageRows && size < background.PageBytes
			})
			return marks, err
		})
		if err != nil || len(marks) == 0 {
			return err
		}
		for _, m := range marks {
			t := &v1.ErasedTask{}
			if proto.Unmarshal([]byte(m.Data), t) != nil {
				return rows.Corrupt("mark of an erased task")
			}
			j.ledger.note(id.Queue, t)
			from = m.Seq + 1
		}
	}
}

// eraseAll returns once the ledger is complete.
func (j *job) eraseAll(ctx context.Context) error {
	if err := j.load(ctx); err != nil {
		return err
	}
	stuck := map[routing.Partition]bool{}
	for pass := 1; ; pass++ {
		j.pass = pass
		j.progress.Pass++
		j.progress.Examined = 0
		j.found = false
		j.ledger.beginPass()
		if !j.progress.GetHistoryOnly() {
			if err := j.awaitOutboxes(ctx, stuck); err != nil {
				return err
			}
		}
		err := j.eachQueue(ctx, func(row *v1.StoredQueue) error {
			return j.partitions(ctx, func(id routing.Partition) error { return j.scan(ctx, id, convert.Settings(row).KeepResult) })(row)
		})
		if err != nil {
			return err
		}
		if err := j.eraseNamed(ctx); err != nil {
			return err
		}
		if pass == 1 || j.found {
			continue
		}
		// A step whose answer was lost may have come late, and so may those of a former driver.
		known := j.ledger.erased
		if err := j.load(ctx); err != nil {
			return err
		}
		if j.ledger.erased == known {
			break
		}
	}
	j.progress.Total = j.progress.Examined
	if !j.progress.GetDryRun() && !j.progress.GetHistoryOnly() {
		if err := j.tidy(ctx); err != nil {
			return err
		}
	}
	if !j.progress.GetDryRun() {
		// A limit shows the fairness keys that have used it lately.
		forget := &v1.ChangeLimitRequest{Namespace: j.name.Namespace, Change: &v1.ChangeLimitRequest_ForgetUsers{ForgetUsers: true}}
		if _, err := j.svc.ChangeLimitAtOwner(ctx, forget); err != nil {
			return err
		}
	}
	if err := j.findCallerGaps(ctx); err != nil {
		return err
	}
	return j.findMentions(ctx)
}

// eraseRelated is eraseAll for an erasure that selects no more. Once its marks are gone, no filter would find the children of its tasks.
func (j *job) eraseRelated(ctx context.Context) error {
	if err := j.load(ctx); err != nil || j.ledger.erased == 0 || j.progress.GetHistoryOnly() {
		return err
	}
	j.request = nil
	return j.eraseAll(ctx)
}

func (j *job) scan(ctx context.Context, id routing.Partition, keepResult time.Duration) error {
	scan := &v1.ErasureScan{Partition: id.Key(), Request: j.request, StartedAt: int64(j.number), Arrivals: j.pass <= arrivalPasses, KeepResult: int64(keepResult)}
	for {
		scan.Now = j.svc.Now()
		args, err := proto.Marshal(scan)
		if err != nil {
			return err
		}
		answer, err := j.svc.Router.Call(ctx, j.svc.BucketOf(id), router.CallMR, fnScan, args)
		page := &v1.ErasureScanPage{}
		if err := cmp.Or(j.svc.StoreError(err), proto.Unmarshal(answer, page)); err != nil {
			return err
		}
		j.progress.Examined += page.GetExamined()
		if err := cmp.Or(j.takePage(ctx, id, page.GetCandidates()), j.report(ctx, "")); err != nil {
			return err
		}
		if scan.Cursor = page.GetCursor(); len(scan.Cursor) == 0 {
			return nil
		}
	}
}

// takePage erases the candidates that belong to the erasure, and takes from the others what they have of such tasks.
func (j *job) takePage(ctx context.Context, id routing.Partition, candidates []*v1.ErasureScanPage_Candidate) error {
	var targets, callers []*v1.StepErasureRequest_Target
	var staying []*v1.ErasureScanPage_Candidate
	for _, c := range candidates {
		if target := j.ledger.choose(id.Queue, c); target != nil {
			targets = append(targets, target)
			continue
		}
		staying = append(staying, c)
		// A child that is still there is erased as a task in the first pass, and then reports that itself.
		if len(c.GetSelectedChildren()) > 0 && j.pass > 1 {
			callers = append(callers, &v1.StepErasureRequest_Target{Id: c.GetId(), Seq: c.GetSeq(), Children: c.GetSelectedChildren()})
		}
	}
	if err := j.erase(ctx, id, targets); err != nil {
		return err
	}
	for _, c := range callers {
		j.ledger.noteChildren(id, c)
	}
	if j.progress.GetDryRun() {
		return nil
	}
	if len(callers) > 0 {
		if _, err := j.step(ctx, id, &v1.StepErasureRequest{Callers: callers}); err != nil {
			return err
		}
	}
	dependents, err := j.keysToForget(ctx, staying)
	return cmp.Or(err, j.forgetParents(ctx, id, dependents))
}

// eraseNamed erases the tasks that erased ones have named, and those that these name.
func (j *job) eraseNamed(ctx context.Context) error {
	for named := j.ledger.takeNamed(); len(named) > 0; named = j.ledger.takeNamed() {
		for _, queue := range slices.Sorted(maps.Keys(named)) {
			erase := func(id routing.Partition) error { return cmp.Or(j.erase(ctx, id, named[queue]), j.report(ctx, "")) }
			if err := j.inQueue(ctx, queue, j.partitions(ctx, erase)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (j *job) erase(ctx context.Context, id routing.Partition, targets []*v1.StepErasureRequest_Target) error {
	for len(targets) > 0 {
		req := &v1.StepErasureRequest{DryRun: j.progress.GetDryRun(), HistoryOnly: j.progress.GetHistoryOnly(), Targets: targets[:min(len(targets), stepTargets)]}
		resp, err := j.step(ctx, id, req)
		if err != nil {
			return err
		}
		for _, needed := range resp.GetNeeded() {
			j.ledger.gaps.addTask(v1.ErasureGapReason_ERASURE_GAP_REASON_NEEDED, id.Queue, needed)
		}
		before := j.ledger.erased
		for _, t := range resp.GetErased() {
			j.ledger.note(id.Queue, t)
		}
		// A dry run finds the same tasks in each pass.
		j.found = j.found || j.ledger.erased > before || (len(resp.GetErased()) > 0 && !j.progress.GetDryRun())
		targets = targets[resp.GetDone():]
	}
	return nil
}

// forgetParents removes the keys of erased tasks from their dependents.
func (j *job) forgetParents(ctx context.Context, id routing.Partition, dependents []*v1.StepErasureRequest_Target) error {
	for len(dependents) > 0 {
		resp, err := j.step(ctx, id, &v1.StepErasureRequest{Dependents: dependents[:min(len(dependents), stepTargets)]})
		if err != nil {
			return err
		}
		dependents = dependents[resp.GetDone():]
	}
	return nil
}

// step is not repeated. If its answer is lost, only the marks say what it has erased.
func (j *job) step(ctx context.Context, id routing.Partition, req *v1.StepErasureRequest) (*v1.StepErasureResponse, error) {
	req.Namespace, req.Queue, req.Partition, req.StickyWorker = id.Namespace, id.Queue, id.Number, id.Sticky
	req.Number = j.number
	peer, _, err := j.svc.Peers.Owner(id)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, background.StoreTimeout)
	defer cancel()
	return peer.StepErasure(ctx, req)
}

// tidy removes the names that the tasks have left, and waits for those that are still in use.
func (j *job) tidy(ctx context.Context) error {
	end := j.svc.Monotonic() + int64(workerPatience)
	return j.eachQueue(ctx, func(row *v1.StoredQueue) error {
		until := end
		if row.GetFrozenAt() != 0 {
			until = 0 // Its leases do not end.
		}
		return j.partitions(ctx, func(id routing.Partition) error { return j.tidyUntil(ctx, id, until) })(row)
	})
}

// tidyUntil waits at most until a time of the monotonic clock.
func (j *job) tidyUntil(ctx context.Context, id routing.Partition, end int64) error {
	for pause := pace.Doubling(background.FirstRetry, time.Second); ; {
		held, err := j.tidyOnce(ctx, id)
		switch {
		case err != nil || held == 0:
			return err
		case j.svc.Monotonic() > end:
			j.ledger.gaps.add(v1.ErasureGapReason_ERASURE_GAP_REASON_STILL_RUNNING, id.Queue, held)
			return nil
		}
		if err := j.wait(ctx, &pause, fmt.Sprintf("waiting for the workers of erased tasks in queue %q to stop", id.Queue)); err != nil {
			return err
		}
	}
}

func (j *job) tidyOnce(ctx context.Context, id routing.Partition) (held int64, _ error) {
	tidy := &v1.StepErasureRequest_Tidy{FairnessKey: j.request.GetFilter().GetFairnessKey()}
	for {
		resp, err := j.step(ctx, id, &v1.StepErasureRequest{Tidy: tidy})
		held += resp.GetHeld()
		if tidy.Cursor = resp.GetCursor(); len(tidy.Cursor) == 0 {
			return held, err
		}
	}
}

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
)

// result is what came of a run.
type result struct {
	scenario string
	seed     uint64
	took     time.Duration

	report  history.Report
	wrong   []string // what is wrong besides the history
	crashes int
	// timedOut says that the run reached its time limit. It has then failed, and has no times.
	timedOut bool

	firstAdd  time.Duration // from healing until a task was acknowledged that was added since; 0 if none was
	serving   time.Duration // until every node served
	delivered time.Duration // until nothing was left
	emptied   bool          // nothing was left in the end
	gap       time.Duration // the longest time without an acknowledged add, from the first fault on
	figures   string        // what the scenario has measured by itself
}

func (res *result) right() bool {
	return !res.timedOut && len(res.wrong) == 0 && len(res.report.Violations) == 0
}

// count is how many tasks broke a rule.
func (res *result) count(kinds ...history.Kind) int {
	tasks := map[string]bool{}
	for _, v := range res.report.Violations {
		if slices.Contains(kinds, v.Kind) {
			tasks[v.Task] = true
		}
	}
	return len(tasks)
}

// Kinds of violations as the table has them.
var (
	lost   = []history.Kind{history.Lost}
	back   = []history.Kind{history.AfterComplete, history.CompletedTwice, history.AfterCancel, history.AfterRemoval, history.AfterDead}
	second = []history.Kind{history.UnderLease}
)

// notDone are the kinds of violations that more work could have removed.
var notDone = []history.Kind{history.Lost, history.LostSignal, history.Unfinished}

// judge looks at what is left behind, and at what clients saw.
func (r *run) judge(res *result) {
	r.checkDead()
	kept := r.drainKept()
	if !r.scenario.alone {
		r.checkMasters()
		if err := r.checkRows(); err != nil {
			r.fault("%v", err)
		}
	}
	for _, n := range r.nodes {
		if text, crashed := n.crash(); crashed {
			res.crashes++
			r.blame(n.name + " crashed: " + text)
		}
	}
	records := r.recorder.Records()
	res.report = history.Check(records, r.rules())
	if res.count(lost...) > 0 {
		// Those that are still there are not lost. But when the queue counts none, nobody will ever get them.
		left := r.lookUp(res.report)
		if res.emptied && len(left) > 0 {
			r.fault("%d tasks are stuck: the store has them, the queue does not count them, and no worker got them; one is %s", len(left), left[0].Task)
		}
		records = append(records, left...)
		res.report = history.Check(records, r.rules())
	}
	res.report.Violations = slices.Concat(res.report.Violations, kept, r.violations)
	if res.report.Acknowledged < leastTasks {
		r.fault("only %d tasks were acknowledged, which proves little", res.report.Acknowledged)
	}
	r.must(checkHTTP(records))
	if r.load.results.Load() && (res.report.Results < leastTasks || res.report.Resumed == 0) {
		r.fault("only %d results and %d checkpoints were seen, which proves little", res.report.Results, res.report.Resumed)
	}
	r.say("%v", res.report)
	res.wrong = r.wrong
	res.took = time.Since(r.began)
	res.timedOut = r.ctx.Err() != nil
	if !res.right() {
		if err := writeHistory(filepath.Join(r.dir, "history.jsonl"), records); err != nil {
			r.say("%v", err)
		}
	}
}

// rules are how histories are judged. Only a node that has others repeats a request that it passed on.
func (r *run) rules() history.Options {
	return history.Options{ClockError: clockError, Repeats: !r.scenario.alone, WrongClocks: r.scenario.clocks}
}

// lookUp asks for tasks that seem to be lost, and returns records of those that may still be there: only
// a node that does not find one says that it is not.
func (r *run) lookUp(report history.Report) (left []history.Record) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), waitLimit)
	defer cancel()
	for _, v := range report.Violations {
		if v.Kind != history.Lost {
			continue
		}
		var found *v1.GetTaskResponse
		err := r.ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			found, err = v1.NewTaskServiceClient(conn).GetTask(ctx, &v1.GetTaskRequest{Queue: mainQueue, Id: v.Task})
			return err
		})
		// One that expired though it must not is remembered, and lost all the same.
		if status.Code(err) != codes.NotFound && found.GetTask().GetState() != v1.TaskState_TASK_STATE_EXPIRED {
			at := r.recorder.Now()
			left = append(left, history.Record{Op: history.Left, Outcome: history.OK, Task: v.Task, Start: at, End: at, Note: fmt.Sprint("looked up: ", err)})
		}
	}
	return left
}

// leastTasks is what must be acknowledged for a run to mean anything.
const leastTasks = 100

// checkDead lists the dead tasks, which are the only ones left, and compares them with the counts.
func (r *run) checkDead() {
	// Buckets may still be moving, so a call can time out. Only errors are retried; the first answer must be right.
	var listed int
	err := r.eventually(waitLimit, func() (err error) {
		listed, err = r.client(r.nodes[0]).RecordDead(r.ctx)
		return err
	})
	if err != nil {
		r.fault("listing dead tasks: %v", err)
		return
	}
	for _, n := range r.nodes {
		var counts *v1.QueueCounts
		err := r.eventually(waitLimit, func() (err error) {
			counts, err = r.client(n).Counts(r.ctx)
			return err
		})
		if err != nil || int(counts.GetDead()) != listed {
			r.fault("%s counts %v, %d dead tasks are listed, error %v", n.name, counts, listed, err)
		}
	}
}

// checkMasters wants one master in every replica set.
func (r *run) checkMasters() {
	sets := map[string]bool{}
	for _, n := range r.nodes {
		sets[n.set] = true
	}
	for set := range sets {
		err := r.eventually(waitLimit, func() error {
			if m := r.masters(set); len(m) != 1 {
				return fmt.Errorf("%s has %d masters", set, len(m))
			}
			return nil
		})
		if err != nil {
			r.fault("%v", err)
		}
	}
}

// checkRows waits until the store is whole and all members of each replica set have the same rows.
func (r *run) checkRows() error {
	if err := r.whole(); err != nil {
		return err
	}
	return r.eventually(waitLimit, func() error {
		return r.askFor(r.ctx, checkTime, func(ctx context.Context, conn *grpc.ClientConn) error {
			stream, err := v1.NewClusterServiceClient(conn).CheckStore(ctx, &v1.CheckStoreRequest{})
			if err != nil {
				return err
			}
			var findings []*v1.StoreFinding
			for {
				response, err := stream.Recv()
				if err != nil {
					return fmt.Errorf("the check of the store ended early: %w; findings: %v", err, findings)
				}
				findings = append(findings, response.GetFindings()...)
				if summary := response.GetSummary(); summary != nil {
					if !summary.GetOk() {
						return fmt.Errorf("the store is not right: %v", findings)
					}
					return nil
				}
			}
		})
	})
}

// whole waits until every member has everything, so that one more may fail.
func (r *run) whole() error {
	return r.eventually(waitLimit, func() error {
		store, err := r.describe(r.ctx)
		// A spare node, which is no member, is worth a yellow alert.
		spare := store.GetLevel() == "yellow" && r.scenario.spares > 0
		if err == nil && store.GetLevel() != "green" && !spare {
			err = fmt.Errorf("the store is %s: %v", store.GetLevel(), store.GetAlerts())
		}
		return err
	})
}

// firstAdd returns how long after a moment the first add was acknowledged that was sent after it. There
// may be none.
func firstAdd(records []history.Record, since int64) (took time.Duration, found bool) {
	earliest := int64(math.MaxInt64)
	for _, r := range records {
		if r.Op == history.Add && r.Outcome == history.OK && r.Start >= since {
			earliest = min(earliest, r.End)
		}
	}
	if earliest == math.MaxInt64 {
		return 0, false
	}
	return time.Duration(earliest - since), true
}

// longestGap returns the longest time without an acknowledged add between two moments.
func longestGap(records []history.Record, from, to int64) time.Duration {
	ends := []int64{from, to}
	for _, r := range records {
		if r.Op == history.Add && r.Outcome == history.OK && r.End > from && r.End < to {
			ends = append(ends, r.End)
		}
	}
	slices.Sort(ends)
	gap := int64(0)
	for i := 1; i < len(ends); i++ {
		gap = max(gap, ends[i]-ends[i-1])
	}
	return time.Duration(gap)
}

// slowestPercent is how long the slowest hundredth of the adds took at least that were sent between two
// moments. An add that got no answer took as long as its client waited; when none was sent, all clients
// waited all the time.
func slowestPercent(records []history.Record, from, to int64) time.Duration {
	var took []int64
	for _, r := range records {
		if r.Op == history.Add && r.Outcome != history.Refused && r.Start >= from && r.Start < to {
			took = append(took, r.End-r.Start)
		}
	}
	if len(took) == 0 {
		return time.Duration(to - from)
	}
	slices.Sort(took)
	return time.Duration(took[len(took)*99/100])
}

func writeHistory(name string, records []history.Record) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(history.Write(file, records), file.Close())
}

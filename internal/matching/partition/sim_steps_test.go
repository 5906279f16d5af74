package partition_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// simSteps is what has been acknowledged about the journal of a task. Its steps are named by their numbers. Those with an
// even one run, and the others wait for the signal of the same name.
type simSteps struct {
	hasSteps    bool
	stepsDone   int
	signals     []string
	suspendedAt string // the last wait for which a worker has released the task
}

func (s *sim) site(r *partitiontest.Runner) journal.Site {
	return journal.Site{View: s.Store, ID: r.ID, UID: r.UID, Wall: r.Wall(), Time: r.OwnTime(r.Now()), MaxAttempts: s.Settings.MaxAttempts}
}

// finish returns the edit of a journal, which stays locked until unlock, as in package steps.
func (s *sim) finish(run *journal.Run) *rows.JournalEdit {
	edit, err := run.Finish()
	require.NoError(s.t, err)
	s.locked[edit.Task.Seq] = true
	return edit
}

// unlock ends some edits, and reports whether the first is acknowledged.
func (s *sim) unlock(a *partition.ApplyEdits) bool {
	for _, edit := range a.Edits {
		delete(s.locked, edit.Task.Seq)
	}
	return a.Err == nil && len(a.Edits) > 0 && !a.Edits[0].Task.Changed
}

// recordSteps goes on with the steps of a task until one has to wait. Other events may end the lease at any time.
func (s *sim) recordSteps(st *simTask, t partitiontest.Task) {
	r := st.at
	lease := func() *rows.Lease {
		l, err := rows.FindLease(s.Store, routing.Token{UID: r.UID, Seq: t.Seq, Nonce: t.Nonce, ID: t.ID})
		require.NoError(s.t, err)
		return l
	}
	if s.calm || s.locked[t.Seq] || lease() == nil {
		return
	}
	record := &journal.Record{Name: fmt.Sprint(st.stepsDone), Type: v1.StepType_STEP_TYPE_RUN}
	if st.stepsDone%2 == 1 {
		record.Type = v1.StepType_STEP_TYPE_RECEIVE
		record.Signals = []string{record.Name}
		record.Wait = durationpb.New(time.Duration(1+s.rng.IntN(60)) * time.Second)
	}
	run := journal.OpenLeased(s.site(r), t.Seq, lease())
	result, err := run.Record(record)
	require.NoError(s.t, err)
	apply := &partition.ApplyEdits{Edits: []*rows.JournalEdit{s.finish(run)}}
	s.Clock.After(s.latency(), func() {
		leaseOver := lease() == nil
		r.Call(apply, func() {
			s.logf("step %s of %v: %v, %v", record.Name, t.ID, result, apply.Err)
			switch acknowledged := s.unlock(apply); {
			case !acknowledged:
			case leaseOver:
				s.fatalf("task %v has recorded a step under a lease that was over", t.ID)
			case result.GetStep().GetState() == v1.StepState_STEP_STATE_WAITING:
				s.Clock.After(s.latency(), func() { s.suspend(st, t, record.Name) })
			default:
				st.stepsDone++
				s.recordSteps(st, t)
			}
		})
	})
}

func (s *sim) suspend(st *simTask, t partitiontest.Task, wait string) {
	release := partitiontest.Settle(t)
	release.Kind = partition.SettleRelease
	delete(st.leases, t.Nonce)
	st.at.Call(release, func() {
		delete(st.leases, t.Nonce)
		if release.Err == nil && !release.Items[0].Lost {
			st.suspendedAt = wait
		}
	})
}

// signal sends a task the signal for its present or next wait.
func (s *sim) signal(st *simTask) {
	name := fmt.Sprint(st.stepsDone | 1)
	apply := &partition.ApplyEdits{}
	st.at.Find(func(v rows.View, look uint64) partition.AnyRequest {
		f, ok, err := rows.FindTask(v, st.at.UID, st.id)
		require.NoError(s.t, err)
		if !ok || f.Gone || s.locked[f.Seq] {
			return nil
		}
		run := journal.Open(s.site(st.at), &f)
		_, err = run.Signal(name, nil)
		require.NoError(s.t, err)
		apply.Look = look
		apply.Edits = append(apply.Edits, s.finish(run))
		return apply
	}, func() {
		if !s.unlock(apply) {
			return
		}
		st.signals = append(st.signals, name)
		if apply.Edits[0].Resume {
			s.reached["a signal resumes a task"] = true
		}
	})
}

// startJob runs the job FireJournalTimers, and ignores the others.
func (s *sim) startJob(r *partitiontest.Runner, j partition.Job) {
	switch j.Kind {
	case partition.FireJournalTimers:
		s.fireJournalTimers(r, j)
	case partition.Withdraw:
		s.withdraw(r, j)
	}
}

func (s *sim) fireJournalTimers(r *partitiontest.Runner, j partition.Job) {
	owner := r.Partition
	review := &partition.ReviewJournalTimers{}
	apply := &partition.ApplyEdits{}
	r.Call(review, func() {
		if review.Err != nil {
			return
		}
		r.Find(func(_ rows.View, look uint64) partition.AnyRequest {
			apply.Look = look
			s.planJournalTimers(r, review.First, apply)
			return apply
		}, func() {
			s.unlock(apply)
			// The partition starts the job again while a journal timer is due, so time has to pass if its task is locked.
			s.Clock.After(50*time.Millisecond, func() {
				if r.Partition == owner {
					r.Call(&partition.CheckIn{Job: j, Idle: true}, nil)
				}
			})
		})
	})
}

func (s *sim) planJournalTimers(r *partitiontest.Runner, first int64, apply *partition.ApplyEdits) {
	site := s.site(r)
	apply.NextJournalTimer = new(int64)
	require.NoError(s.t, rows.Each(s.Store, r.UID, &rows.JournalTimer{At: first}, &rows.JournalTimer{At: rows.Never}, func(c *rows.JournalTimer) bool {
		if c.At > site.Time || s.locked[c.Seq] {
			*apply.NextJournalTimer = c.At
			return false
		}
		f, err := rows.FindDeferred(s.Store, r.UID, c.Seq)
		require.NoError(s.t, err)
		if f.Held.Reasons&rows.HeldByWait != 0 {
			s.reached["a wait times out"] = true
		}
		run := journal.Open(site, &f)
		run.Do(c)
		apply.Edits = append(apply.Edits, s.finish(run))
		return true
	}))
}

// checkJournal checks that no acknowledged step or signal is lost, and that a task that was released at a wait is suspended for
// exactly as long as that lasts.
func (s *sim) checkJournal(st *simTask, f *rows.Found) {
	if !st.hasSteps || f.Gone {
		return
	}
	list, err := journal.List(s.site(st.at), f, 1, 0)
	require.NoError(s.t, err)
	var signals []string
	done := 0
	waiting := ""
	for _, step := range list.GetSteps() {
		switch {
		case step.GetType() == v1.StepType_STEP_TYPE_SIGNAL:
			signals = append(signals, step.GetName())
		case step.GetState() == v1.StepState_STEP_STATE_WAITING:
			waiting = step.GetName()
		default:
			done++
		}
	}
	suspended := f.Held.Reasons&rows.HeldByWait != 0
	switch {
	case done < st.stepsDone:
		s.fatalf("task %v has %d of %d acknowledged steps", st.id, done, st.stepsDone)
	case slices.ContainsFunc(st.signals, func(name string) bool { return !slices.Contains(signals, name) }):
		s.fatalf("task %v has the signals %q, but %q were acknowledged", st.id, signals, st.signals)
	case slices.Contains(signals, waiting):
		s.fatalf("task %v waits for signal %s, which has arrived", st.id, waiting)
	case suspended && waiting == "":
		s.fatalf("task %v is suspended, and waits for nothing", st.id)
	case !suspended && waiting != "" && waiting == st.suspendedAt:
		s.fatalf("task %v was released at wait %s, and is not suspended", st.id, waiting)
	}
}

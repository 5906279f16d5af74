package forecast

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

type (
	findings = []finding.Finding
	remedies = []finding.Remedy
)

func requireReason(t *testing.T, r Reason, found findings, advice remedies) {
	t.Helper()
	var got remedies
	for _, m := range r.Remedies {
		got = append(got, m.Remedy)
	}
	require.Equal(t, found, r.Findings)
	require.Equal(t, advice, got)
}

// waiting returns a scene in which only the task's own state holds it.
func waiting(limits Limits, task Task, change func(*Scene)) *Scene {
	task.ID = "t"
	sc := busy(10, limits, &task, stream(3, ""))
	if change != nil {
		change(sc)
	}
	return sc
}

func TestExplain_firstReason(t *testing.T) {
	queued := func(limits Limits, change func(*Scene)) *Scene {
		sc := busy(10, limits, &Task{ID: "t", Ready: true, Ahead: 1000}, stream(3, "", behind(1000)...))
		if change != nil {
			change(sc)
		}
		return sc
	}
	letter := func(l Letter) *Scene { return queued(Limits{}, func(sc *Scene) { sc.workers, sc.Letter = nil, &l }) }
	parent := waiting(Limits{Paused: true}, Task{Due: 1}, func(sc *Scene) { sc.Queue, sc.task.ID = "other", "p" })
	for name, c := range map[string]struct {
		scene  *Scene
		found  findings
		advice remedies
	}{
		"delay": {waiting(Limits{}, Task{Due: 60}, nil),
			findings{{Cause: finding.Delayed, Time: time.Minute}}, remedies{{Action: finding.RunNow, Queue: "q", Task: "t"}}},
		"backoff": {waiting(Limits{}, Task{Due: 60, Attempts: 2}, nil),
			findings{{Cause: finding.Backoff, Attempt: 3, Time: time.Minute}}, remedies{{Action: finding.RunNow, Queue: "q", Task: "t"}}},
		"pause": {queued(Limits{Paused: true}, nil),
			findings{{Cause: finding.Paused, Queue: "q"}}, remedies{{Action: finding.Resume, Queue: "q"}}},
		"pause for a move": {queued(Limits{Paused: true}, func(sc *Scene) { sc.Move = "m" }),
			findings{{Cause: finding.Paused, Queue: "q"}, {Cause: finding.MovingOut}}, remedies{{Action: finding.AwaitMove, Queue: "q", Operation: "m"}}},
		"rate limit": {queued(Limits{Rate: new(2.0)}, nil),
			findings{{Cause: finding.RateLimit, Queue: "q", Rate: 2}}, remedies{{Action: finding.RemoveRateLimit, Queue: "q"}}},
		"backlog": {queued(Limits{}, nil),
			findings{{Cause: finding.TasksAhead, Tasks: 1000, Partitions: 1}}, remedies{{Action: finding.Prioritize, Queue: "q", Task: "t"}}},
		"a limit that is used by workers without a heartbeat": {
			queued(Limits{Concurrency: new(int32(2))}, func(sc *Scene) { sc.unheard = lag.Unheard{Tasks: 2, For: time.Minute} }),
			findings{{Cause: finding.ConcurrencyLimit, Queue: "q", Tasks: 2}, {Cause: finding.NoHeartbeat, Tasks: 2, Time: time.Minute}},
			remedies{{Action: finding.ReleaseUnheard, Queue: "q", Time: time.Minute}, {Action: finding.RemoveConcurrency, Queue: "q"}}},
		"no workers": {queued(Limits{}, func(sc *Scene) { sc.workers = nil }),
			findings{{Cause: finding.NoWorkers, Queue: "q"}}, remedies{{Action: finding.StartWorker, Queue: "q"}}},
		"dead letter": {letter(Letter{Origin: "o"}),
			findings{{Cause: finding.DeadLetter, Queue: "o"}}, remedies{{Action: finding.SendBack, Queue: "q", Task: "t", To: "o"}}},
		"dead letter with a key": {letter(Letter{Origin: "o", Key: "k"}),
			findings{{Cause: finding.DeadLetter, Queue: "o"}}, remedies{{Action: finding.SendBack, Queue: "q", Key: "k", To: "o"}}},
		"dead letter of a failed dependency": {letter(Letter{Key: "k", OfDependency: true}),
			findings{{Cause: finding.DeadLetter}}, remedies{{Action: finding.SendBack, Queue: "q", Task: "t", WithoutParent: true}}},
		"dead head": {waiting(Limits{Ordered: true}, Task{Key: "k", Line: &Line{Slots: 1, Before: 2, Head: "h", HeadState: HeadDead}}, nil),
			findings{{Cause: finding.GroupHeadDead, Name: "k", Task: "h"}}, remedies{{Action: finding.Redrive, Queue: "q", Task: "h"}}},
		"open batch": {waiting(Limits{}, Task{Open: -1}, nil), findings{{Cause: finding.BatchOpen}}, nil},
		"a parent that the caller may not read": {waiting(Limits{}, Task{Open: 1, Parents: []Parent{{"secret", "p"}}}, nil),
			findings{{Cause: finding.Dependencies, Tasks: 1}}, nil},
		"dead parent": {waiting(Limits{}, Task{Open: 1}, func(sc *Scene) { sc.Blocked = &Parent{"other", "p"} }),
			findings{{Cause: finding.ParentDead, Queue: "other", Task: "p"}}, remedies{{Action: finding.Redrive, Queue: "other", Task: "p"}}},
		"a parent in a paused queue": {waiting(Limits{}, Task{Open: 1}, func(sc *Scene) { sc.Parents = []*Scene{parent} }),
			findings{{Cause: finding.Dependencies, Tasks: 1, Queue: "other", Task: "p"}, {Cause: finding.Paused, Queue: "other", Nested: true}},
			remedies{{Action: finding.Resume, Queue: "other"}}},
	} {
		t.Run(name, func(t *testing.T) { requireReason(t, c.scene.Explain().Reasons[0], c.found, c.advice) })
	}
}

func TestLeasedTask(t *testing.T) {
	for name, c := range map[string]struct {
		task  Task
		found findings
	}{
		"usual":   {Task{Age: 9}, nil},
		"overdue": {Task{Age: 60}, findings{{Cause: finding.Overdue, Time: time.Minute, Usual: time.Second}}},
		"silent":  {Task{Age: 60, Stuck: 3600}, findings{{Cause: finding.WorkerSilent, Time: time.Hour}}},
		"unheard": {Task{Age: 5, Unheard: 5}, findings{{Cause: finding.WorkerUnheard, Time: 5 * time.Second}}},
	} {
		t.Run(name, func(t *testing.T) {
			c.task.Leased = true
			r, ok := waiting(Limits{}, c.task, nil).LeasedTask()
			if require.Equal(t, c.found != nil, ok); ok {
				requireReason(t, r, c.found, remedies{{Action: finding.Release, Queue: "q", Task: "t"}})
			}
		})
	}
}

func TestDeadTask(t *testing.T) {
	redrive := finding.Remedy{Action: finding.Redrive, Queue: "q", Task: "t"}
	parent, dead, failed := &Parent{"q", "p"}, findings{{Cause: finding.Dead}}, findings{{Cause: finding.ParentFailed, Task: "p"}}
	for name, c := range map[string]struct {
		death  Death
		found  findings
		advice remedies
	}{
		"plain":                {Death{}, dead, remedies{redrive}},
		"skipped by its group": {Death{Key: "k"}, dead, remedies{{Action: finding.RedriveGroup, Queue: "q", Key: "k"}}},
		"parent is dead":       {Death{Parent: parent, ParentDead: true}, failed, remedies{redrive, {Action: finding.Redrive, Queue: "q", Task: "p"}}},
		"parent is gone":       {Death{Parent: parent, ParentGone: true}, failed, remedies{{Action: finding.Redrive, Queue: "q", Task: "t", WithoutParent: true}}},
	} {
		t.Run(name, func(t *testing.T) {
			reasons := (&Scene{Queue: "q", Limits: Limits{Ordered: true, SkipDead: true}}).DeadTask("t", c.death)
			require.Equal(t, Dead, reasons[0].Cause)
			requireReason(t, reasons[len(reasons)-1], c.found, c.advice)
		})
	}
}

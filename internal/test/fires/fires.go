package fires

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Trial is a set of schedules with the tasks that were seen of them. Saw is not safe for concurrent use.
type Trial struct {
	Schedules, Queues, Minutes int
	// Start must be a whole second, and later than the last put.
	Start time.Time

	tasks        map[fire]string
	delays       []time.Duration
	twice, stray int
}

type fire struct{ schedule, minute int }

// Queue returns the name of the queue of schedule i.
func (t *Trial) Queue(i int) string { return fmt.Sprintf("periodic-%d", i%t.Queues) }

// End returns a time just after the last fire.
func (t *Trial) End() time.Time { return t.Start.Add(time.Duration(t.Minutes) * time.Minute) }

// first spreads the fires over the minute, so that a kill at any second meets some.
func (t *Trial) first(i int) time.Time {
	return t.Start.Add(time.Duration(i%60) * time.Second)
}

// Put returns the request that creates schedule i. Two thirds use cron, the others an interval.
func (t *Trial) Put(i int) *v1.PutScheduleRequest {
	spec := &v1.ScheduleSpec{
		StartAt: timestamppb.New(t.first(i)), EndAt: timestamppb.New(t.End().Add(-time.Second)),
		// With this policy a slow machine is no excuse for a missing task.
		Missed: v1.ScheduleSpec_MISSED_ALL, Task: &v1.TaskSpec{Kind: "tick"},
	}
	if i%3 == 0 {
		spec.Every = durationpb.New(time.Minute)
	} else {
		spec.Cron = fmt.Sprintf("%d * * * * *", t.first(i).Second())
	}
	return &v1.PutScheduleRequest{Namespace: "default", Queue: t.Queue(i), Name: strconv.Itoa(i), Spec: spec}
}

// Saw records a task that was delivered.
func (t *Trial) Saw(task *v1.LeasedTask) {
	i, badName := strconv.Atoi(task.GetHeaders()[api.HeaderSchedule])
	at, badTime := time.Parse(time.RFC3339, task.GetHeaders()[api.HeaderFireTime])
	since := at.Sub(t.first(i))
	f := fire{i, int(since / time.Minute)}
	switch id, seen := t.tasks[f]; {
	case badName != nil || badTime != nil || since < 0 || since%time.Minute != 0 || f.minute >= t.Minutes || task.GetAddedAt().AsTime().Before(at):
		t.stray++
	case !seen:
		if t.tasks == nil {
			t.tasks = map[fire]string{}
		}
		t.tasks[f] = task.GetId()
		t.delays = append(t.delays, task.GetAddedAt().AsTime().Sub(at))
	case id != task.GetId() || task.GetAttempt() == 1: // A redelivery is not a second fire.
		t.twice++
	}
}

// Judge returns the figures, and whether each fire has added one task within the given time. That limit shows that no
// fire has waited for the polls at the end.
func (t *Trial) Judge(within time.Duration) (figures string, right bool) {
	if len(t.delays) == 0 {
		return "no schedule has fired", false
	}
	slices.Sort(t.delays)
	delay := func(percent int) time.Duration {
		return t.delays[(len(t.delays)-1)*percent/100].Round(time.Millisecond)
	}
	due := t.Schedules * t.Minutes
	return fmt.Sprintf("%d fires due, %d missing, %d twice, %d at a wrong time; delay: median %v, p99 %v, longest %v",
			due, due-len(t.tasks), t.twice, t.stray, delay(50), delay(99), delay(100)),
		len(t.tasks) == due && t.twice+t.stray == 0 && delay(100) <= within
}

package console

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/cronwords"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

const (
	listedSchedules = 50
	// knownFires is the most that a call returns. More than bandFires in a day are drawn as a band.
	knownFires = 100
	bandFires  = 48
	ribbonSpan = 24 * time.Hour
)

// scheduleList is the data of the page of schedules.
type scheduleList struct {
	Rows []scheduleRow
	// Soonest is the one that fires next, if any.
	Soonest *scheduleRow
	// Fires counts those of the next day.
	Fires tally
	Axis  []string
	Next  string
	// While some queues are Unreached, there is only one page. Partial says that it may lack schedules of the others too.
	Unreached unreached
	Partial   bool
}

type scheduleRow struct {
	*v1.Schedule
	// Last is the state of its last task, or 0 if that is unknown.
	Last taskState
	// Ended says that the last task has ended so long ago that the server has forgotten how.
	Ended bool
	now   time.Time
}

func schedulesPage(r *request) (*view, error) {
	list := &scheduleList{Axis: []string{"now"}}
	schedules, err := r.findSchedules(list)
	if err != nil {
		return nil, err
	}
	for i := range time.Duration(4) {
		list.Axis = append(list.Axis, r.Now.Add((i+1)*ribbonSpan/4).Format("15:04"))
	}
	for _, s := range schedules {
		list.Rows = append(list.Rows, scheduleRow{Schedule: s, now: r.Now})
	}
	// The list has the next fire of each, so a row is of use even if these calls fail.
	each(list.Rows, func(s *scheduleRow) {
		more, err := r.schedules.GetSchedule(r.ctx, &v1.GetScheduleRequest{Namespace: r.Namespace, Queue: s.Queue, Name: s.Name, NextFires: knownFires}, r.seldom())
		if err == nil {
			s.Schedule = more.GetSchedule()
		}
		if s.LastTaskId != "" {
			last, err := r.tasks.GetTask(r.ctx, &v1.GetTaskRequest{Namespace: r.Namespace, Queue: s.Queue, Id: s.LastTaskId, Key: s.GetSpec().GetTask().GetKey()}, r.seldom())
			s.Last = taskState(last.GetTask().GetState())
			s.Ended = err != nil && reason.From(err).Code() == codes.NotFound
		}
	})
	for i, s := range list.Rows {
		fires := s.Ribbon().fires
		list.Fires.N, list.Fires.AtLeast = list.Fires.N+fires.N, list.Fires.AtLeast || fires.AtLeast
		if len(s.NextFires) > 0 && (list.Soonest == nil || s.NextFires[0].AsTime().Before(list.Soonest.NextFires[0].AsTime())) {
			list.Soonest = &list.Rows[i]
		}
	}
	return page("schedules", "Schedules", list), nil
}

// findSchedules returns the schedules of the page, and says in list what else there is.
func (r *request) findSchedules(list *scheduleList) (found []*v1.Schedule, _ error) {
	ask := func(ctx context.Context, queue, token string) (*v1.ListSchedulesResponse, error) {
		return r.schedules.ListSchedules(ctx, &v1.ListSchedulesRequest{Namespace: r.Namespace, Queue: queue, PageSize: listedSchedules, PageToken: token}, r.seldom())
	}
	all := func(ctx context.Context) error {
		resp, err := ask(ctx, r.Query.Get("queue"), r.Query.Get("page"))
		found, list.Next = resp.GetSchedules(), resp.GetNextPageToken()
		return err
	}
	if r.Query.Get("queue") != "" {
		err := all(r.ctx)
		return found, err
	}
	part, err := r.allOrReach(all)
	if part == nil {
		return found, err
	}
	list.Partial = part.more
	slices.SortFunc(part.rows, func(a, b queueRow) int { return strings.Compare(a.Name, b.Name) })
	for _, q := range part.rows {
		switch {
		case q.Unreached():
			list.Unreached = append(list.Unreached, q.Name)
		case len(found) >= listedSchedules:
			list.Partial = true
		default:
			resp, err := ask(r.ctx, q.Name, "")
			if err != nil && reason.From(err).Code() != codes.NotFound {
				return nil, err
			}
			found, list.Partial = append(found, resp.GetSchedules()...), list.Partial || resp.GetNextPageToken() != ""
		}
	}
	return found, nil
}

// When says when it fires, or nothing if the expression has to speak for itself.
func (s scheduleRow) When() string {
	if every := s.GetSpec().GetEvery(); every != nil {
		return "Every " + show.Duration(every.AsDuration())
	}
	return cronwords.Say(s.GetSpec().GetCron())
}

// Until returns the time until the next fire.
func (s scheduleRow) Until() time.Duration {
	return s.NextFires[0].AsTime().Sub(s.now).Truncate(time.Second)
}

// ribbon has the fires of the next day as paths on an axis of 1000.
type ribbon struct {
	Label, Fires string
	// Band is for fires that are too close to tell apart, and Unknown for the time after the last fire that is known.
	Band, Unknown string
	fires         tally
}

// Ribbon returns the fires of the next day.
func (s scheduleRow) Ribbon() ribbon {
	var places []float64
	for _, at := range s.NextFires {
		if x := 1000 * at.AsTime().Sub(s.now).Seconds() / ribbonSpan.Seconds(); x <= 1000 {
			places = append(places, max(x, 0))
		}
	}
	b := ribbon{fires: tally{N: int64(len(places)), AtLeast: len(places) == knownFires}}
	// A schedule that treats all hours alike goes on as it has begun. Of any other, only the known fires are drawn.
	fields := strings.Fields(s.GetSpec().GetCron())
	steady := s.GetSpec().GetEndAt() == nil && (len(fields) == 0 || len(fields) >= 5 && strings.Join(fields[len(fields)-4:], "") == "****")
	if b.fires.AtLeast && steady {
		b.fires = s.steadyFires()
	}
	if b.Label = show.Plural(b.fires.N, "fire") + " in the next 24 hours"; b.fires.AtLeast {
		b.Label = "At least " + b.Label
	}
	if len(places) > bandFires && steady {
		b.Band = fmt.Sprintf("M%.0f 12H1000", places[0])
		return b
	}
	for _, x := range places {
		b.Fires += fmt.Sprintf("M%.0f 4v16", x)
	}
	if len(places) == knownFires {
		b.Unknown = fmt.Sprintf("M%.0f 12H1000", slices.Max(places))
	}
	return b
}

// steadyFires counts the fires of the next day of a schedule that treats all hours alike, and has more than are known.
func (s scheduleRow) steadyFires() tally {
	first := s.NextFires[0].AsTime()
	left := s.now.Add(ribbonSpan).Sub(first)
	if every := s.GetSpec().GetEvery().AsDuration(); every > 0 {
		return tally{N: int64(left/every) + 1}
	}
	// Each fire of the first hour comes again every hour.
	var n int64
	for _, at := range s.NextFires {
		after := at.AsTime().Sub(first)
		if after >= time.Hour {
			return tally{N: n}
		} else if after <= left {
			n += int64((left-after)/time.Hour) + 1
		}
	}
	return tally{N: n, AtLeast: true}
}

// Outcome says what has become of its last task.
func (s scheduleRow) Outcome() string {
	switch running := s.Last.is(v1.TaskState_TASK_STATE_LEASED); {
	case s.Last.is(v1.TaskState_TASK_STATE_DEAD):
		return "Task is dead"
	case running && s.GetSpec().GetOverlap() == v1.ScheduleSpec_OVERLAP_SKIP:
		return "Still running: runs are skipped"
	case running:
		return "Still running"
	}
	return s.Last.String()
}

// askAboutSchedule returns the question before a change of the schedule that the URL names.
func askAboutSchedule(verb, effect string) func(*request) (*question, error) {
	return func(r *request) (*question, error) {
		queue, name := r.Query.Get("queue"), r.Query.Get("name")
		q := &question{Title: verb + " " + name + "?", Text: effect, Button: verb + " the schedule", Facts: []fact{{"Queue", queue}}, Back: r.backToSchedules()}
		if verb == "Delete" {
			q.Type, q.Grave = name, true
		}
		return q, r.need("manage", queue)
	}
}

var (
	askRunSchedule    = askAboutSchedule("Run", "The schedule runs now, even if it is paused. Its overlap policy applies.")
	askPauseSchedule  = askAboutSchedule("Pause", "The schedule adds no tasks until you resume it. Missed runs are not made up.")
	askResumeSchedule = askAboutSchedule("Resume", "The schedule continues with its next run.")
	askDeleteSchedule = askAboutSchedule("Delete", "Tasks that it has added are kept. This cannot be undone.")
)

// backToSchedules returns the address of the list in which a change was begun. "view" has the queue that it was limited to.
func (r *request) backToSchedules() string { return r.URL("schedules", "queue", r.Query.Get("view")) }

// afterSchedule returns to the list, unless the change has failed.
func (r *request) afterSchedule(verb string, err error) (*view, error) {
	if err != nil {
		return nil, err
	}
	return r.done(r.backToSchedules(), "%s %s.", verb, r.Query.Get("name")), nil
}

func runSchedule(r *request) (*view, error) {
	_, err := r.schedules.RunSchedule(r.ctx, &v1.RunScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name"), TaskId: r.Form.Get("id")})
	return r.afterSchedule("Fired", err)
}

func pauseSchedule(r *request) (*view, error) {
	_, err := r.schedules.PauseSchedule(r.ctx, &v1.PauseScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name")})
	return r.afterSchedule("Paused", err)
}

func resumeSchedule(r *request) (*view, error) {
	_, err := r.schedules.ResumeSchedule(r.ctx, &v1.ResumeScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name")})
	return r.afterSchedule("Resumed", err)
}

func deleteSchedule(r *request) (*view, error) {
	_, err := r.schedules.DeleteSchedule(r.ctx, &v1.DeleteScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name")})
	return r.afterSchedule("Deleted", err)
}

package switchyard

import (
	"context"
	"iter"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// Errors of schedules, for errors.Is.
var (
	ErrScheduleNotFound = taskerr.Sentinel(reason.ScheduleNotFound, "the schedule does not exist")
	ErrScheduleOverlap  = taskerr.Sentinel(reason.ScheduleOverlap, "the schedule's previous task has not finished")
)

// Schedule adds a task to its queue at regular times. It needs either Cron or
// Every. Each fire adds one task, even if nodes fail or no workers are polling.
type Schedule struct {
	// Cron has five fields, six with the seconds first, or a name such as
	// "@daily". TimeZone is an IANA name such as "Europe/Berlin"; default UTC.
	Cron, TimeZone string
	// Every is at least 1 s. Intervals count from StartAt, or else from the
	// creation of the schedule.
	Every time.Duration
	// StartAt and EndAt, if set, are the earliest and the latest fire time.
	StartAt, EndAt time.Time
	// Jitter delays each fire by a random time up to this, but not beyond
	// the next fire time; at most 24 h.
	Jitter time.Duration
	// Missed applies when the schedule is behind by more than Grace, which is
	// 1 minute by default and at most 1 h.
	Missed MissedPolicy
	Grace  time.Duration
	// MaxMissed limits MissedAll. It is 100 by default and at most 1000.
	MaxMissed int
	// Overlap applies when the previous task is still waiting or running.
	Overlap OverlapPolicy
	// Task is what each fire adds. It cannot have an ID, a time, dependencies
	// or a batch.
	Task Task
}

// MissedPolicy says which fires a schedule makes after it has fallen behind.
type MissedPolicy int

// The policies for missed fires.
const (
	// MissedOne makes only the most recent fire. It is the default.
	MissedOne MissedPolicy = iota
	// MissedSkip makes only the fires within the grace period.
	MissedSkip
	// MissedAll makes the most recent MaxMissed fires.
	MissedAll
)

// OverlapPolicy says what a fire does if the previous task has not ended.
type OverlapPolicy int

// The policies for overlaps.
const (
	// OverlapAllow adds the task anyway. It is the default.
	OverlapAllow OverlapPolicy = iota
	// OverlapSkip adds no task.
	OverlapSkip
	// OverlapReplace cancels the previous task.
	OverlapReplace
)

// ScheduleInfo is a stored schedule. Its task has no payload or headers if the
// caller lacks the right "payloads".
type ScheduleInfo struct {
	Queue, Name string
	Schedule
	// Description is Cron or Every in English, such as "Every day at 02:30".
	// Its wording can change, and servers of earlier versions leave it empty.
	Description string
	// Warnings say what is ambiguous or contradictory in the settings. A put
	// also logs them. Their wording can change.
	Warnings  []string
	Paused    bool
	CreatedAt time.Time
	// NextFires are the next five fire times without jitter, or the next one in
	// a list. There are none while the schedule is paused, or after its end.
	NextFires []time.Time
	// LastFireAt and LastTaskID belong to the last fire that added a task. If
	// that was merged, the ID is that of the task that stands for it.
	LastFireAt time.Time
	LastTaskID string
	// LastTaskPending says that this task has not entered the queue yet, and that
	// the schedule waits for it. This lasts while the queue is full or unreachable.
	LastTaskPending bool
	// Fired counts the fires that added a task, and Skipped those that did not
	// because of OverlapSkip.
	Fired, Skipped int64
	// LastMissedAt is when the schedule last dropped fires because it was behind.
	LastMissedAt time.Time
	// Owner is the program that declares the schedule, and OmittedAt since when
	// it has stopped doing so; see Schedules.Declare.
	Owner     string
	OmittedAt time.Time
	// ValueErr says why the client's codecs could not decode the payload, which is
	// then left out.
	ValueErr error `json:"-"`
}

// Schedule returns the name of the schedule that added the task, and the time
// for which it was due, without jitter. For other tasks it returns zero values.
func (j *Job) Schedule() (name string, fireTime time.Time) {
	fireTime, _ = time.Parse(time.RFC3339, j.Headers[api.HeaderFireTime])
	return j.Headers[api.HeaderSchedule], fireTime
}

// Schedules manages the schedules of the client's namespace. It is safe for
// concurrent use.
type Schedules struct {
	c       *Client
	service v1.ScheduleServiceClient
}

// Schedules returns the calls that manage schedules.
func (c *Client) Schedules() Schedules { return Schedules{c, v1.NewScheduleServiceClient(c.rpc.Conn)} }

// Put creates a schedule or replaces its settings. The next fire changes only
// if the times do, and a paused schedule stays paused. So every instance of a
// program can put its schedules when it starts.
func (s Schedules) Put(ctx context.Context, queue, name string, schedule Schedule) (*ScheduleInfo, error) {
	return s.put(ctx, queue, name, "", &schedule)
}

// PutOwned is like Put, and gives the schedule an owner; see Declare. With an
// empty owner, it is Put.
func (s Schedules) PutOwned(ctx context.Context, owner, queue, name string, schedule Schedule) (*ScheduleInfo, error) {
	if owner != "" {
		if err := s.c.rpc.Require(ctx, "schedule_owners", "the owner of a schedule"); err != nil {
			return nil, err
		}
	}
	return s.put(ctx, queue, name, owner, &schedule)
}

func (s Schedules) put(ctx context.Context, queue, name, owner string, schedule *Schedule) (*ScheduleInfo, error) {
	task, err := s.c.encodeTask(ctx, queue, schedule.Task, s.c.opts.codecs.Encode)
	if err != nil {
		return nil, err
	}
	encoded := *schedule
	encoded.Task = task
	spec, err := encoded.proto()
	if err != nil {
		return nil, err
	}
	if err := s.c.requireForTask(ctx, &schedule.Task); err != nil {
		return nil, err
	}
	info, err := s.call(ctx, "put schedule", queue, name, func(ctx context.Context) (scheduleResponse, error) {
		return s.service.PutSchedule(ctx, &v1.PutScheduleRequest{Namespace: s.c.opts.namespace, Queue: queue, Name: name, Spec: spec, Owner: owner})
	})
	if err != nil {
		return nil, err
	}
	for _, warning := range info.Warnings {
		s.c.opts.logger.Warn("a schedule may not do what is intended", "queue", queue, "schedule", name, "warning", warning)
	}
	return info, nil
}

// Get returns a schedule, or ErrScheduleNotFound.
func (s Schedules) Get(ctx context.Context, queue, name string) (*ScheduleInfo, error) {
	return s.call(ctx, "get schedule", queue, name, func(ctx context.Context) (scheduleResponse, error) {
		return s.service.GetSchedule(ctx, &v1.GetScheduleRequest{Namespace: s.c.opts.namespace, Queue: queue, Name: name})
	})
}

// Pause stops a schedule from firing.
func (s Schedules) Pause(ctx context.Context, queue, name string) (*ScheduleInfo, error) {
	return s.call(ctx, "pause schedule", queue, name, func(ctx context.Context) (scheduleResponse, error) {
		return s.service.PauseSchedule(ctx, &v1.PauseScheduleRequest{Namespace: s.c.opts.namespace, Queue: queue, Name: name})
	})
}

// Resume lets a schedule fire again. The fires during its pause are not made up
// for.
func (s Schedules) Resume(ctx context.Context, queue, name string) (*ScheduleInfo, error) {
	return s.call(ctx, "resume schedule", queue, name, func(ctx context.Context) (scheduleResponse, error) {
		return s.service.ResumeSchedule(ctx, &v1.ResumeScheduleRequest{Namespace: s.c.opts.namespace, Queue: queue, Name: name})
	})
}

// Run requests an extra fire, even of a paused schedule, and returns the ID of
// the task, which is added a moment later. With OverlapSkip, the error is
// ErrScheduleOverlap if the previous task has not ended. A full queue refuses
// the run with ErrQueueFull.
func (s Schedules) Run(ctx context.Context, queue, name string) (taskID string, err error) {
	// With the ID, the server recognises a retry.
	request := &v1.RunScheduleRequest{Namespace: s.c.opts.namespace, Queue: queue, Name: name, TaskId: NewID()}
	err = s.c.rpc.Do(ctx, "run schedule", scheduleName(queue, name), func(ctx context.Context, _ bool) error {
		response, err := s.service.RunSchedule(ctx, request)
		taskID = response.GetTaskId()
		return err
	})
	return taskID, err
}

// Delete deletes a schedule. The tasks of its past fires stay.
func (s Schedules) Delete(ctx context.Context, queue, name string) error {
	return s.c.rpc.Do(ctx, "delete schedule", scheduleName(queue, name), func(ctx context.Context, repeated bool) error {
		_, err := s.service.DeleteSchedule(ctx, &v1.DeleteScheduleRequest{Namespace: s.c.opts.namespace, Queue: queue, Name: name})
		if repeated && Reason(err) == reason.ScheduleNotFound {
			return nil // The first try got through.
		}
		return err
	})
}

// List returns the schedules of a queue, or of all queues if queue is empty,
// ordered by queue and name.
func (s Schedules) List(ctx context.Context, queue string) iter.Seq2[*ScheduleInfo, error] {
	return pages(func(token string) (page []*ScheduleInfo, next string, err error) {
		err = s.c.rpc.Do(ctx, "list", "schedules", func(ctx context.Context, _ bool) error {
			response, err := s.service.ListSchedules(ctx, &v1.ListSchedulesRequest{Namespace: s.c.opts.namespace, Queue: queue, PageToken: token})
			for _, entry := range response.GetSchedules() {
				page = append(page, s.c.decodeSchedule(ctx, scheduleInfoOf(entry)))
			}
			next = response.GetNextPageToken()
			return err
		})
		return page, next, err
	})
}

type scheduleResponse interface{ GetSchedule() *v1.Schedule }

func (s Schedules) call(ctx context.Context, op, queue, name string, send func(context.Context) (scheduleResponse, error)) (info *ScheduleInfo, err error) {
	err = s.c.rpc.Do(ctx, op, scheduleName(queue, name), func(ctx context.Context, _ bool) error {
		response, err := send(ctx)
		if err == nil {
			info = s.c.decodeSchedule(ctx, scheduleInfoOf(response.GetSchedule()))
		}
		return err
	})
	return info, err
}

func scheduleName(queue, name string) string { return quote(name) + " of queue " + quote(queue) }

func (s *Schedule) proto() (*v1.ScheduleSpec, error) {
	task, err := s.Task.spec(s.Task.ID)
	out := &v1.ScheduleSpec{
		Cron: s.Cron, TimeZone: s.TimeZone, Every: wire.Duration(s.Every), Jitter: wire.Duration(s.Jitter), Grace: wire.Duration(s.Grace),
		// The protocol has the same order, after a value for "unspecified".
		Missed: v1.ScheduleSpec_Missed(s.Missed + 1), Overlap: v1.ScheduleSpec_Overlap(s.Overlap + 1),
		MaxMissed: int32(min(max(s.MaxMissed, -1), 1<<30)), Task: task,
	}
	if !s.StartAt.IsZero() {
		out.StartAt = timestamppb.New(s.StartAt)
	}
	if !s.EndAt.IsZero() {
		out.EndAt = timestamppb.New(s.EndAt)
	}
	return out, err
}

func scheduleInfoOf(p *v1.Schedule) *ScheduleInfo {
	s := p.GetSpec()
	out := &ScheduleInfo{
		Queue: p.GetQueue(), Name: p.GetName(), Paused: p.GetPaused(), CreatedAt: timeOf(p.GetCreatedAt()),
		LastFireAt: timeOf(p.GetLastFireAt()), LastTaskID: p.GetLastTaskId(), LastMissedAt: timeOf(p.GetLastMissedAt()),
		LastTaskPending: p.GetLastTaskPending(), Description: p.GetDescription(), Warnings: p.GetWarnings(),
		Fired: p.GetFired(), Skipped: p.GetSkipped(), Owner: p.GetOwner(), OmittedAt: timeOf(p.GetOmittedAt()),
		Schedule: Schedule{
			Cron: s.GetCron(), TimeZone: s.GetTimeZone(), Every: s.GetEvery().AsDuration(), Jitter: s.GetJitter().AsDuration(),
			StartAt: timeOf(s.GetStartAt()), EndAt: timeOf(s.GetEndAt()), Grace: s.GetGrace().AsDuration(), MaxMissed: int(s.GetMaxMissed()),
			Missed: MissedPolicy(max(s.GetMissed()-1, 0)), Overlap: OverlapPolicy(max(s.GetOverlap()-1, 0)),
			Task: taskOf(s.GetTask()),
		},
	}
	for _, at := range p.GetNextFires() {
		out.NextFires = append(out.NextFires, timeOf(at))
	}
	return out
}

package schedules

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// defaultGrace covers the replacement of a node that has died, so that this alone misses no fire.
	defaultGrace     = time.Minute
	defaultMaxMissed = 100
	// MostMissed limits the fires that a schedule makes up for.
	MostMissed = 1000
)

// Schedule is a decoded copy of a stored schedule. Its methods change only the copy.
type Schedule struct {
	rows.Schedule
	// Err says why the spec cannot be used: it is damaged, or this node lacks its time zone. Such a schedule has no fire
	// times, but it can still be listed, replaced and deleted.
	Err   error
	spec  *v1.ScheduleSpec
	times times
	// wake is when the schedule needs a round although no fire is due, or 0.
	wake int64
}

// Open decodes a schedule.
func Open(c *rows.Schedule) *Schedule {
	s := &Schedule{Schedule: *c, spec: &v1.ScheduleSpec{}}
	if s.Err = proto.Unmarshal(c.Spec, s.spec); s.Err == nil {
		s.times, s.Err = timesOf(s.spec, c.CreatedAt)
	}
	if s.Err != nil {
		s.spec, s.times = nil, times{}
	}
	return s
}

// reopen is Open for a change by a user, which must not call off a round that is due.
func reopen(c *rows.Schedule, now int64) *Schedule {
	s := Open(c)
	if c.Due <= now {
		s.wake = c.Due
	}
	return s
}

// Row returns the schedule to store.
func (s *Schedule) Row() *rows.Schedule {
	c := s.Schedule
	c.Due = min(s.jittered(s.Next), cmp.Or(s.RunAt, rows.Never), cmp.Or(s.wake, rows.Never))
	if len(s.Owed()) > 0 {
		c.Due = min(c.Due, s.PlannedAt)
	}
	return &c
}

// jittered returns when the fire of a fire time is to happen. A hash stands in for chance, so that all owners agree on it.
func (s *Schedule) jittered(at int64) int64 {
	most := int64(s.spec.GetJitter().AsDuration())
	if most <= 0 || at > rows.Never-most {
		return at
	}
	// A fire that waited beyond the next one would hold that up, and they would come in a burst.
	most = min(most, s.times.after(at)-at)
	return at + int64(xxhash.Sum64(fmt.Append(nil, s.Name, s.CreatedAt, at))%uint64(most))
}

// plan starts over with the first fire time after now.
func (s *Schedule) plan(now int64) {
	// An owner whose clock is a little behind must not repeat the last fire.
	if !s.PlannedAhead(now) {
		now = max(now, s.PlannedAt)
	}
	s.LastMissed = min(s.LastMissed, now)
	if s.Next, s.PlannedAt = rows.Never, now; !s.Paused {
		s.Next = s.times.after(now)
	}
}

// Put returns the schedule with an encoded spec, or old itself if it has that spec. old may be nil.
func Put(old *rows.Schedule, name string, spec []byte, now int64, level feature.Level) *rows.Schedule {
	if old == nil {
		s := Open(&rows.Schedule{Name: name, Spec: spec, ScheduleState: rows.ScheduleState{CreatedAt: now}})
		s.plan(now)
		return s.Row()
	}
	if bytes.Equal(old.Spec, spec) {
		return old
	}
	was, s := Open(old), reopen(&rows.Schedule{Name: name, Spec: spec, ScheduleState: old.ScheduleState}, now)
	switch retimed := !proto.Equal(timing(was.spec), timing(s.spec)); {
	case was.Err == nil && was.Next <= now && (retimed || was.leeway() != s.leeway()):
		s.inherit(was, now, level)
	case retimed:
		s.plan(now)
	}
	return s.Row()
}

// leeway returns the two settings that say how long after its time a fire may happen.
func (s *Schedule) leeway() [2]time.Duration {
	return [2]time.Duration{s.spec.GetJitter().AsDuration(), s.spec.GetGrace().AsDuration()}
}

// inherit takes over the fires whose time has come before an edit. The old settings decide about the time until now, and
// the new ones about the rest.
func (s *Schedule) inherit(was *Schedule, now int64, level feature.Level) {
	was.catchUp(now)
	s.Next, s.LastMissed = was.Next, was.LastMissed
	due := was.times.between(was.Next, now, math.MaxInt) // catchUp has left few enough.
	switch {
	case len(due) == 0:
		s.plan(now)
	case s.jittered(s.Next) > now && slices.Equal(due, s.times.between(s.Next, now, len(due)+1)):
		// The fire goes on waiting for its jitter.
	case level < feature.ExtensibleRows:
		// The row has room for one fire time. The new times follow on from it.
	default:
		owed := append(s.Owed(), due...)
		if len(owed) > MostMissed {
			owed, s.LastMissed = owed[len(owed)-MostMissed:], now
		}
		s.SetOwed(owed)
		s.plan(now)
	}
}

// timing returns the fields that determine the fire times.
func timing(s *v1.ScheduleSpec) *v1.ScheduleSpec {
	return &v1.ScheduleSpec{Cron: s.GetCron(), TimeZone: s.GetTimeZone(), Every: s.GetEvery(), StartAt: s.GetStartAt(), EndAt: s.GetEndAt()}
}

// SetPaused returns the paused or resumed schedule, or old itself if there is nothing to change. old may be nil.
func SetPaused(old *rows.Schedule, paused bool, now int64) *rows.Schedule {
	if old == nil || old.Paused == paused {
		return old
	}
	s := reopen(old, now)
	s.Paused = paused
	s.SetOwed(nil)
	s.plan(now)
	return s.Row()
}

// RequestRun returns the schedule with an extra fire, or old itself if that has one waiting or has seen this request.
// old may be nil.
func RequestRun(old *rows.Schedule, task routing.TaskID, now int64) *rows.Schedule {
	if old == nil || old.RunAt != 0 || old.RunTask == task {
		return old
	}
	s := reopen(old, now)
	s.RunTask, s.RunAt = task, now
	return s.Row()
}

// catchUp drops the fires that the policy for missed ones does not keep.
func (s *Schedule) catchUp(now int64) {
	oldest := now - int64(cmp.Or(s.spec.GetGrace().AsDuration(), defaultGrace))
	first := s.Next
	if s.jittered(first) >= oldest {
		return
	}
	switch s.spec.GetMissed() {
	case v1.ScheduleSpec_MISSED_SKIP:
		// Jitter ends before the next fire time, so it can bring only the last of the older ones into the grace period.
		if s.Next = s.times.keepLast(1, first, oldest); s.jittered(s.Next) < oldest {
			s.Next = s.times.after(s.Next)
		}
	case v1.ScheduleSpec_MISSED_ALL:
		s.Next = s.times.keepLast(int(cmp.Or(s.spec.GetMaxMissed(), defaultMaxMissed)), first, now)
	default:
		s.Next = s.times.keepLast(1, first, now)
	}
	if s.Next != first {
		s.LastMissed = now
	}
}

// SkipsOverlap reports whether the next fire depends on whether LastTask has ended.
func (s *Schedule) SkipsOverlap() bool {
	return s.Fired > 0 && s.spec.GetOverlap() == v1.ScheduleSpec_OVERLAP_SKIP
}

// MindsOverlap reports whether Fire has to be told if LastTask has ended.
func (s *Schedule) MindsOverlap() bool {
	return s.SkipsOverlap() || s.Fired > 0 && s.spec.GetOverlap() == v1.ScheduleSpec_OVERLAP_REPLACE
}

// MayHaveMerged reports whether another task may stand for LastTask. The round then looks that up and stores its ID, since
// the queue soon forgets the ID of a merged add.
func (s *Schedule) MayHaveMerged() bool { return s.Fired > 0 && s.spec.GetTask().GetUnique() != nil }

// Fire advances a schedule by at most one fire, and returns the messages for its queue, if any. id is a new
// task id. overlaps says that MindsOverlap holds and LastTask is still waiting or running.
func (s *Schedule) Fire(now int64, id routing.TaskID, overlaps bool) (cancel, add *rows.Message) {
	if s.Err != nil {
		// It would stay due for ever, and slow down the rounds of all others.
		s.Paused, s.RunAt = true, 0
		s.SetOwed(nil)
	}
	if s.Paused || s.PlannedAhead(now) {
		s.plan(now)
	}
	s.PlannedAt = max(s.PlannedAt, now)
	s.catchUp(now)
	var at int64
	switch owed := s.Owed(); {
	case s.RunAt != 0:
		at, id, s.RunAt = s.RunAt, s.RunTask, 0
	case len(owed) > 0:
		at = owed[0]
		s.SetOwed(owed[1:])
	case s.jittered(s.Next) <= now:
		at, s.Next = s.Next, s.times.after(s.Next)
	default:
		return nil, nil
	}
	if overlaps {
		if s.SkipsOverlap() {
			s.Skipped++
			return nil, nil
		}
		cancel = message(rows.MessageCancel, s.LastTask, &v1.TaskSpec{Key: s.LastKey})
	}
	task := &v1.TaskSpec{Headers: map[string]string{}}
	proto.Merge(task, s.spec.GetTask())
	task.Headers[api.HeaderSchedule] = s.Name
	task.Headers[api.HeaderFireTime] = time.Unix(0, at).UTC().Format(time.RFC3339Nano)
	s.LastFire, s.LastTask, s.LastKey = at, id, task.GetKey()
	if s.Fired++; s.MayHaveMerged() {
		s.wake = now // That round begins once the task has arrived.
	}
	return cancel, message(rows.MessageAdd, id, task)
}

func message(kind rows.MessageKind, id routing.TaskID, task *v1.TaskSpec) *rows.Message {
	body, _ := proto.Marshal(task) // Only invalid UTF-8 fails, and decoding has ruled that out.
	return &rows.Message{Kind: kind, ID: id, Body: body}
}

// Describe returns a schedule of the given root as users see it, with up to fires of its next fire times.
func Describe(c *rows.Schedule, root routing.Partition, fires int) *v1.Schedule {
	stamp := func(at int64) *timestamppb.Timestamp {
		if at == 0 {
			return nil
		}
		return timestamppb.New(time.Unix(0, at))
	}
	s := Open(c)
	d := &v1.Schedule{
		Namespace: root.Namespace, Queue: root.Queue, Name: s.Name, Spec: s.spec, Paused: s.Paused, CreatedAt: stamp(s.CreatedAt),
		LastFireAt: stamp(s.LastFire), Fired: s.Fired, Skipped: s.Skipped, LastMissedAt: stamp(s.LastMissed), LastTaskPending: s.Pending,
	}
	owner, omittedAt := s.Owner()
	d.Owner, d.OmittedAt = owner, stamp(omittedAt)
	if s.Fired > 0 {
		d.LastTaskId = s.LastTask.String()
	}
	owed := s.Owed()
	for _, at := range owed[:min(len(owed), fires)] {
		d.NextFires = append(d.NextFires, stamp(at))
	}
	for at := s.Next; at != rows.Never && len(d.NextFires) < fires; at = s.times.after(at) {
		d.NextFires = append(d.NextFires, stamp(at))
	}
	Explain(d)
	return d
}

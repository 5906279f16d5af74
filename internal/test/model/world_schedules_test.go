package model

import (
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// The rule for schedules: an edit never loses or repeats a fire.

// firing is a fire of the schedule that has not been seen yet.
type firing struct {
	*job
	overlap v1.ScheduleSpec_Overlap
	at      time.Time
}

// putSchedule lets the schedule fire once more. It shows only its last task, so there is one fire at a time.
func (t *trial) putSchedule() {
	s := t.sites[0]
	if t.fire != nil || len(t.in(s, onTheWay)) > 0 {
		return
	}
	f := &firing{t.newJob(s), v1.ScheduleSpec_Overlap(t.r.IntN(4)), time.Now().Add(time.Second)}
	t.fire = f
	// Steps keep a margin from other moments, and the jitter has to end within it.
	jitter := pick(t.r, 0, margin/3, margin/3)
	// Each put has other times, of which only the start lies before the end.
	put := func(start time.Time) *v1.Schedule {
		return send(t, (*node).PutSchedule, &v1.PutScheduleRequest{Queue: s.name, Name: "s", Spec: &v1.ScheduleSpec{
			Every: durationpb.New(time.Duration(100+t.r.IntN(100)) * time.Hour), StartAt: timestamppb.New(start), Jitter: durationpb.New(jitter),
			EndAt: timestamppb.New(start.Add(pick(t.r, 0, time.Minute))), Missed: v1.ScheduleSpec_Missed(t.r.IntN(3)), Overlap: f.overlap, Task: f.TaskSpec,
		}}).GetSchedule()
	}
	// edit changes the times, which may no longer include the fire once it is due.
	edit := func() *v1.Schedule {
		if !time.Now().Before(f.at) && t.r.IntN(2) == 0 {
			return put(f.at.Add(-time.Hour))
		}
		return put(f.at)
	}
	put(f.at)
	if t.r.IntN(2) == 0 {
		edit()
		t.reached["a schedule is edited before its fire"] = true
	}
	time.Sleep(time.Until(f.at) + time.Millisecond)
	if t.r.IntN(3) > 0 {
		resp, _ := ask(t, (*node).GetSchedule, &v1.GetScheduleRequest{Queue: s.name, Name: "s"})
		if edit(); t.firesSince(resp.GetSchedule()) == 0 && jitter > 0 {
			t.reached["a schedule is edited while its fire waits for the jitter"] = true
		}
	}
	time.Sleep(jitter)
	if t.r.IntN(2) == 0 && t.firesSince(edit()) == 1 {
		t.reached["a schedule is edited after its fire"] = true
	}
}

// firesSince returns how often a schedule has fired since the model took over a fire.
func (t *trial) firesSince(s *v1.Schedule) int64 {
	return s.GetFired() + s.GetSkipped() - t.schedule.GetFired() - t.schedule.GetSkipped()
}

// lookAtSchedule takes over the fire that is owed, or reports that it is missing. Any other fire is a fault.
func (t *trial) lookAtSchedule() error {
	if t.fire == nil && t.schedule == nil {
		return nil
	}
	resp, err := ask(t, (*node).GetSchedule, &v1.GetScheduleRequest{Queue: "a", Name: "s"})
	s, f := resp.GetSchedule(), t.fire
	if f == nil {
		t.require(err != nil || t.firesSince(s) == 0, "the schedule fires again: %v", s)
		return err
	}
	if err != nil || t.firesSince(s) != 1 {
		return errors.Join(err, fmt.Errorf("the schedule does not fire once: %v", s))
	}
	fired, skipped := s.GetFired()-t.schedule.GetFired(), s.GetSkipped()-t.schedule.GetSkipped()
	t.require(fired == 0 || s.LastFireAt.AsTime().Equal(f.at), "the schedule should fire for %v: %v", f.at, s)
	t.fire, t.schedule = nil, s
	overlaps := t.lastFired != nil && t.lastFired.live()
	if overlaps && fired == 1 && f.overlap == v1.ScheduleSpec_OVERLAP_SKIP && t.overLimit(t.lastFired) {
		// The fire is right only if the queue has dropped the last task since the last look, so the server has to show that.
		t.cancel(t.lastFired)
		overlaps = false
	}
	t.require((skipped == 1) == (overlaps && f.overlap == v1.ScheduleSpec_OVERLAP_SKIP), "the schedule ignores its overlap policy: %v", s)
	if overlaps && f.overlap == v1.ScheduleSpec_OVERLAP_REPLACE {
		// In another partition, the new task can arrive before the old one is cancelled.
		if f.site.DropOldest && t.length(f.site) >= int(f.site.MaxLength) {
			for _, j := range t.in(f.site, waiting) {
				j.surplus = !j.blocked()
			}
		}
		t.cancel(t.lastFired)
	}
	if fired == 1 {
		f.Id, f.state, f.met["schedule"] = s.LastTaskId, onTheWay, true
		t.jobs, t.lastFired = append(t.jobs, f.job), f.job
	}
	return nil
}

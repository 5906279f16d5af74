package partition_test

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// schedule creates or replaces a schedule, or deletes it if the step has no interval.
func (s *script) schedule(r *partitiontest.Runner, name string, every time.Duration) {
	edit := &partition.EditSchedule{Name: name, Quota: -1, Edit: func(_ *rows.Schedule, now int64) *rows.Schedule {
		if every == 0 {
			return nil
		}
		return &rows.Schedule{Name: name, Spec: []byte(every.String()), ScheduleState: rows.ScheduleState{Due: now + int64(every)}}
	}}
	r.Call(edit, func() {
		if edit.Err != nil {
			s.say("%s cannot be changed: %v", name, edit.Err)
		}
	})
}

func roundText(round partition.FireSchedules) string {
	text := "to the runner, due:"
	for _, c := range round.Due {
		text += " " + c.Name
	}
	return text
}

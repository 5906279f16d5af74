package partition_test

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// cron creates or replaces a schedule, or deletes it if the step has no interval.
func (s *script) cron(r *partitiontest.Runner, name string, every time.Duration) {
	edit := &partition.EditCron{Name: name, Quota: -1, Edit: func(_ *rows.Cron, now int64) *rows.Cron {
		if every == 0 {
			return nil
		}
		return &rows.Cron{Name: name, Spec: []byte(every.String()), CronState: rows.CronState{Due: now + int64(every)}}
	}}
	r.Call(edit, func() {
		if edit.Err != nil {
			s.say("%s cannot be changed: %v", name, edit.Err)
		}
	})
}

func roundText(round partition.FireCrons) string {
	text := "to the runner, due:"
	for _, c := range round.Due {
		text += " " + c.Name
	}
	return text
}

package partitiontest

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// fireSchedules decides a round. The partition does not read specs, so here a spec is just an interval, such as "10s".
func (r *Runner) fireSchedules(round partition.FireSchedules) {
	var fired partition.SchedulesFired
	for _, old := range round.Due {
		every, _ := time.ParseDuration(string(old.Spec))
		next := *old
		next.Due += int64(every)
		fired.Fires = append(fired.Fires, partition.ScheduleFire{Old: old, New: &next, Add: &rows.Message{Kind: rows.MessageAdd, ID: r.Queue.NewID()}})
	}
	done := r.ifAlive(func() { r.Do(fired) })
	r.send(round, func(lost error) {
		if lost != nil {
			fired.Fires = nil
		}
		done()
	})
}

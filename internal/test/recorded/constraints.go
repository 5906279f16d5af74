package recorded

import (
	"time"

	switchyardv1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
)

// noteConstraints writes into the record of an add how its task relates to others.
func noteConstraints(r *history.Record, task *switchyardv1.TaskSpec) {
	r.Key, r.Unique, r.Window = task.Key, task.Unique.GetValue(), int64(task.Unique.GetWindow().AsDuration())
	r.Batch, r.BatchSize, r.IgnoresFailures = task.Batch.GetId(), int(task.BatchSize), task.IgnoreFailedDependencies
	for _, ref := range task.After {
		r.After = append(r.After, ref.Id)
	}
	// Where later adds may replace the content, its checksum says nothing.
	switch mode := task.Unique.GetMode(); {
	case mode == switchyardv1.Unique_MODE_RUN_AGAIN:
		r.Mode, r.Sum, r.Replaces = history.RunAgain, 0, true
	case mode == switchyardv1.Unique_MODE_REPLACE, mode == switchyardv1.Unique_MODE_DEBOUNCE:
		r.Mode, r.Sum, r.Replaces = history.UntilStarted, 0, true
	case task.Unique.GetUntilStarted():
		r.Mode = history.UntilStarted
	}
}

// fireOf returns the fire that has added a task, or the zero Fire.
func fireOf(task *switchyardv1.LeasedTask) history.Fire {
	at, err := time.Parse(time.RFC3339, task.Headers["switchyard-fire-time"])
	if err != nil {
		return history.Fire{}
	}
	return history.Fire{Schedule: task.Headers["switchyard-schedule"], At: at.UnixNano()}
}

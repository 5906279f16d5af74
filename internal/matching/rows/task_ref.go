package rows

import "github.com/switchyard-dev/switchyard/internal/matching/routing"

// TaskRef identifies a task to the features that connect it with others.
type TaskRef struct {
	Seq         uint64
	ID          routing.TaskID
	Constraints *Constraints // nil for a plain task
}

// Ref identifies the task.
func (t *StoredTask) Ref() TaskRef { return TaskRef{t.Seq, t.ID, t.Constraints} }

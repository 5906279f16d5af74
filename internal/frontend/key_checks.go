package frontend

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// constrained reports whether a task has a field that relates it to other tasks.
func constrained(t *v1.TaskSpec) bool {
	return t.Key != "" || t.Unique != nil || dependent(t)
}

// dependent reports whether a task has any option of dependencies or batches.
func dependent(t *v1.TaskSpec) bool {
	return len(t.After) > 0 || t.Batch != nil || t.BatchSize != 0 || t.IgnoreFailedDependencies
}

// errConstrainedSticky exists because a sticky queue is a partition of its own, which knows nothing about the queue's other tasks.
var errConstrainedSticky = invalid(reason.InvalidRequest, "sticky_worker",
	"a task for a sticky queue cannot have a key, a unique value, dependencies, a batch or a failure handler; add it without sticky_worker")

// checkConstraints checks the key, the unique value and the dependencies of a task.
func (l *limits) checkConstraints(t *v1.TaskSpec) error {
	return cmp.Or(checkKey("key", t.Key), l.checkUnique(t.Unique), l.checkDependencies(t))
}

// checkKey checks a key, which may be empty.
func checkKey(field, key string) error {
	if len(key) > api.MaxKeyBytes {
		return tooLarge(reason.InvalidKey, field, api.MaxKeyBytes, "%s has %d bytes, but at most %d are allowed; use a hash of it", field, len(key), api.MaxKeyBytes)
	}
	return nil
}

// checkUnique refuses options that the mode would ignore, since whoever sets one relies on it. u may be nil.
func (l *limits) checkUnique(u *v1.Unique) error {
	if u == nil {
		return nil
	}
	const r = reason.InvalidUnique
	keepsFirst := u.Mode == v1.Unique_MODE_UNSPECIFIED || u.Mode == v1.Unique_MODE_KEEP_FIRST
	debounces := u.Mode == v1.Unique_MODE_DEBOUNCE
	switch {
	case u.Value == "":
		return invalid(r, "unique.value", "unique.value is empty; set it to what identifies the work, such as the number of an order")
	case len(u.Value) > api.MaxKeyBytes:
		return tooLarge(r, "unique.value", api.MaxKeyBytes, "unique.value has %d bytes, but at most %d are allowed; use a hash of it", len(u.Value), api.MaxKeyBytes)
	case v1.Unique_Mode_name[int32(u.Mode)] == "":
		return invalidEnum(r, "unique.mode", u.Mode)
	case !keepsFirst && (u.UntilStarted || u.Window != nil):
		return invalid(r, "unique.mode", "unique.until_started and unique.window need MODE_KEEP_FIRST, but the mode is %v", u.Mode)
	case u.UntilStarted && u.Window != nil:
		return invalid(r, "unique.window", "unique has both until_started and a window; set one of the two")
	case !debounces && (u.Debounce != nil || u.MaxDelay != nil):
		return invalid(r, "unique.mode", "unique.debounce and unique.max_delay need MODE_DEBOUNCE, but the mode is %v", u.Mode)
	case debounces && u.Debounce == nil:
		return invalid(r, "unique.debounce", "unique.debounce is missing; set it to how long after the last add the task should start")
	}
	check := func(field string, d *durationpb.Duration, low time.Duration) error {
		if d == nil {
			return nil
		}
		return checkDuration(r, field, d, low, l.Delay)
	}
	return cmp.Or(
		check("unique.window", u.Window, time.Millisecond),
		check("unique.debounce", u.Debounce, time.Millisecond),
		check("unique.max_delay", u.MaxDelay, u.Debounce.AsDuration()))
}

// checkDependencies makes the checks that need no lookup of other tasks.
func (l *limits) checkDependencies(t *v1.TaskSpec) error {
	const r = reason.InvalidDependency
	switch {
	case len(t.After) > api.MaxDependencies:
		return tooLarge(r, "after", api.MaxDependencies, "the task waits for %d others, but at most %d are allowed; use a batch", len(t.After), api.MaxDependencies)
	case t.BatchSize < api.OpenBatch:
		return invalid(r, "batch_size", "batch_size is %d; it must be the number of members, or -1 to set it later", t.BatchSize)
	case t.BatchSize != 0 && t.Unique != nil:
		return invalid(r, "batch_size", "the final task of a batch cannot have a unique value: if it were merged, its members would join another batch")
	case t.Batch != nil && t.Unique != nil:
		return invalid(r, "batch", "a member of a batch cannot have a unique value: if it were merged, the batch would never end")
	}
	if t.Batch == nil && len(t.After) == 0 {
		return nil
	}
	seen := make(map[[2]string]bool, len(t.After))
	check := func(field string, ref *v1.TaskRef) (again bool, err error) {
		if err := l.checkRef(field, ref); err != nil {
			return false, err
		}
		name := [2]string{ref.Queue, ref.Id}
		if name == [2]string{"", t.Id} {
			return false, invalid(r, field, "%s names the task itself, which would wait forever", field)
		}
		again, seen[name] = seen[name], true
		return again, nil
	}
	// Adds that were merged by a unique value have the same id, so a producer cannot avoid naming a parent twice.
	parents := make([]*v1.TaskRef, 0, len(t.After))
	for _, ref := range t.After {
		if again, err := check("after", ref); err != nil {
			return err
		} else if !again {
			parents = append(parents, ref)
		}
	}
	if t.After = parents; t.Batch == nil {
		return nil
	}
	again, err := check("batch", t.Batch)
	if again {
		return invalid(r, "batch", "task %s is named in both after and batch, so the two tasks would wait for each other", t.Batch.Id)
	}
	return err
}

// checkRef checks a reference to a task, and puts its id into lower case.
func (l *limits) checkRef(field string, ref *v1.TaskRef) error {
	if ref == nil {
		return invalid(reason.InvalidDependency, field, "%s has an empty entry", field)
	}
	return cmp.Or(checkID(field+".id", &ref.Id), checkKey(field+".key", ref.Key), l.checkOtherQueue(field+".queue", ref.Queue))
}

// checkOtherQueue checks the name of a second queue in a request, which may be empty.
func (l *limits) checkOtherQueue(field, name string) error {
	if name == "" {
		return nil
	}
	return l.checkName(reason.InvalidQueueName, field, name)
}

// shortenRefs removes the name of the task's own queue from its references, so that each task has one spelling.
func shortenRefs(t *v1.TaskSpec, queue string) {
	for _, ref := range t.After {
		if ref.GetQueue() == queue {
			ref.Queue = ""
		}
	}
	if t.Batch.GetQueue() == queue {
		t.Batch.Queue = ""
	}
}

// constraintsBytes estimates the size of the fields that checkConstraints checks.
func constraintsBytes(t *v1.TaskSpec) int {
	size := func(ref *v1.TaskRef) int { return len(ref.GetId()) + len(ref.GetQueue()) + len(ref.GetKey()) }
	n := len(t.Key) + len(t.Unique.GetValue()) + size(t.Batch)
	for _, ref := range t.After {
		n += size(ref)
	}
	return n
}

package forecast

import "fmt"

// Death is what decides how a dead task is best brought back.
type Death struct {
	Key string
	// Awaited says that other tasks depend on it.
	Awaited bool
	// Parent is the dependency of which it has died, if any. ParentDead says that this is still dead, and ParentGone that it
	// has left its queue.
	Parent                 *Parent
	ParentDead, ParentGone bool
}

// DeadTask returns the reasons of a task that is dead. The last one has the remedies. It needs no surveys.
func (sc *Scene) DeadTask(id string, d Death) []Reason {
	remedy := func(text, command string) Remedy { return Remedy{text, command, Estimate{AtLeast: true}} }
	redrive := remedy("redrive it", sc.Command("queue redrive", []string{sc.Queue, id}))
	reasons := []Reason{{Cause: Dead, Text: "it is dead"}}
	if d.Key != "" && sc.Limits.Ordered && sc.Limits.SkipDead {
		// A skipped task joins the end of its group, so by itself it would overtake those that have died before it.
		reasons = append(reasons, Reason{Cause: Group, Text: fmt.Sprintf("its group %q has gone on without it, and may have earlier dead tasks", d.Key)})
		redrive = remedy("redrive the dead tasks of its group, in their order", sc.Command("task update", []string{sc.Queue}, "--key", d.Key, "--state", "dead", "--redrive"))
	}
	if d.Awaited {
		reasons = append(reasons, Reason{Cause: Dependency, Text: "other tasks depend on it; redrive those that have died of it first, " +
			"or they stay dead when it is completed, and move to their dead-letter queue if they have one"})
	}
	remedies := []Remedy{redrive}
	if p := d.Parent; p != nil {
		r := Reason{Cause: Dependency, Text: fmt.Sprintf("it has died because it depends on task %s of queue %q", p.ID, p.Queue)}
		if p.Queue == sc.Queue {
			r.TaskID = p.ID
		}
		switch {
		case d.ParentDead:
			// This task goes first: once its parent is completed, a dead dependent leaves for the dead-letter queue.
			r.Text += ", which is dead; both need a redrive, this one first"
			remedies[0].Start = Estimate{Never: Dependency}
			remedies = append(remedies, remedy("then redrive that task", sc.Command("queue redrive", []string{p.Queue, p.ID})))
		case d.ParentGone:
			r.Text += ", which is no longer in its queue; after a redrive, it runs without that task"
		}
		reasons = append(reasons, r)
	}
	reasons[len(reasons)-1].Remedies = remedies
	return reasons
}

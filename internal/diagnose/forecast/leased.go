package forecast

import (
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/meter"
)

// What may be wrong with tasks that workers hold.

// leastOverdue is the shortest run, in seconds, that is said to take far too long.
const leastOverdue = 10

// String says it for people.
func UnheardText(u meter.Unheard) string {
	tasks := "1 leased task"
	if u.Tasks != 1 {
		tasks = fmt.Sprintf("%d leased tasks", u.Tasks)
	}
	return fmt.Sprintf("nothing has been heard of %s for %s, and workers that promise no heartbeat count as working even if they have died", tasks, u.For.Truncate(time.Second))
}

// Command returns a command with a filter for these leases.
func (sc *Scene) UnheardCommand(u meter.Unheard, name string, flags ...string) string {
	return sc.Command(name, []string{sc.Queue}, append(flags, "--silent-for", u.For.Truncate(time.Second).String())...)
}

// DoubtWorkers tells the first of the reasons that rests on busy workers that these may not be there any more.
func (sc *Scene) DoubtWorkers(reasons []Reason) {
	i := slices.IndexFunc(reasons, func(r Reason) bool {
		return slices.Contains([]Cause{WorkersBusy, Backlog, Concurrency, Failures}, r.Cause)
	})
	// The reason of mute workers says so already.
	if i < 0 || sc.unheard.Tasks == 0 || sc.Trouble != nil && sc.Trouble.Mute {
		return
	}
	r := &reasons[i]
	r.Text += "; " + UnheardText(sc.unheard)
	if !sc.offersTakeBack(reasons) {
		r.Remedies = append(r.Remedies, takeBackRemedy("", sc.UnheardCommand(sc.unheard, "task update", "--release")))
	}
}

// LeasedTask says why a task that a worker holds may not end. ok is false if nothing suggests that.
func (sc *Scene) LeasedTask() (r Reason, ok bool) {
	t, unknown := sc.task, Estimate{AtLeast: true}
	release := sc.Command("task update", []string{sc.Queue, t.ID}, "--release")
	if t.Stuck > 0 {
		return Reason{Cause: SilentWorkers, Text: "its worker is silent, and holds it for another " + span(t.Stuck), Remedies: []Remedy{{
			"take it back from a worker that has died", release, unknown,
		}}}, true
	}
	r = Reason{Cause: Failures, Text: "it has run for " + span(t.Age)}
	// Run times are not measured by kind. Kinds that differ widen the deviation, and so raise the bar.
	if mean := sc.runSum / sc.runs; sc.runs > 0 && t.Age > max(meter.Longest(mean, sc.runSquares/sc.runs), leastOverdue) {
		r.Text, ok = r.Text+", while a task of its queue usually takes "+span(mean), true
	}
	switch {
	case t.Unheard > 0:
		r.Text += "; its worker promises no heartbeat and has not extended the lease for " + span(t.Unheard) +
			", so the server cannot tell whether it is at work, hangs or has died"
	case ok:
		r.Text += ", so its handler may hang"
	default:
		return Reason{}, false
	}
	r.Remedies = []Remedy{
		{"take it back (a live worker goes on running it until it notices)", release, unknown},
		{"give its worker a task timeout (work --task-timeout), which ends attempts that hang", "", unknown},
	}
	return r, true
}

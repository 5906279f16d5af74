package forecast

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// What may be wrong with tasks that workers hold.

// LeastSilence is the shortest time without a sign of life after which a worker that has promised none is doubted.
const LeastSilence = 30 * time.Second

// leastOverdue is the shortest run, in seconds, that is said to take far too long.
const leastOverdue = 10

// Unheard sums up leases about which nothing is known: their workers promise no heartbeat, and have not extended them for
// unusually long. They are not silent, since no other worker shows that the tasks should have ended.
type Unheard struct {
	Tasks int64
	// For is the shortest time since one of them was granted or extended.
	For time.Duration
}

// Add includes further leases.
func (u *Unheard) Add(o Unheard) {
	if u.Tasks == 0 || o.Tasks > 0 && o.For < u.For {
		u.For = o.For
	}
	u.Tasks += o.Tasks
}

// String says it for people.
func (u Unheard) String() string {
	tasks := "1 leased task"
	if u.Tasks != 1 {
		tasks = fmt.Sprintf("%d leased tasks", u.Tasks)
	}
	return fmt.Sprintf("nothing has been heard of %s for %s, and workers that promise no heartbeat count as working even if they have died", tasks, u.For.Truncate(time.Second))
}

// Command returns a command with a filter for these leases.
func (u Unheard) Command(sc *Scene, name string, flags ...string) string {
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
	r.Text += "; " + sc.unheard.String()
	if !sc.offersTakeBack(reasons) {
		r.Remedies = append(r.Remedies, takeBackRemedy("", sc.unheard.Command(sc, "task update", "--release")))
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
	if mean := sc.runSum / sc.runs; sc.runs > 0 && t.Age > max(longest(mean, sc.runSquares/sc.runs), leastOverdue) {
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

// longest returns a run time that hardly any attempt exceeds, from the mean and the mean square of some.
func longest(mean, square float64) float64 {
	return overdue * (mean + math.Sqrt(max(square-mean*mean, 0)))
}

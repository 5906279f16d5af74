package forecast

import (
	"fmt"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
)

// What the simulation leaves out: tasks outside of it that the task waits for, attempts that come to nothing, and tasks
// that keep joining the lines of keys.

// Trouble is that attempts fail, hang or are put back. Command shows them, and Standstill says that none succeeds.
type Trouble struct {
	Text, Command string
	Standstill    bool
	// Futile says that more workers would not help. Mute says that the workers hang or have died, and Suspects names them.
	Futile, Mute bool
	Suspects     string
}

// Silence says that silent workers hold tasks. Command takes them back.
type Silence struct{ Text, Command string }

// Letter says that the task has died in another queue. Origin is empty if the caller may not know which. Consumed says
// that workers have taken tasks from the queue in which it is now.
type Letter struct {
	Origin, Key string
	Consumed    bool
	// OfDependency says that it has died of a task that it depended on.
	OfDependency bool
}

// troubleReason says that attempts come to nothing, and what may be done about it.
func (sc *Scene) troubleReason() Reason {
	t, unknown := sc.Trouble, Estimate{AtLeast: true}
	r := Reason{Cause: Failures, Text: t.Text, Remedies: []Remedy{{"find the cause and remove it", t.Command, unknown}}}
	switch {
	case t.Futile:
		r.Text += ", and more workers would not help"
	case t.Mute:
		if t.Suspects != "" {
			r.Text += "; check " + t.Suspects
		}
		r.Remedies = []Remedy{
			{"replace the workers that have died", "", unknown},
			{"restart those that hang, with a task timeout (work --task-timeout)", t.Command, unknown},
		}
		r.Remedies = append(r.Remedies, sc.takeBack()...)
		// Between two polls, a queue whose slots are held by silent workers looks as if it had merely stalled.
		if sc.Silence != nil {
			r.Remedies = slices.Insert(r.Remedies, 0, Remedy{"take back the tasks of silent workers", sc.Silence.Command, unknown})
		}
	}
	return r
}

// takeBack returns the remedy for workers that may have died although they are not known to be silent, if there are any.
func (sc *Scene) takeBack() []Remedy {
	if sc.TakeBack == "" {
		return nil
	}
	// A queue can stall before its leases are old enough for the command.
	return []Remedy{takeBackRemedy(", wait until they have been silent for as long as --silent-for says,", sc.TakeBack)}
}

func takeBackRemedy(wait, command string) Remedy {
	return Remedy{"find that workers have died" + wait + " and take their tasks back (a live one would go on running them)", command, Estimate{AtLeast: true}}
}

func (sc *Scene) isTakeBack(m Remedy) bool { return sc.TakeBack != "" && m.Command == sc.TakeBack }

// offersTakeBack reports whether one of the reasons has the remedy of takeBack.
func (sc *Scene) offersTakeBack(reasons []Reason) bool {
	return slices.ContainsFunc(reasons, func(r Reason) bool { return slices.ContainsFunc(r.Remedies, sc.isTakeBack) })
}

// letterReason is the reason of a dead letter in a queue without workers.
func (sc *Scene) letterReason() Reason {
	r, origin := Reason{Cause: NoWorker, Text: "it is a dead letter: it has died in another queue"}, "QUEUE"
	if sc.Letter.Origin != "" {
		origin = sc.Letter.Origin
		r.Text = fmt.Sprintf("it is a dead letter: it has died in queue %q", origin)
	}
	if sc.Letter.OfDependency {
		r.Text += " because a task that it depended on has failed, and it would now run without that task"
	}
	r.Remedies = []Remedy{{"send it back", sc.Command("task update", []string{sc.Queue, sc.task.ID}, "--move-to", origin), Estimate{AtLeast: true}}}
	if sc.Move != "" {
		// A second move would be refused.
		r.Remedies[0] = sc.awaitMove()
	} else if sc.Letter.OfDependency {
		r.Remedies[0].Text = "send it back, only if it may run without that dependency"
	} else if key := sc.Letter.Key; key != "" {
		// By itself, it would overtake the earlier letters of its key. The state "dead" would miss those that have failed here.
		r.Remedies[0].Text = "send back the dead letters of its key, in their order"
		r.Remedies[0].Command = sc.Command("task update", []string{sc.Queue},
			"--key", key, "--header", api.HeaderDeadLetter+"=true", "--header", api.HeaderOriginQueue+"="+origin, "--move-to", origin)
	}
	if sc.Letter.Consumed {
		r.Text += ", and no worker polls this one"
		r.Remedies = append(r.Remedies, Remedy{"start a worker that is meant to consume the dead letters", "", sc.Start(WhatIf{MoreWorkers: 1})})
	}
	return r
}

// AwaitCommand returns a command that waits for an operation of the queue.
func (sc *Scene) AwaitCommand(id string) string {
	return sc.Command("operation get", []string{sc.Queue, id}, "--wait")
}

func (sc *Scene) awaitMove() Remedy {
	return Remedy{"wait for the move to end", sc.AwaitCommand(sc.Move), Estimate{AtLeast: true}}
}

// Removal is a dependency that has gone, with the IDs of the running operations that may have removed it.
type Removal struct {
	Parent
	Operations []string
}

// endOf returns when the task of another scene will be completed.
func (w *world) endOf(other *Scene) Estimate {
	// Changes of the queue help the other tasks in it too, but changes of the task do not.
	var shared change
	if other.Queue == w.Queue {
		shared = change{WhatIf: w.WhatIf, without: w.without & causeSet(0).with(Paused, RateLimit, Concurrency, WorkersBusy)}
	}
	return other.end(shared)
}

// turn returns when the earlier tasks of a group will have ended, as far as their own waits decide that.
func (w *world) turn(l *Line) Estimate {
	e := Estimate{AtLeast: l.Cut || l.Unsure || l.HeadState == HeadHeld && w.Head == nil}
	if w.Head != nil {
		end := w.endOf(w.Head)
		if end.Never != NoCause {
			return Estimate{Never: Dependency}
		}
		e.Wait, e.AtLeast = end.Wait+float64(l.Before-1)*w.runTime, e.AtLeast || end.AtLeast
	}
	for i, d := range l.Delayed {
		if end := d.In + float64(d.Tasks)*w.runTime; (i > 0 || !w.memberDue) && end > e.Wait {
			e.Wait, e.AtLeast = end, e.AtLeast || w.guessed
		}
	}
	return e
}

// obstacle returns what holds a task that another one waits for, if that is more than its turn in a working queue. The
// remedies are those of the other one, which is in some queue.
func (sc *Scene) obstacle(queue string) (r Reason, ok bool) {
	if sc.task.Leased {
		return sc.LeasedTask()
	}
	causes := append(sc.under(change{}).blocks(), sc.gates()...)
	causes = slices.DeleteFunc(causes, func(c Cause) bool { return c == Backlog || c == KeyConcurrency && sc.task.Line.Slots > 0 })
	if len(causes) == 0 {
		return r, false
	}
	r = sc.reason(causes[0], sc.estimate(change{}))
	if sc.Queue != queue {
		r.Text = strings.Replace(r.Text, "the queue", "that queue", 1)
	}
	for i := range r.Remedies {
		m := &r.Remedies[i]
		if sc.Queue != queue {
			m.Text = strings.Replace(m.Text, "the queue", "that queue", 1)
		}
		// The task starts after the other one, but how much later has not been simulated.
		if m.Start.AtLeast = m.Start.Never == NoCause; !m.Start.AtLeast {
			m.Start.Never = Dependency
		}
	}
	return r, true
}

// addObstacle adds to a reason what holds another task, and reports whether there is anything.
func (sc *Scene) addObstacle(r *Reason, other *Scene, lead string) bool {
	behind, ok := other.obstacle(sc.Queue)
	if ok {
		r.Text, r.Remedies = r.Text+lead+behind.Text, append(r.Remedies, behind.Remedies...)
	}
	return ok
}

// dependencyReason says what the task depends on, and what holds that.
func (sc *Scene) dependencyReason(start Estimate) Reason {
	r := Reason{Cause: Dependency}
	r.Text, r.TaskID = sc.dependencies()
	if p := sc.Blocked; p != nil {
		r.Remedies = []Remedy{{"redrive that task", sc.Command("queue redrive", []string{p.Queue, p.ID}), Estimate{AtLeast: true}}}
		return r
	}
	var last *Scene
	var wait float64
	for _, p := range sc.Parents {
		end := p.end(change{})
		if end.Never != NoCause {
			sc.addObstacle(&r, p, ": ")
			return r
		}
		if last == nil || end.Wait > wait {
			last, wait = p, end.Wait
		}
	}
	if p := sc.Removed; p != nil {
		names := make([]string, len(p.Operations))
		for i, id := range p.Operations {
			names[i] = fmt.Sprintf("%q", id)
		}
		r.TaskID = ""
		r.Text = fmt.Sprintf("it depends on task %s of queue %q, which is gone; if the operation %s has removed it, this task learns of that when the operation has ended",
			p.ID, p.Queue, strings.Join(names, " or "))
		if len(names) == 1 {
			r.Remedies = []Remedy{{"stop that operation", sc.Command("operation stop", []string{p.Queue, p.Operations[0]}), Estimate{AtLeast: true}}}
		}
	} else if last != nil && sc.task.Open == 1 {
		sc.addObstacle(&r, last, ", which waits because ")
	} else if last != nil {
		sc.addObstacle(&r, last, "; "+last.task.ID+" waits because ")
	}
	// Hurrying the other task is in vain if this one has to wait as long for something else.
	if sc.Removed == nil && !sc.estimate(change{without: causeSet(0).with(Dependency)}).before(start) {
		r.Remedies = nil
	}
	return r
}

// blameTrouble adds Failures to the causes of a wait. Busy workers are a result of that, so it takes their place.
func (sc *Scene) blameTrouble(causes []Cause) []Cause {
	if sc.Trouble == nil {
		return causes
	}
	at := slices.IndexFunc(causes, func(c Cause) bool { return c == WorkersBusy || c == Backlog })
	if at < 0 || len(sc.under(change{}).blocks()) > 0 {
		at = len(causes)
	}
	return slices.DeleteFunc(slices.Insert(causes, at, Failures), func(c Cause) bool { return c == WorkersBusy })
}

// withTrouble corrects an outcome that rests on attempts that succeed.
func (sc *Scene) withTrouble(o Outcome) Outcome {
	// A pause or a limit of 0 comes first, and a queue without work has caught up.
	if sc.Trouble == nil || o.CaughtUp.Never != NoCause && o.CaughtUp.Never != Backlog || sc.waiting+sc.leased+sc.addRate == 0 {
		return o
	}
	if sc.Trouble.Standstill {
		return Outcome{Estimate{AtLeast: true}, Failures, o.Workers}
	}
	o.CaughtUp.AtLeast = o.CaughtUp.Never == NoCause
	if slices.Contains([]Cause{NoCause, WorkersBusy, Backlog, Time}, o.LimitedBy) {
		o.LimitedBy = Failures
	}
	return o
}

// withLines corrects an outcome for the tasks that keep arriving for keys that are behind.
func (sc *Scene) withLines(o Outcome, whatIf WhatIf) Outcome {
	var arrivals, lined, slots float64
	complete := true
	for n, s := range sc.surveys {
		scale := sc.standsFor(n)
		var joining float64
		for i := range s.Streams {
			joining += s.Streams[i].HeldArrivals * scale
		}
		arrivals, lined, slots = arrivals+joining, lined+s.Lined*scale, slots+s.LineSlots*scale
		complete = complete && (joining == 0 || s.LineSlots > 0)
	}
	// Short lines come and go in a queue that keeps up, and then as many tasks leave them as join.
	const long = 5
	w := sc.under(change{WhatIf: whatIf})
	switch {
	case arrivals == 0:
	case sc.Growing && complete && lined >= long*slots && arrivals >= slots/w.runTime && slots <= w.places:
		o.CaughtUp, o.LimitedBy = Estimate{Never: Backlog}, KeyConcurrency
	case sc.Growing && arrivals+sc.addRate >= min(w.places/w.runTime, w.rate):
		o.CaughtUp = Estimate{Never: Backlog}
	case o.CaughtUp.Wait*arrivals > max(noticeable*sc.waiting, 1):
		o.CaughtUp.AtLeast = true
	}
	return o
}

package forecast

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/api"
)

// reason puts a cause into words, and tries out its remedies. start is when the task starts without them.
func (sc *Scene) reason(cause Cause, start Estimate) Reason {
	t, b, r := sc.task, sc.Basis(), Reason{Cause: cause}
	// A remedy has to bring the start forward, unless nothing else can before this cause is gone. The tasks of silent
	// workers are worth taking back in any case, and nobody can tell for how long a running task will hold up its group.
	needed := cause == SilentWorkers || cause == Group && t.Line.HeadState == HeadLeased && start.AtLeast || slices.Contains(sc.under(change{}).blocks(), cause)
	offer := func(text, command string, c change) {
		if e := sc.estimate(c); e.before(start) || needed && e.Never != cause {
			r.Remedies = append(r.Remedies, Remedy{text, command, e})
		}
	}
	update := func(flag, value string) string { return sc.Command("queue update", []string{sc.Queue}, flag, value) }
	removed := change{without: causeSet(0).with(cause)}
	// A limit is not to blame if its places are taken by tasks whose workers have died.
	if cause == Concurrency || cause == KeyConcurrency && t.Line.Slots > 0 || cause == Group && t.Line.HeadState == HeadLeased {
		r.Remedies = sc.takeBack()
	}
	switch cause {
	case Time:
		r.Text = "it is delayed for another " + span(t.Due)
		if t.Attempts > 0 {
			r.Text = fmt.Sprintf("attempt %d is due in %s", t.Attempts+1, span(t.Due))
		}
		offer("make it due now", sc.Command("task reschedule", []string{sc.Queue, t.ID}), removed)
	case Paused:
		r.Text = "the queue is paused"
		if sc.Move != "" {
			r.Text += fmt.Sprintf(", and operation %q is moving tasks out of it", sc.Move)
			r.Remedies = []Remedy{sc.awaitMove()}
			break
		}
		offer("resume the queue", sc.Command("queue resume", []string{sc.Queue}), removed)
	case RateLimit:
		r.Text = fmt.Sprintf("the queue has a rate limit of %s/s", number(*sc.Limits.Rate))
		offer("remove the rate limit", update("--rate-limit", "none"), removed)
	case FairnessRateLimit:
		mine := sc.mine()
		rate := *mine.Rate * float64(max(sc.Limits.Partitions, 1))
		r.Text = fmt.Sprintf("its fairness key %q has a rate limit of %s/s", mine.Key, number(rate))
		if mine.Key == "" {
			r.Text = fmt.Sprintf("tasks without a fairness key have a rate limit of %s/s", number(rate))
		}
		// A single key cannot be exempted from the limit, only given a higher one.
		raised := max(math.Ceil(10*rate), 10)
		if sc.Limits.hasRoomFor(mine.Key) {
			offer(fmt.Sprintf("raise that limit to %s/s", number(raised)), update("--fairness-limit", mine.Key+"="+number(raised)), change{fairnessRate: &raised})
		}
	case Concurrency:
		r.Text = fmt.Sprintf("the queue may run %s at a time", amount(float64(*sc.Limits.Concurrency), "task"))
		offer("remove the concurrency limit", update("--concurrency", "none"), removed)
	case KeyConcurrency:
		r.Text = fmt.Sprintf("its key %q may run %s at a time, and has %s before it", t.Key, amount(float64(t.Line.Slots), "task"), t.Line.size())
		if _, has := sc.Limits.KeyOverrides[t.Key]; has || len(sc.Limits.KeyOverrides) < api.MaxKeyOverrides {
			// With far more slots than the workers have places, the key's whole line would get ahead of all other keys.
			w := sc.under(removed)
			raised := min(w.slots(), max(int64(min(w.places, math.MaxInt32)), 2*int64(t.Line.Slots), 1))
			offer("raise the limit of the key, at the expense of other keys", update("--key-override", fmt.Sprintf("%s=%d", t.Key, raised)), change{keySlots: raised})
		}
	case Group:
		l := t.Line
		if l.Head == "" {
			// The task is the first of its group, but a worker still has later ones that it took together with it.
			r.Text, r.Remedies = fmt.Sprintf("its group %q waits for %s that a worker has", t.Key, l.size()), sc.takeBack()
			break
		}
		states := [...]string{HeadReady: "is ready", HeadLeased: "is running", HeadTimed: "waits for its time", HeadDead: "is dead", HeadHeld: "waits for other tasks"}
		r.TaskID = l.Head
		r.Text = fmt.Sprintf("its group %q has %s before it; the first, %s, %s", t.Key, l.size(), l.Head, states[min(l.HeadState, HeadHeld)])
		switch head := []string{sc.Queue, l.Head}; l.HeadState {
		case HeadDead:
			offer("redrive that task", sc.Command("queue redrive", head), change{headReady: true})
		case HeadTimed:
			offer("make that task due now", sc.Command("task reschedule", head), change{headReady: true})
		}
		if sc.Head != nil {
			sc.addObstacle(&r, sc.Head, ": ")
		}
		if len(l.Delayed) > 0 {
			d := l.Delayed[0]
			r.Text += fmt.Sprintf("; of the others, %s is delayed for another %s", d.ID, span(d.In))
			offer("make task "+d.ID+" due now", sc.Command("task reschedule", []string{sc.Queue, d.ID}), change{memberDue: true})
		}
		// A release frees the group as well, and loses no task.
		releasable := l.HeadState == HeadLeased && (sc.Silence != nil || sc.TakeBack != "")
		if l.Admitted+l.Before == 1 && !releasable {
			offer("cancel the first task of the group, which deletes that task for good", sc.Command("task cancel", []string{sc.Queue, l.Head}), removed)
		}
	case Dependency:
		return sc.dependencyReason(start)
	case Failures:
		return sc.troubleReason()
	case SilentWorkers:
		r.Text = sc.Silence.Text
		offer("take those tasks back from workers that have died", sc.Silence.Command, removed)
	case RunAgain:
		r.Text = "the task with the same unique value has not ended"
	case Backlog:
		r.Text = sc.tasksAhead(start)
		if t.Line == nil && sc.mine().Priority > 1 {
			offer("give it priority 1", sc.Command("task update", []string{sc.Queue, t.ID}, "--priority", "1"), change{urgent: true})
		}
	case WorkersBusy:
		r.Text = fmt.Sprintf("%s can run %s at a time", amount(float64(b.Workers), "worker"), amount(b.Capacity, "task"))
		if b.Measured {
			r.Text += ", and a task takes " + span(b.RunTime)
		}
		offer("start "+amount(float64(b.Workers), "more worker"), "", change{WhatIf: WhatIf{MoreWorkers: b.Workers}})
	case NoWorker:
		if sc.Letter != nil {
			return sc.letterReason()
		}
		r.Text = "no worker polls the queue"
		offer("start a worker", sc.Command("work", []string{sc.Queue})+" -- CMD", change{WhatIf: WhatIf{MoreWorkers: 1}})
	case NoWorkerOfKind:
		r.Text = fmt.Sprintf("no worker has a handler for the kind %q, so its attempts will fail", sc.Kind)
		offer("add a handler for that kind to the workers", "", removed)
	case Expires:
		r.Text = "its time to live ends in " + span(*t.Expires) + ", before its turn comes"
	}
	return r
}

func (l *Line) size() string {
	if l.Cut {
		return "at least " + amount(float64(l.Admitted+l.Before), "task")
	}
	return amount(float64(l.Admitted+l.Before), "task")
}

func (sc *Scene) tasksAhead(start Estimate) string {
	t := sc.task
	text := amount(t.Ahead, "task") + " will go before it"
	switch {
	case t.Ahead < 1:
		text = "other tasks will go before it"
	case t.AheadEstimated:
		text = "about " + text
	case sc.surveys[0].Partial:
		text = "at least " + text
	}
	if t.Ahead >= 1 && sc.Limits.Partitions > 1 {
		text += fmt.Sprintf(" in its partition, which is one of %d", sc.Limits.Partitions)
	}
	if start.Never == Backlog {
		text += ", and tasks of a higher priority arrive faster than they can start"
	}
	return text
}

// dependencies describes what the task depends on, and names one of these tasks in the same queue.
func (sc *Scene) dependencies() (text, id string) {
	t := sc.task
	blame := func(p Parent, what string) (text, id string) {
		if p.Queue != sc.Queue {
			return fmt.Sprintf("it depends on task %s of queue %q, which %s", p.ID, p.Queue, what), ""
		}
		return "it depends on task " + p.ID + ", which " + what, p.ID
	}
	if sc.Blocked != nil {
		return blame(*sc.Blocked, "is dead")
	}
	for _, p := range sc.Parents {
		if p.end(change{}).Never != NoCause {
			return blame(Parent{p.Queue, p.task.ID}, "will not start as things are")
		}
	}
	text = "it depends on " + amount(float64(t.Open), "unfinished task")
	if t.Open < 0 {
		text = "its batch is still open"
	}
	for _, p := range t.Parents {
		if p.Queue == sc.Queue {
			return text + ", including " + p.ID, p.ID
		}
	}
	// Of other queues only those are named that were surveyed, since the caller may have no right to read the rest.
	if len(sc.Parents) > 0 {
		text += fmt.Sprintf(", including %s of queue %q", sc.Parents[0].task.ID, sc.Parents[0].Queue)
	}
	return text, ""
}

// Command returns a command line of the program.
func (sc *Scene) Command(name string, args []string, flags ...string) string {
	if sc.Namespace != "" {
		flags = append(flags, "--namespace", sc.Namespace)
	}
	words := append(args[:len(args):len(args)], flags...)
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		words = append(append(flags, "--"), args...)
	}
	line := "switchyard " + name
	for _, word := range words {
		line += " " + ShellWord(word)
	}
	return line
}

// LimitCaution goes with every command for which RaisesLimit is true.
const LimitCaution = "may protect a service that the tasks call"

// RaisesLimit reports whether a suggested command raises or removes a limit. No other setting is ever suggested.
func RaisesLimit(command string) bool { return strings.Contains(command, " queue update ") }

// ShellWord quotes a word for a POSIX shell, if it has to be. Producers choose keys, and an operator may paste the
// command without reading it.
func ShellWord(word string) string {
	plain := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_./:=", r)
	}
	// zsh expands a word that begins with an equals sign.
	if word != "" && word[0] != '=' && !strings.ContainsFunc(word, func(r rune) bool { return !plain(r) }) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// amount writes "1 task" and "1,200 tasks".
func amount(n float64, word string) string {
	s := strconv.FormatFloat(math.Round(n), 'f', 0, 64)
	if s == "1" {
		return "1 " + word
	}
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s + " " + word + "s"
}

func number(x float64) string { return strconv.FormatFloat(x, 'f', -1, 32) }

// Duration converts seconds, and cuts them at a century.
func Duration(seconds float64) time.Duration {
	const century = 100 * 365 * 24 * 60 * 60
	return time.Duration(min(max(seconds, 0), century) * float64(time.Second))
}

// span writes a time as exactly as a forecast deserves.
func span(seconds float64) string {
	d := Duration(seconds)
	switch {
	case d >= 10*time.Second:
		d = d.Round(time.Second)
	case d >= time.Second:
		d = d.Round(100 * time.Millisecond)
	case d >= time.Millisecond:
		d = d.Round(time.Millisecond)
	default:
		d = d.Round(time.Microsecond)
	}
	return d.String()
}

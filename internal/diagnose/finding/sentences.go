package finding

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// Summary joins findings into one sentence, without a capital or a full stop.
func Summary(all []Finding) string {
	var b strings.Builder
	for i, f := range all {
		if f.Nested {
			b.WriteString(", which is held up because ")
		} else if i > 0 {
			b.WriteString("; ")
		}
		b.WriteString(f.Text())
	}
	return b.String()
}

// Text returns the finding as a clause.
func (f Finding) Text() string {
	tasks, tasksAre := f.count("task", "tasks"), f.count("task is", "tasks are")
	queueIs, other := when(f.Queue != "", "queue %q is ", f.Queue), "task "+f.Task+when(f.Queue != "", " in queue %q", f.Queue)
	pace := when(f.Rate > 0, " at %s/s", number(f.Rate))
	switch f.Cause {
	case Paused:
		return queueIs + "paused"
	case BackingOff:
		return queueIs + f.backingOff()
	case KeysBackingOff:
		return f.heldKeys() + when(f.Queue != "", " of queue %q", f.Queue) + cmp.Or(when(f.Name != "" || f.Keys == 1, " is "), " are ") + f.backingOff()
	case NoWorkers:
		return "no workers are polling" + when(f.Queue != "", " queue %q", f.Queue)
	case RateLimit:
		return queueIs + "rate limited to " + number(f.Rate) + "/s"
	case ConcurrencyLimit:
		return queueIs + "limited to " + tasks + " at a time"
	case AttemptsFailing:
		return fmt.Sprintf("%.0f%% of attempts are failing", 100*f.Share)
	case AttemptsReleased:
		return fmt.Sprintf("%.0f%% of attempts are released, snoozed or failing", 100*f.Share)
	case OnlyReleases:
		return fmt.Sprintf("workers keep releasing tasks (%s) and have completed none in %s", rate(f.Rate), span(f.Time))
	case NoCompletions:
		return "no tasks have completed " + cmp.Or(when(f.Time > 0, "in %s", span(f.Time)), "recently")
	case NoneFinished:
		return tasksAre + " running, but none has finished in " + span(f.Time)
	case SilentWorkers:
		return fmt.Sprintf("%s %s for up to %s", text.Counted(f.Workers, "silent worker holds", "silent workers hold"), tasks, span(f.Time))
	case NoHeartbeat:
		return f.count("leased task has", "leased tasks have") + " had no heartbeat for " + span(f.Time)
	case LimitUsedUp, LimitConcurrency, LimitHeld, LimitMissing, LimitUnreached, BreakerStopped, BreakerRecovering:
		return f.limitText()

	case Idle:
		return "idle"
	case KeepingUp:
		return "keeping up"
	case NoRatesYet:
		return "no completions seen yet"
	case Throttled:
		return "throttled by a rate limit"
	case WorkersGone:
		return f.workersGone()
	case WorkersGoneOrHung:
		return f.workersGone() + " or hung"
	case SlowerTasks:
		return fmt.Sprintf("tasks have slowed from %s to %s per worker", rate(f.Baseline), rate(f.Rate))
	case MoreAdded:
		return fmt.Sprintf("the add rate is up from %s to %s", rate(f.Baseline), rate(f.Rate))
	case AddsOutpace:
		return fmt.Sprintf("tasks are added faster (%s) than they complete (%s)", rate(f.Rate), rate(f.Baseline))
	case ReadyOutpaces:
		return fmt.Sprintf("tasks become ready faster (%s) than they complete (%s)", rate(f.Rate), rate(f.Baseline))
	case Draining:
		return "draining a backlog at " + rate(f.Rate)
	case TasksHeld:
		return tasksAre + " held by keys or dependencies"
	case TasksBlocked:
		return tasksAre + " held and none are running"
	case KeysStopped:
		return tasksAre + " held because key concurrency is 0"
	case TasksDelayed:
		return tasksAre + " delayed"
	case TasksRetrying:
		return f.count("task waits", "tasks wait") + " for a retry"
	case TasksSuspended:
		return tasksAre + " sleeping or waiting for signals or children"
	case TasksDead:
		return tasksAre + " dead"
	case RecentFailures:
		return "attempts have failed in the last hour"
	case TasksOutgoing:
		return tasksAre + " waiting to enter another queue"
	case DeadLetters:
		return "has dead letters and no consumer (" + f.count("task", "tasks") + " waiting)"
	case TasksExpired:
		return tasks + " recently expired before starting"
	case TasksMayExpire:
		if f.Tasks == 0 {
			return "tasks expire unless they start within " + span(f.Time)
		}
		return f.count("ready task has", "ready tasks have") + " a time to live, and the first expires in " + span(f.Time)
	case TasksWillExpire:
		if f.Tasks == 0 {
			return "tasks will expire, because the backlog takes longer than their time to live of " + span(f.Time)
		}
		return "up to " + tasks + " will expire before starting, the first in " + span(f.Time)
	case FullRejecting:
		return "the queue is full (" + tasks + ") and rejecting new tasks"
	case FullDropping:
		return "the queue is full (" + tasks + ") and dropping its oldest tasks"
	case KeysNotMoved:
		return when(f.AtLeast, "at least ") +
			text.Counted(f.Keys, "key stays on its old partition until it has", "keys stay on their old partitions until they have") + " no tasks or unique windows left"
	case DiskFull:
		return "the disk is full, so tasks start only while that frees space, until you enlarge the disk or purge tasks"
	case MovingOut:
		return "an operation is moving tasks " + cmp.Or(when(f.Queue != "", "to queue %q", f.Queue), "out of it") + pace
	case MovingIn:
		return fmt.Sprintf("an operation is moving tasks here from queue %q%s", f.Queue, pace)
	case Redriving:
		return "an operation is redriving tasks" + pace
	case RunningEarly:
		return "an operation is running delayed tasks early" + pace

	case Delayed:
		return "it is delayed for another " + span(f.Time)
	case Backoff:
		return fmt.Sprintf("attempt %d is due in %s", f.Attempt, span(f.Time))
	case FairnessRateLimit:
		return cmp.Or(when(f.Name != "", "its fairness key %q is", f.Name), "tasks without a fairness key are") + " rate limited to " + number(f.Rate) + "/s"
	case KeyConcurrency:
		return fmt.Sprintf("its key %q is limited to %s at a time", f.Name, tasks)
	case BehindGroup:
		return fmt.Sprintf("it is behind %s in group %q%s", tasks, f.Name, when(f.Task != "", ", starting with %s", f.Task))
	case NextInGroup:
		return fmt.Sprintf("it is next in group %q", f.Name)
	case GroupHeadDead:
		return fmt.Sprintf("group %q is blocked by dead task %s", f.Name, f.Task)
	case MemberDelayed:
		return fmt.Sprintf("task %s in that group is delayed for another %s", f.Task, span(f.Time))
	case Dependencies:
		if f.Tasks == 1 && f.Task != "" {
			return "it depends on " + other
		}
		return "it depends on " + f.count("unfinished task", "unfinished tasks") + when(f.Task != "", ", including %s", other)
	case BatchOpen:
		return "its batch is still open" + when(f.Task != "", " and includes %s", other)
	case BatchUnfilled:
		return "its batch lacks " + f.count("member that has", "members that have") + " not been added"
	case Sleeping:
		return fmt.Sprintf("it sleeps at step %q for another %s", f.Name, longSpan(f.Time))
	case AwaitsSignal:
		return fmt.Sprintf("its step %q needs the signal %s, and times out in %s", f.Name, anyOf(f.Signals), longSpan(f.Time))
	case AwaitsMessage:
		return fmt.Sprintf("its step %q needs a message %s, and times out in %s", f.Name, anyOf(f.Signals), longSpan(f.Time))
	case StepRetrying:
		return fmt.Sprintf("its step %q has failed, and is tried again in %s", f.Name, longSpan(f.Time))
	case OtherWaits:
		return "it has " + f.count("other wait", "other waits") + ", and goes on when any wait ends"
	case StepUnrecorded:
		return fmt.Sprintf("its step %q has run but could not be recorded, so a redrive repeats its effect", f.Name)
	case FailureStands:
		return fmt.Sprintf("a plain redrive would not try its step %q again, and would end with the same error", f.Name)
	case FailureCaught:
		return fmt.Sprintf("a plain redrive would not try its failed step %q again, so redrive from there if the error comes from that or a later failure", f.Name)
	case NeedsNewWorker:
		return "only a worker whose SDK has parallel waits can read its journal"
	case JournalNearLimit:
		return fmt.Sprintf("its journal has %d of at most %d entries and %d of %d MiB, so it should continue as new", f.Tasks, api.MaxJournalEntries, f.Total, api.MaxJournalBytes>>20)
	case AwaitsChildren:
		return fmt.Sprintf("its step %q waits up to %s for %d of %s", f.Name, longSpan(f.Time), f.Tasks, text.Counted(f.Total, "child", "children")) +
			when(f.Task != "", ", including %s", other)
	case AwaitsHandler:
		return "it was redriven, and waits until its failure handler" + when(f.Task != "", ", %s,", other) + " has finished or is withdrawn"
	case FailureHandled:
		return "a failure handler or a caller has already dealt with that failure"
	case ParentDead:
		return "it depends on " + other + ", which is dead"
	case ParentRemoved:
		return "it depends on " + other + ", which is gone, and it stays held until the operation that removed it ends"
	case ParentFailed:
		return "it depended on " + other + ", which failed or was cancelled"
	case DuplicateRunning:
		return "another task with the same unique value goes first"
	case StillStopping:
		return "cancelled task " + f.Task + " is still stopping"
	case TasksAhead:
		if f.Tasks == 0 {
			return "other tasks are ahead of it"
		}
		return tasksAre + " ahead of it" + when(f.Partitions > 1, " in its partition (1 of %d)", f.Partitions)
	case Starved:
		return "higher-priority tasks arrive faster than they can start"
	case WorkersBusy:
		return text.Plural(f.Workers, "worker") + " can run only " + tasks + " at a time" + when(f.Time > 0, ", at %s per task", span(f.Time))
	case NoHandler:
		return fmt.Sprintf("no worker has a handler for kind %q", f.Name) + when(f.Tasks > 0, " (%s waiting)", tasks)
	case DeadLetter:
		return "it is a dead letter from " + cmp.Or(when(f.Queue != "", "queue %q", f.Queue), "another queue")
	case Dead:
		return "it is dead"
	case WillExpire:
		return "it will expire in " + span(f.Time) + ", before its turn"
	case Expired:
		return "it expired" + when(f.Usual > 0, " %s ago, %s after it was added", span(f.Time), span(f.Usual))
	case WorkerSilent:
		return "its worker is silent and holds the lease for another " + span(f.Time)
	case WorkerUnheard:
		return "its worker has sent no heartbeat for " + span(f.Time)
	case Overdue:
		return fmt.Sprintf("it has been running for %s, while tasks in its queue usually take %s", span(f.Time), span(f.Usual))
	}
	return string(f.Cause)
}

// IsState reports whether the text of a queue's finding completes "the queue is".
func (c Cause) IsState() bool {
	return slices.Contains([]Cause{Idle, KeepingUp, Paused, BackingOff, RateLimit, ConcurrencyLimit, Throttled, Draining}, c)
}

func (f Finding) count(one, many string) string {
	return cmp.Or(when(f.About, "about "), when(f.AtLeast, "at least ")) + text.Counted(f.Tasks, one, many)
}

// backingOff names the zone, because the server does not know that of the reader.
func (f Finding) backingOff() string {
	layout := cmp.Or(when(f.Time > 12*time.Hour, "Jan 2 15:04"), time.TimeOnly)
	return "backing off until " + f.Until.UTC().Format(layout) + " UTC" + when(f.Time > 0, " (another %s)", span(f.Time)) + ", as a worker has asked"
}

// heldKeys names the only key, or else counts them. Without a name or a count, it is the empty key.
func (f Finding) heldKeys() string {
	switch {
	case f.Name != "":
		return fmt.Sprintf("fairness key %q", f.Name)
	case f.Keys > 0:
		return text.Plural(f.Keys, "fairness key")
	}
	return "tasks without a fairness key"
}

func (f Finding) workersGone() string {
	switch {
	case f.Total <= 1:
		return "the only worker is gone"
	case f.Workers == 1:
		return fmt.Sprintf("1 of %d workers is gone", f.Total)
	case f.Workers < f.Total:
		return fmt.Sprintf("%d of %d workers are gone", f.Workers, f.Total)
	case f.Total == 2:
		return "both workers are gone"
	}
	return fmt.Sprintf("all %d workers are gone", f.Total)
}

// Advice is a remedy in words. Text is an imperative clause, Command is quoted for a POSIX shell, and Caution is a
// sentence. Only Text is always set.
type Advice struct{ Text, Command, Caution string }

// Advice puts a remedy into words. queue is the queue that was asked about.
func (r Remedy) Advice(namespace, queue string) Advice {
	queue = cmp.Or(r.Queue, queue)
	// id is that of a task or an operation, or empty.
	run := func(what, command, id string, flags ...string) Advice {
		args := []string{queue}
		if id != "" {
			args = append(args, id)
		}
		if r.SkipHandled {
			flags = append(flags, "--skip-handled")
		}
		return Advice{what, text.Command(namespace, command, args, flags...), when(r.WithoutParent, "The task will run without its failed dependency.")}
	}
	limit := func(what, flag, value string) Advice {
		return run(what, "queue update", "", flag, value).with("The limit may protect a downstream service.")
	}
	release := func(what string, flags ...string) Advice {
		return run(what, "task update", r.Task, append([]string{"--release"}, flags...)...).with("If the worker is still alive, a task may run twice.")
	}
	value, silence, to := strconv.FormatFloat(r.Value, 'f', -1, 64), r.Time.Truncate(time.Second).String(), cmp.Or(r.To, "QUEUE")
	switch r.Action {
	case Resume:
		return run("resume the queue", "queue resume", "")
	case AwaitMove:
		return run("wait for the move to finish", "operation get", r.Operation, "--wait")
	case StopOperation:
		return run("stop the operation", "operation stop", r.Operation)
	case RemoveRateLimit:
		return limit("remove the rate limit", "--rate-limit", "none")
	case RaiseRateLimit:
		return limit("raise the rate limit to "+value+"/s", "--rate-limit", value)
	case RaiseFairnessLimit:
		return limit("raise the key's rate limit to "+value+"/s", "--fairness-limit", r.Key+"="+value)
	case RemoveConcurrency:
		return limit("remove the concurrency limit", "--concurrency", "none")
	case RaiseConcurrency:
		return limit("raise the concurrency limit to "+value, "--concurrency", value)
	case RaiseKeyConcurrency:
		return limit("raise key concurrency to "+value, "--key-concurrency", value)
	case RaiseKeyOverride:
		return limit("raise the key's limit to "+value, "--key-override", r.Key+"="+value)
	case StartWorker, ScaleWorkers:
		a := run(cmp.Or(when(r.Action == ScaleWorkers, "scale to %s workers before tasks expire", value), "start a worker"), "work", "")
		a.Command += " -- PROGRAM"
		return a
	case AddWorkers:
		return Advice{Text: "start " + text.Plural(int64(r.Value), "more worker")}
	case AddHandler:
		return Advice{Text: "add a handler for that kind"}
	case RunNow:
		return run("run task "+r.Task+" now", "task reschedule", r.Task)
	case Wake:
		return run("end the sleep of task "+r.Task, "task reschedule", r.Task)
	case SendSignal:
		return Advice{fmt.Sprintf("send the signal %q", r.Signal), text.Command(namespace, "task signal", []string{queue, r.Task, r.Signal, "JSON"}),
			"Replace JSON with its value, which cannot be changed later."}
	case SendMessage:
		return Advice{fmt.Sprintf("send a message %q", r.Signal), text.Command(namespace, "task send", []string{queue, r.Task, r.Signal, "JSON"}),
			"Replace JSON with its value."}
	case RedriveFromStep:
		return run("redrive it from that step", "queue redrive", r.Task, "--from-step", r.Step).
			with("That step and all later ones run again with new keys, also those of parallel branches. If one has undone earlier work, name the earlier step. " + badValueCaution)
	case RetryStep:
		return run("or try only that step again", "queue redrive", r.Task, "--from-step", r.Step, "--keep-later").
			with("Do that only if no later step has compensated for its failure.")
	case CloseBatch:
		return Advice{"add the members, or close the batch without them", text.Command(namespace, "task close-batch", []string{queue, r.Task, value}),
			"Further members are then refused."}
	case Prioritize:
		return run("give it priority 1", "task update", r.Task, "--priority", "1")
	case Cancel:
		return run("cancel task "+r.Task, "task cancel", r.Task).with("This ends the task permanently.")
	case Redrive:
		return run("redrive task "+r.Task, "queue redrive", r.Task)
	case LeaveDead:
		if !r.HasSteps {
			return Advice{Text: "leave it dead, or cancel it", Caution: "Running it again could ship an order that was refunded."}
		}
		return Advice{Text: "leave it dead, or redrive it with --from-step and the first step that was undone",
			Caution: "A plain redrive skips the completed steps, and could ship an order that was refunded. " + badValueCaution}
	case LeaveToCaller:
		return Advice{Text: "leave it to its caller, task " + r.Task + ", which has yet to deal with the failure"}
	case RedriveGroup:
		return run("redrive the dead tasks of its group in order", "task update", "", "--key", r.Key, "--state", "dead", "--redrive")
	case SendBack:
		origin := api.HeaderOriginQueue + "=" + to
		switch {
		case r.Task != "":
			return run("send it back", "task update", r.Task, "--move-to", to)
		case r.Key != "":
			// The state "dead" would miss letters that have also failed in this queue.
			return run("send back the dead letters of its key in order", "task update", "", "--key", r.Key, "--header", api.HeaderDeadLetter+"=true", "--header", origin, "--move-to", to)
		}
		return run("send the dead letters back", "task update", "", "--state", "dead", "--header", origin, "--move-to", to)
	case Release:
		return release("take the task back")
	case ReleaseSilent:
		return release("take back the tasks of silent workers", "--silent")
	case ReleaseUnheard:
		return release("take back the tasks that have no heartbeat", "--silent-for", silence)
	case ShowLimit, CreateLimit, ResumeLimit:
		return r.limitAdvice(namespace)
	case ShowQueue:
		return run("check the queue's settings and workers", "queue describe", "")
	case ShowErrors:
		return run("check the errors", "queue errors", "")
	case ShowOperation:
		return run("check the operation", "operation get", r.Operation)
	case ListLeased:
		return run("check the running tasks", "task list", "", "--state", "leased")
	case ListReleased:
		return run("check the running and snoozed tasks, and with push, whether the application is up", "task list", "", "--state", "leased,delayed")
	case ListUnheard:
		return run("check whether their workers are alive", "task list", "", "--silent-for", silence)
	case ListHeld:
		return run("check the held tasks", "task list", "", "--state", "held")
	case ListDead:
		return run("check the dead tasks", "task list", "", "--state", "dead")
	case ListExpired:
		return run("check the expired tasks", "task list", "", "--state", "expired")
	}
	return Advice{Text: string(r.Action)}
}

func (a Advice) with(caution string) Advice {
	a.Caution = caution
	return a
}

// when formats an optional part of a sentence.
func when(ok bool, format string, args ...any) string {
	if !ok {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

// number formats a configured limit in full.
func number(x float64) string { return strconv.FormatFloat(x, 'f', -1, 32) }

// rate formats a measured rate with two significant digits, per minute if it is low.
func rate(perSecond float64) string {
	switch {
	case perSecond >= 10 || perSecond == 0:
		return strconv.FormatFloat(perSecond, 'f', 0, 64) + "/s"
	case perSecond < 0.1:
		return strconv.FormatFloat(perSecond*60, 'g', 2, 64) + "/min"
	}
	return strconv.FormatFloat(perSecond, 'g', 2, 64) + "/s"
}

// anyOf quotes the first of some names as alternatives.
func anyOf(names []string) string {
	const named = 5
	var quoted []string
	for _, name := range names[:min(len(names), named)] {
		quoted = append(quoted, strconv.Quote(name))
	}
	return strings.Join(quoted, " or ") + when(len(names) > named, " or one of %d more", len(names)-named)
}

// longSpan is like span for a duration that may be many days.
func longSpan(d time.Duration) string {
	const day = 24 * time.Hour
	return cmp.Or(when(d > 3*day, "%d days", d.Round(day)/day), span(d))
}

// span rounds a duration to the precision of a forecast.
func span(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return d.Round(time.Second).String()
	case d >= time.Second:
		return d.Round(100 * time.Millisecond).String()
	case d >= time.Millisecond:
		return d.Round(time.Millisecond).String()
	}
	return d.Round(time.Microsecond).String()
}

// badValueCaution goes with every advice to redrive from a step. The server cannot tell whether a value was bad.
const badValueCaution = "If a bad signal or message has caused the failure, add --discard-received with the step that received it, or the task fails again."

package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/text"
)

// Hints that lead from a queue to its dead letters, and from those to the command that sends them back. If a lookup fails,
// its hint is left out.

// lookForHint runs a lookup for a hint on a new connection.
func (a *app) lookForHint(ctx context.Context, look func(context.Context, *conn)) {
	_ = a.call(ctx, func(ctx context.Context, conn *conn) error {
		look(ctx, conn)
		return nil
	})
}

// hintDeadLetters points to the queue's dead-letter queue with a command to run there, and reports whether it has one.
func (a *app) hintDeadLetters(ctx context.Context, conn *conn, queue, command string, args ...string) bool {
	to, line := a.lettersCommand(ctx, conn, queue, command, args...)
	if to != "" {
		fmt.Fprintf(a.stderr, "Dead tasks in %s move to its dead-letter queue %s; see: %s\n", queue, to, line)
	}
	return to != ""
}

// lettersCommand returns a queue's dead-letter queue, or "", and a command line that selects the queue's dead letters in it.
func (a *app) lettersCommand(ctx context.Context, conn *conn, queue, command string, args ...string) (to, line string) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	d, _ := conn.queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.namespace, Queue: queue})
	to = d.GetQueue().GetConfig().GetDeadLetterQueue()
	return to, a.command(command, slices.Concat([]string{to}, args, []string{"--header", api.HeaderOriginQueue + "=" + queue})...)
}

// deadTasksCommand returns a command line that lists the tasks that have died in a queue, wherever they go.
func (a *app) deadTasksCommand(ctx context.Context, queue string) string {
	line := a.command("queue dead", queue)
	// A worker that has been told to stop must not wait long for a server that is gone.
	ctx, cancel := context.WithTimeout(ctx, 5*hintTime)
	defer cancel()
	a.lookForHint(ctx, func(ctx context.Context, conn *conn) {
		if to, letters := a.lettersCommand(ctx, conn, queue, "task list", "--state", "dead"); to != "" {
			line = letters
		}
	})
	return line
}

// selection is the set of tasks that a command applies to.
type selection struct {
	queue  string
	filter *v1.TaskFilter
	ids    []string
	words  []string // the flags of the filter, and others to repeat in a hint
}

// words returns the given flags as arguments for a suggested command, except for the origin header.
func (f *filterFlags) words() (words []string) {
	f.set.VisitAll(func(flag *pflag.Flag) {
		values := []string{flag.Value.String()}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			if name, _, _ := strings.Cut(value, "="); flag.Changed && (flag.Name != "header" || name != api.HeaderOriginQueue) {
				words = append(words, "--"+flag.Name, value)
			}
		}
	})
	return words
}

// hintWayBack says how to send the dead letters among some tasks back, and reports whether there are any.
func (a *app) hintWayBack(ctx context.Context, conn *conn, s selection) bool {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	letters := a.lettersOf(ctx, conn, s)
	origins := originsOf(letters)
	if len(origins) == 0 {
		return false
	}
	fmt.Fprintf(a.stderr, "To retry the dead letters in %s, move them back to their source queue:\n", s.queue)
	words := slices.Concat([]string{s.queue}, s.ids, s.words)
	if len(s.filter.GetStates()) == 0 {
		words = append(words, "--state", "dead")
	}
	// Moving only some letters of a key would change their order.
	keyed := slices.IndexFunc(letters, func(t *v1.Task) bool { return t.GetKey() != "" })
	dependents := slices.ContainsFunc(letters, failedDependent)
	if keyed >= 0 && len(s.ids) == 1 && !dependents {
		words = []string{s.queue, "--key", letters[keyed].GetKey(), "--header", api.HeaderDeadLetter + "=true"}
	} else if keyed >= 0 && (len(s.ids) > 0 || len(s.words) > 0) && s.filter.GetKey() == "" {
		defer fmt.Fprintln(a.stderr, "They would overtake other dead letters with the same keys. To keep the order, select by --key instead.")
	}
	for _, origin := range origins[:min(len(origins), hintQueues)] {
		if origin == "" { // The caller may not see headers.
			origin = "QUEUE"
		}
		line := a.command("task update", slices.Concat(words, []string{"--header", api.HeaderOriginQueue + "=" + origin, "--move-to", origin})...)
		fmt.Fprintf(a.stderr, "  %s\n", printable(line, unlimited))
	}
	if dependents {
		fmt.Fprintf(a.stderr, "Caution: some died because a dependency failed, and would run without it. They are moved only by ID or with --%s.\n", includeFailedDependents)
	}
	return true
}

// confirmOtherOrigins asks before dead letters move to a queue other than their source, unless the filter names the
// source. Queues can share a dead-letter queue, and one queue's workers would run another's tasks.
func (a *app) confirmOtherOrigins(ctx context.Context, yes bool, s selection, to string) error {
	if _, named := s.filter.GetHeaders()[api.HeaderOriginQueue]; named || len(s.ids) > 0 || to == "" || to == s.queue {
		return nil
	}
	var others []string
	a.lookForHint(ctx, func(ctx context.Context, conn *conn) {
		others = slices.DeleteFunc(originsOf(a.lettersOf(ctx, conn, s)), func(origin string) bool { return origin == "" || origin == to })
		if len(others) > 0 {
			fmt.Fprintf(a.stderr, "Caution: the workers of %s would run tasks that died in %s.\n", to, printable(others[0], unlimited))
			a.hintWayBack(ctx, conn, s)
		}
	})
	if len(others) == 0 {
		return nil
	}
	return a.confirm(yes, fmt.Sprintf("Send them to queue %q anyway?", to))
}

// hintLettersNow says which of some tasks are now in the dead-letter queue of their queue, and reports whether any is.
func (a *app) hintLettersNow(ctx context.Context, conn *conn, queue string, ids []string) bool {
	to, _ := a.lettersCommand(ctx, conn, queue, "task list")
	if to == "" {
		return false
	}
	s := selection{queue: to}
	for _, t := range a.lettersOf(ctx, conn, selection{queue: to, ids: ids}) {
		fmt.Fprintf(a.stderr, "Task %s has moved to the dead-letter queue %s.\n", t.GetId(), to)
		s.ids = append(s.ids, t.GetId())
	}
	return len(s.ids) > 0 && a.hintWayBack(ctx, conn, s)
}

// lettersOf returns the first dead letters of a selection.
func (a *app) lettersOf(ctx context.Context, conn *conn, s selection) []*v1.Task {
	return slices.DeleteFunc(a.deadOf(ctx, conn, s), func(t *v1.Task) bool { return t.GetState() == v1.TaskState_TASK_STATE_DEAD })
}

// deadOf returns the first dead tasks and dead letters of a selection.
func (a *app) deadOf(ctx context.Context, conn *conn, s selection) (tasks []*v1.Task) {
	for _, id := range s.ids[:min(len(s.ids), hintProbes)] {
		resp, _ := conn.tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: a.namespace, Queue: s.queue, Id: id})
		if t := resp.GetTask(); t != nil {
			tasks = append(tasks, t)
		}
	}
	if len(s.ids) == 0 {
		filter := &v1.TaskFilter{}
		proto.Merge(filter, s.filter)
		filter.States = []v1.TaskState{v1.TaskState_TASK_STATE_DEAD}
		page, _ := conn.tasks.ListTasks(ctx, &v1.ListTasksRequest{Namespace: a.namespace, Queue: s.queue, Filter: filter, PageSize: pageSize, ScanLimit: hintScanLimit})
		tasks = page.GetTasks()
	}
	queues.FillDeaths(tasks...) // The server may be older.
	return slices.DeleteFunc(tasks, func(t *v1.Task) bool { return len(s.ids) > 0 && t.GetDeath() == nil })
}

// coversDead reports whether the states of a selection include dead tasks.
func (s selection) coversDead() bool {
	return len(s.filter.GetStates()) == 0 || slices.Contains(s.filter.GetStates(), v1.TaskState_TASK_STATE_DEAD)
}

// hintElsewhere names the tasks that a command has missed because they have left the queue: those on their way to another
// one, and matching dead letters. It reports whether there are such letters, and gives the same command for them.
func (a *app) hintElsewhere(ctx context.Context, conn *conn, s selection, command string, flags ...string) bool {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	d, _ := conn.queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.namespace, Queue: s.queue, IncludeOutgoing: len(s.ids) == 0})
	for _, to := range slices.Sorted(maps.Keys(d.GetOutgoing())) {
		fmt.Fprintf(a.stderr, "Not included: %s moving from %s to %s.\n", text.Plural(d.GetOutgoing()[to], "task"), s.queue, to)
	}
	there := selection{queue: d.GetQueue().GetConfig().GetDeadLetterQueue(), ids: s.ids, filter: &v1.TaskFilter{Headers: map[string]string{api.HeaderOriginQueue: s.queue}}}
	if there.queue == "" || !s.coversDead() {
		return false
	}
	proto.Merge(there.filter, s.filter)
	f := there.filter
	f.Headers[api.HeaderOriginQueue] = s.queue
	// A letter counts as added when it arrives, and has had no attempts there, so these conditions would select others.
	inexact := f.AddedAfter != nil || f.AddedBefore != nil || f.MinAttempts > 0 || f.MaxAttempts != nil
	f.AddedAfter, f.AddedBefore, f.MinAttempts, f.MaxAttempts = nil, nil, 0, nil
	letters := a.lettersOf(ctx, conn, there)
	if len(letters) == 0 {
		return false
	}
	origin := []string{"--header", api.HeaderOriginQueue + "=" + s.queue}
	msg, line := "Some matching tasks have moved to the dead-letter queue %s. For those, run:\n  %s\n",
		a.command(command, slices.Concat([]string{there.queue}, s.ids, s.words, origin, flags)...)
	if inexact {
		msg = "Some tasks in the dead-letter queue %s may match too, but their times and attempts were reset; see:\n  %s\n"
		line = a.command("task list", append([]string{there.queue}, origin...)...)
	}
	fmt.Fprintf(a.stderr, msg, there.queue, printable(line, unlimited))
	return true
}

// originsOf returns the queues in which dead letters have died.
func originsOf(letters []*v1.Task) (origins []string) {
	for _, t := range letters {
		if origin := t.GetDeath().GetQueue(); !slices.Contains(origins, origin) {
			origins = append(origins, origin)
		}
	}
	slices.Sort(origins)
	return origins
}

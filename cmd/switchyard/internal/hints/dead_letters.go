package hints

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
)

// Hints that lead from a queue to its dead letters, and from those to the command that sends them back. If a lookup fails,
// its hint is left out.

// Lookup runs a lookup for a hint on a new connection.
func Lookup(ctx context.Context, a *cli.App, look func(context.Context, *cli.Conn)) {
	_ = a.Call(ctx, func(ctx context.Context, conn *cli.Conn) error {
		look(ctx, conn)
		return nil
	})
}

// DeadLetters points to the queue's dead-letter queue with a command to run there, and reports whether it has one.
func DeadLetters(ctx context.Context, a *cli.App, conn *cli.Conn, queue, command string, args ...string) bool {
	to, line := lettersCommand(ctx, a, conn, queue, command, args...)
	if to != "" {
		fmt.Fprintf(a.Stderr, "Dead tasks in %s move to its dead-letter queue %s; see: %s\n", queue, to, line)
	}
	return to != ""
}

// lettersCommand returns a queue's dead-letter queue, or "", and a command line that selects the queue's dead letters in it.
func lettersCommand(ctx context.Context, a *cli.App, conn *cli.Conn, queue, command string, args ...string) (to, line string) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	d, _ := conn.Queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.Namespace, Queue: queue})
	to = d.GetQueue().GetConfig().GetDeadLetterQueue()
	return to, a.Command(command, slices.Concat([]string{to}, args, []string{"--header", api.HeaderOriginQueue + "=" + queue})...)
}

// DeadTasksCommand returns a command line that lists the tasks that have died in a queue, wherever they go. It returns two
// if some have stayed and others have left.
func DeadTasksCommand(ctx context.Context, a *cli.App, queue string) string {
	line := a.Command("queue dead", queue)
	// A worker that has been told to stop must not wait long for a server that is gone.
	ctx, cancel := context.WithTimeout(ctx, 5*hintTime)
	defer cancel()
	Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) {
		to, letters := lettersCommand(ctx, a, conn, queue, "task list", "--state", "dead")
		if to == "" {
			return
		}
		// A dead task that has dependents stays in its queue. Leaving tasks are counted before the letters are looked
		// for, so that none is missed on its way.
		d, _ := conn.Queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.Namespace, Queue: queue, IncludeOutgoing: true})
		there := Selection{Queue: to, Filter: &v1.TaskFilter{Headers: map[string]string{api.HeaderOriginQueue: queue}}}
		switch {
		case d.GetCounts().GetDead() == 0:
			line = letters
		case d.GetOutgoing()[to] > 0 || len(FindDeadLetters(ctx, a, conn, there)) > 0:
			line += "; and: " + letters
		}
	})
	return line
}

// Selection is the set of tasks that a command applies to.
type Selection struct {
	Queue  string
	Filter *v1.TaskFilter
	IDs    []string
	Words  []string // the flags of the filter, and others to repeat in a hint
}

// MoveBack says how to send the dead letters among some tasks back, and reports whether there are any.
func MoveBack(ctx context.Context, a *cli.App, conn *cli.Conn, s Selection) bool {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	letters := FindDeadLetters(ctx, a, conn, s)
	origins := originsOf(letters)
	if len(origins) == 0 {
		return false
	}
	fmt.Fprintf(a.Stderr, "To retry the dead letters in %s, move them back to their source queue:\n", s.Queue)
	words := slices.Concat([]string{s.Queue}, s.IDs, s.Words)
	if len(s.Filter.GetStates()) == 0 {
		words = append(words, "--state", "dead")
	}
	// Moving only some letters of a key would change their order.
	keyed := slices.IndexFunc(letters, func(t *v1.Task) bool { return t.GetKey() != "" })
	dependents := slices.ContainsFunc(letters, failedDependent)
	if keyed >= 0 && len(s.IDs) == 1 && !dependents {
		words = []string{s.Queue, "--key", letters[keyed].GetKey(), "--header", api.HeaderDeadLetter + "=true"}
	} else if keyed >= 0 && (len(s.IDs) > 0 || len(s.Words) > 0) && s.Filter.GetKey() == "" {
		defer fmt.Fprintln(a.Stderr, "They would overtake other dead letters with the same keys. To keep the order, select by --key instead.")
	}
	for _, origin := range origins[:min(len(origins), hintQueues)] {
		if origin == "" { // The caller may not see headers.
			origin = "QUEUE"
		}
		line := a.Command("task update", slices.Concat(words, []string{"--header", api.HeaderOriginQueue + "=" + origin, "--move-to", origin})...)
		fmt.Fprintf(a.Stderr, "  %s\n", cli.Printable(line, cli.Unlimited))
	}
	if dependents {
		fmt.Fprintf(a.Stderr, "Caution: some died because a dependency failed, and would run without it. They are moved only by ID or with%s.\n", text.ShellArgs(nil, failedDependentsFlag(ctx, a)...))
	}
	return true
}

// ConfirmOtherOrigins asks before dead letters move to a queue other than their source, unless the filter names the
// source. Queues can share a dead-letter queue, and one queue's workers would run another's tasks.
func ConfirmOtherOrigins(ctx context.Context, a *cli.App, yes bool, s Selection, to string) error {
	if _, named := s.Filter.GetHeaders()[api.HeaderOriginQueue]; named || len(s.IDs) > 0 || to == "" || to == s.Queue {
		return nil
	}
	var others []string
	Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) {
		others = slices.DeleteFunc(originsOf(FindDeadLetters(ctx, a, conn, s)), func(origin string) bool { return origin == "" || origin == to })
		if len(others) > 0 {
			fmt.Fprintf(a.Stderr, "Caution: the workers of %s would run tasks that died in %s.\n", to, cli.Printable(others[0], cli.Unlimited))
			MoveBack(ctx, a, conn, s)
		}
	})
	if len(others) == 0 {
		return nil
	}
	return a.Confirm(yes, fmt.Sprintf("Send them to queue %q anyway?", to))
}

// NowDeadLetters says which of some tasks are now in the dead-letter queue of their queue, and reports whether any is.
func NowDeadLetters(ctx context.Context, a *cli.App, conn *cli.Conn, queue string, ids []string) bool {
	to, _ := lettersCommand(ctx, a, conn, queue, "task list")
	if to == "" {
		return false
	}
	s := Selection{Queue: to}
	for _, t := range FindDeadLetters(ctx, a, conn, Selection{Queue: to, IDs: ids}) {
		fmt.Fprintf(a.Stderr, "Task %s has moved to the dead-letter queue %s.\n", t.GetId(), to)
		s.IDs = append(s.IDs, t.GetId())
	}
	return len(s.IDs) > 0 && MoveBack(ctx, a, conn, s)
}

// FindDeadLetters returns the first dead letters of a selection.
func FindDeadLetters(ctx context.Context, a *cli.App, conn *cli.Conn, s Selection) []*v1.Task {
	return slices.DeleteFunc(deadOf(ctx, a, conn, s), func(t *v1.Task) bool { return t.GetState() == v1.TaskState_TASK_STATE_DEAD })
}

// WarnOfOldContent warns before dead letters are moved whose unique value may have got newer content. Their queue does not
// remember the tasks that it has completed.
func WarnOfOldContent(ctx context.Context, a *cli.App, s Selection) {
	Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) {
		for _, t := range FindDeadLetters(ctx, a, conn, s) {
			if convert.ShowUnique(t); t.GetUniqueReplaces() {
				fmt.Fprintf(a.Stderr, "warning: dead letter %s has a unique value; such tasks run even if newer content has been completed since\n", t.GetId())
				return
			}
		}
	})
}

// deadOf returns the first dead tasks and dead letters of a selection.
func deadOf(ctx context.Context, a *cli.App, conn *cli.Conn, s Selection) (tasks []*v1.Task) {
	for _, id := range s.IDs[:min(len(s.IDs), hintProbes)] {
		resp, _ := conn.Tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: a.Namespace, Queue: s.Queue, Id: id})
		if t := resp.GetTask(); t != nil {
			tasks = append(tasks, t)
		}
	}
	if len(s.IDs) == 0 {
		filter := &v1.TaskFilter{}
		proto.Merge(filter, s.Filter)
		filter.States = []v1.TaskState{v1.TaskState_TASK_STATE_DEAD}
		page, _ := conn.Tasks.ListTasks(ctx, &v1.ListTasksRequest{Namespace: a.Namespace, Queue: s.Queue, Filter: filter, PageSize: cli.PageSize, ScanLimit: hintScanLimit})
		tasks = page.GetTasks()
	}
	convert.FillDeaths(tasks...) // The server may be older.
	return slices.DeleteFunc(tasks, func(t *v1.Task) bool { return len(s.IDs) > 0 && t.GetDeath() == nil })
}

// coversDead reports whether the states of a selection include dead tasks.
func (s Selection) coversDead() bool {
	return len(s.Filter.GetStates()) == 0 || slices.Contains(s.Filter.GetStates(), v1.TaskState_TASK_STATE_DEAD)
}

// Elsewhere names the tasks that a command has missed because they have left the queue: those on their way to another
// one, and matching dead letters. It reports whether there are such letters, and gives the same command for them.
func Elsewhere(ctx context.Context, a *cli.App, conn *cli.Conn, s Selection, command string, flags ...string) bool {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	d, _ := conn.Queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.Namespace, Queue: s.Queue, IncludeOutgoing: len(s.IDs) == 0})
	for _, to := range slices.Sorted(maps.Keys(d.GetOutgoing())) {
		fmt.Fprintf(a.Stderr, "Not included: %s moving from %s to %s.\n", text.Plural(d.GetOutgoing()[to], "task"), s.Queue, to)
	}
	there := Selection{Queue: d.GetQueue().GetConfig().GetDeadLetterQueue(), IDs: s.IDs, Filter: &v1.TaskFilter{Headers: map[string]string{api.HeaderOriginQueue: s.Queue}}}
	if there.Queue == "" || !s.coversDead() {
		return false
	}
	proto.Merge(there.Filter, s.Filter)
	f := there.Filter
	f.Headers[api.HeaderOriginQueue] = s.Queue
	// A letter counts as added when it arrives, and has had no attempts there, so these conditions would select others.
	inexact := f.AddedAfter != nil || f.AddedBefore != nil || f.MinAttempts > 0 || f.MaxAttempts != nil
	f.AddedAfter, f.AddedBefore, f.MinAttempts, f.MaxAttempts = nil, nil, 0, nil
	letters := FindDeadLetters(ctx, a, conn, there)
	if len(letters) == 0 {
		return false
	}
	origin := []string{"--header", api.HeaderOriginQueue + "=" + s.Queue}
	msg, line := "Some matching tasks have moved to the dead-letter queue %s. For those, run:\n  %s\n",
		a.Command(command, slices.Concat([]string{there.Queue}, s.IDs, s.Words, origin, flags)...)
	if inexact {
		msg = "Some tasks in the dead-letter queue %s may match too, but their times and attempts were reset; see:\n  %s\n"
		line = a.Command("task list", append([]string{there.Queue}, origin...)...)
	}
	fmt.Fprintf(a.Stderr, msg, there.Queue, cli.Printable(line, cli.Unlimited))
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

// Moved says how to find a task that has moved. Its old queue does not remember where to.
func Moved(ctx context.Context, a *cli.App, conn *cli.Conn, queue, id string) {
	fmt.Fprintln(a.Stderr, "The task has moved to another queue, where it keeps its ID unless that ID was already in use.")
	// On an error, this part of the hint is left out.
	d, _ := conn.Queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.Namespace, Queue: queue})
	if to := d.GetQueue().GetConfig().GetDeadLetterQueue(); to != "" {
		fmt.Fprintln(a.Stderr, "If it died:", a.Command("task get", to, id))
	}
	fmt.Fprintln(a.Stderr, "If an operation moved it:", a.Command("operation list", queue))
	fmt.Fprintln(a.Stderr, "If it is still in transit:", a.Command("queue describe", queue))
}

package switchyardtest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Runs are the attempts of a Drain, in their order, and then the tasks that were Unhandled.
type Runs []Run

// DrainOption is an option of Drain.
type DrainOption func(*drainOptions)

type drainOptions struct {
	queues     []string
	skipDelays bool
	skipLimits bool
	restart    bool
	maxRuns    int
}

// InQueues makes Drain leave all other queues alone. Without it, Drain leaves only dead-letter queues.
func InQueues(names ...string) DrainOption {
	return func(o *drainOptions) { o.queues = append(o.queues, names...) }
}

// SkipDelays makes Drain advance the clock to the next delayed task or retry whenever nothing is ready, until none is left.
func SkipDelays() DrainOption { return func(o *drainOptions) { o.skipDelays = true } }

// SkipWaits is SkipDelays, and also advances the clock for tasks that wait for a rate limit or a hold.
func SkipWaits() DrainOption {
	return func(o *drainOptions) { o.skipDelays, o.skipLimits = true, true }
}

// RestartAfterSteps makes Drain start a handler from the top after each of its steps, as a crash would. That shows
// whether it relies on anything that no step has recorded.
func RestartAfterSteps() DrainOption { return func(o *drainOptions) { o.restart = true } }

// MaxRuns sets after how many attempts Drain gives up and fails the test. The default is 1000.
func MaxRuns(n int) DrainOption { return func(o *drainOptions) { o.maxRuns = n } }

// Drain runs the handler, usually a *switchyard.Mux, on the tasks that are ready, until there are none. That includes those
// that the handler adds, and those that waited for the tasks that it completes. A real worker runs them one at a time, and
// the queues take turns in the order of their names. A BatchHandler gets the ready tasks of a queue together, up to its Size
// and without its Wait.
//
// When nothing is ready, the clock advances to the end of the next steps.Sleep, also in a race. A task that waits only for a signal stays: send
// the signal, or Advance beyond its timeout, and call Drain again.
//
// A handler's error does not fail the test; see Runs.RequireCompleted. Its task stays for its retry, like those that are
// delayed, paused or held back by a rate limit. Ready tasks for which the Mux has no handler come last, as Unhandled.
//
// Before it leaves a task that waits for a named limit or a breaker, Drain advances the clock by 0.3 s and tries again. Each task counts
// as a request there, even with BatchOptions.OneRequest.
func (s *Server) Drain(t testing.TB, handler switchyard.Handler, opts ...DrainOption) Runs {
	t.Helper()
	o := drainOptions{maxRuns: 1000}
	for _, opt := range opts {
		opt(&o)
	}
	var runs, left Runs
	var limited time.Duration // skipped for limits since the last run
	for skip := time.Duration(0); ; {
		s.Advance(t, skip) // The end of a task takes a moment to reach other queues.
		queues, before := s.queues(t, o.queues), len(runs)
		// This comes before the polls, because a task that becomes ready after them would be neither run nor waiting.
		next, waiting := s.nextStart(t, queues, o.skipDelays)
		kinds := map[string][]string{}
		for _, queue := range queues {
			r := s.runRound(t, queue, handler, o.maxRuns+1-len(runs), o.restart)
			runs, kinds[queue] = append(runs, r.runs...), r.kinds
			if len(runs) > o.maxRuns {
				t.Fatalf("tasks were still ready after %d attempts; if they do come to an end, raise MaxRuns:%s", o.maxRuns, listed(runs, Run.located))
			}
		}
		if skip = 0; len(runs) > before {
			limited = 0
			continue
		}
		// They are noted before each jump of the clock, in which they may expire.
		for _, queue := range queues {
			for _, r := range s.unhandled(t, queue, kinds[queue]) {
				if !slices.ContainsFunc(left, func(l Run) bool { return l.Queue == r.Queue && l.ID == r.ID }) {
					left = append(left, r)
				}
			}
		}
		step := s.nextStep(t, kinds, limited, o.skipLimits)
		if step > 0 && (!waiting || next.After(s.Now().Add(step))) {
			skip = step
			limited += step
			continue
		}
		if !waiting {
			return append(runs, left...)
		}
		skip = max(next.Sub(s.Now()), 0)
	}
}

// longestLimit is how long Drain waits for a ready task. Its limit may be 0.
const longestLimit = 25 * time.Hour

// anyReady reports whether a queue has a ready task of its kinds.
func (s *Server) anyReady(t testing.TB, kinds map[string][]string) bool {
	t.Helper()
	for queue, kinds := range kinds {
		ready := switchyard.TaskFilter{States: []switchyard.TaskState{switchyard.TaskReady}, Kinds: kinds}
		for _, err := range s.Client.Tasks(t.Context(), queue, ready, switchyard.ListOptions{}) {
			must(t, err, "list the tasks")
			return true
		}
	}
	return false
}

// unhandled returns the ready tasks that a worker for these kinds leaves. Without kinds, it takes all.
func (s *Server) unhandled(t testing.TB, queue string, kinds []string) (runs Runs) {
	t.Helper()
	if kinds == nil {
		return nil
	}
	ready := switchyard.TaskFilter{States: []switchyard.TaskState{switchyard.TaskReady}}
	for task, err := range s.Client.Tasks(t.Context(), queue, ready, switchyard.ListOptions{Payloads: true}) {
		must(t, err, "list the tasks")
		if !slices.Contains(kinds, task.Kind) {
			runs = append(runs, Run{Queue: queue, ID: task.ID, Kind: task.Kind, Payload: task.Payload, Outcome: Unhandled, Task: task})
		}
	}
	return runs
}

// queues returns the names of the queues that are wanted and not paused.
func (s *Server) queues(t testing.TB, only []string) (names []string) {
	t.Helper()
	letters := map[string]bool{}
	for q, err := range s.Client.Queues().List(t.Context()) {
		must(t, err, "list the queues")
		letters[q.Config.DeadLetterQueue] = only == nil
		if !strings.HasPrefix(q.Name, ownPrefix) && !q.Paused && (only == nil || slices.Contains(only, q.Name)) {
			names = append(names, q.Name)
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return letters[name] })
}

// nextStart returns when the first task that sleeps will be ready, or with delays any that waits for its time.
func (s *Server) nextStart(t testing.TB, queues []string, delays bool) (first time.Time, ok bool) {
	t.Helper()
	waiting := switchyard.TaskFilter{States: []switchyard.TaskState{switchyard.TaskHeld}}
	if delays {
		waiting.States = append(waiting.States, switchyard.TaskDelayed, switchyard.TaskRetrying)
	}
	for _, queue := range queues {
		for task, err := range s.Client.Tasks(t.Context(), queue, waiting, switchyard.ListOptions{}) {
			must(t, err, "list the tasks")
			if (!ok || task.RunAt.Before(first)) && (task.State != switchyard.TaskHeld || s.sleeps(t, task, delays)) {
				first, ok = task.RunAt, true
			}
		}
	}
	return first, ok
}

// sleeps reports whether a held task waits at a steps.Sleep, or with retries for the next attempt of a step, before any other deadline.
func (s *Server) sleeps(t testing.TB, task *switchyard.TaskInfo, retries bool) bool {
	t.Helper()
	if task.HeldBy != switchyard.HeldSuspended {
		return false
	}
	got, err := s.Client.TaskService().GetTask(t.Context(), &v1.GetTaskRequest{Namespace: task.Namespace, Queue: task.Queue, Id: task.ID, Key: task.Key})
	must(t, err, "look at a task")
	kind := got.GetTask().GetRun().GetWaiting().GetType()
	return kind == v1.StepType_STEP_TYPE_SLEEP || (retries && kind == v1.StepType_STEP_TYPE_RUN)
}

// RequireCompleted fails the test unless there was a run, each has completed its task or was Suspended before one that has,
// and no task was Unhandled.
func (runs Runs) RequireCompleted(t testing.TB) {
	t.Helper()
	if len(runs) == 0 {
		t.Fatalf("no task was ready")
	}
	if left := slices.DeleteFunc(slices.Clone(runs), func(r Run) bool { return r.Outcome != Unhandled }); len(left) > 0 {
		t.Fatalf("tasks are still ready; add a handler, or leave their queue out with InQueues:%s", listed(left, Run.located))
	}
	completed := func(r Run) bool {
		return r.Outcome == Completed || (r.Outcome == Suspended && slices.ContainsFunc(runs, func(o Run) bool { return o.ID == r.ID && o.Outcome == Completed }))
	}
	if bad := slices.DeleteFunc(slices.Clone(runs), completed); len(bad) > 0 {
		t.Fatalf("%d of %d attempts did not complete their task:%s", len(bad), len(runs), listed(bad, Run.located))
	}
}

// String returns a line for each run.
func (runs Runs) String() string {
	lines := make([]string, len(runs))
	for i, r := range runs {
		lines[i] = r.String()
	}
	return strings.Join(lines, "\n")
}

func (r Run) located() string { return "queue " + r.Queue + ", task " + r.ID + ": " + r.String() }

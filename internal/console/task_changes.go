package console

import (
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	parse "github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	"github.com/switchyard-dev/switchyard/internal/console/taskquery"
	"github.com/switchyard-dev/switchyard/internal/console/taskview"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// trialTasks is how many tasks are redriven to see whether a fix works.
const trialTasks = 10

// sampleFact names the error that a question shows in place of the ID of its group.
const sampleFact = "Errors such as"

// dependentsFail says what the removal of tasks does to others.
const dependentsFail = "Dependent tasks become dead, unless they ignore failures."

// taskAction is something that can be done to many tasks.
type taskAction struct {
	action v1.TaskAction
	// Key names it in URLs, and Label is on its button in a list.
	Key, Label, Icon string
	Grave            bool
	// The words go before a number of tasks.
	verb, doing, did string
	effect           string
	applies          func(taskState) bool
}

// taskActions has the actions in the order of their buttons.
var taskActions = []taskAction{
	{action: v1.TaskAction_TASK_ACTION_REDRIVE, Key: "redrive", Label: "Redrive", Icon: "again", verb: "Redrive", doing: "Redriving", did: "Redrove",
		effect: "Dead tasks become ready again, and their attempts are reset.", applies: taskState.Dead},
	{action: v1.TaskAction_TASK_ACTION_RUN_NOW, Key: "run", Label: "Run now", Icon: "hand", verb: "Run", doing: "Expediting", did: "Expedited",
		effect: "Delayed and retrying tasks become ready now. They still wait for their keys and dependencies.", applies: taskState.Timed},
	{action: v1.TaskAction_TASK_ACTION_DELAY, Key: "delay", Label: "Delay", verb: "Delay", doing: "Delaying", did: "Delayed",
		effect: "Waiting tasks are postponed.", applies: taskState.Waiting},
	{action: v1.TaskAction_TASK_ACTION_MOVE, Key: "move", Label: "Move to a queue", verb: "Move", doing: "Moving", did: "Moved",
		effect: "Waiting and dead tasks go to another queue, where their attempts are reset and they lose their unique values. Dead ones become ready. " +
			"A task that died because a dependency failed would run without it, so select it individually to move it.", applies: taskState.resting},
	{action: v1.TaskAction_TASK_ACTION_SET_PRIORITY, Key: "priority", Label: "Change priority", verb: "Reprioritise", doing: "Reprioritising", did: "Reprioritised",
		effect: "Waiting and dead tasks get another priority. Ready ones go to the back of that priority, and a group keeps its order.", applies: taskState.resting},
	{action: v1.TaskAction_TASK_ACTION_RELEASE, Key: "release", Label: "Take back", Grave: true, verb: "Take back", doing: "Taking back", did: "Took back",
		effect: "Leased tasks become ready again, and their attempts do not count. In an ordered queue, the other leased tasks of their groups are taken back too. A worker that is alive may still be running them.", applies: taskState.Leased},
	{action: v1.TaskAction_TASK_ACTION_CANCEL, Key: "cancel", Label: "Cancel tasks", Grave: true, verb: "Cancel", doing: "Cancelling", did: "Cancelled",
		effect:  "The tasks are removed, including leased ones. " + dependentsFail + " This cannot be undone.",
		applies: func(s taskState) bool { return !s.Ended() }},
	// It has no button. Other clients start it, and so does a purge that must leave dead letters.
	{action: v1.TaskAction_TASK_ACTION_DROP, doing: "Dropping", did: "Dropped", applies: func(taskState) bool { return false }},
}

// taskChange is an action with the tasks that it is for.
type taskChange struct {
	taskAction
	query  taskquery.Query
	filter *v1.TaskFilter
	// all says that it is for all tasks of the query's queue that match.
	all bool
}

func (r *request) taskChange() (c taskChange, err error) {
	i := slices.IndexFunc(taskActions, func(a taskAction) bool { return a.Key != "" && a.Key == r.Query.Get("action") })
	if i < 0 {
		return c, invalid("the URL has no action")
	}
	c = taskChange{taskAction: taskActions[i], query: taskquery.Parse(r.Query), all: r.Query.Get("select") == "all"}
	if c.filter, err = c.query.Filter(); err != nil {
		return c, invalid("%v", err)
	}
	// A filter has no place for an ID, so it would select more than the address says.
	if c.query.Get("id") != "" || r.Query.Has("select") && c.query.Get("queue") == "" {
		return c, invalid("to change the tasks that match, the search must name a queue and no ID")
	}
	if c.query.HasText() && r.Query.Has("select") {
		return c, invalid(`to change the tasks that match, replace the text by a condition such as "error TEXT" or "payload TEXT"`)
	}
	// Ticked tasks may have matched with other spacing, which a filter would not accept.
	if !r.Query.Has("select") {
		c.filter.PayloadContains = ""
	}
	// A search may include tasks that have ended, but a change may not.
	if len(c.filter.States) > 0 {
		if c.filter.States = slices.DeleteFunc(c.filter.States, func(s v1.TaskState) bool { return taskState(s).Ended() }); len(c.filter.States) == 0 {
			return c, invalid("tasks that have ended cannot be changed")
		}
	}
	return c, nil
}

// touches reports whether the change can affect a task in this state.
func (c taskChange) touches(s taskState) bool {
	return c.applies(s) && (len(c.filter.States) == 0 || slices.Contains(c.filter.States, v1.TaskState(s)))
}

// touched returns the filter with only those states to which the action applies, or nil if there is none. Cancelling applies to all.
func (c taskChange) touched() *v1.TaskFilter {
	filter := proto.CloneOf(c.filter)
	if c.action != v1.TaskAction_TASK_ACTION_CANCEL {
		if filter.States = statesWhere(c.touches); len(filter.States) == 0 {
			return nil
		}
	}
	return filter
}

// byQueue sorts the values of checkboxes, which are an ID and a queue with a space between them.
func byQueue(ticked []string) map[string][]string {
	ids := map[string][]string{}
	for _, value := range ticked {
		id, queue, _ := strings.Cut(value, " ")
		if id = strings.ToLower(id); !slices.Contains(ids[queue], id) {
			ids[queue] = append(ids[queue], id)
		}
	}
	return ids
}

// errNoTasks is the error of a change without selected tasks.
var errNoTasks error = noTasksError{invalid("select some tasks first, or all that match")}

// noTasksError tells it from other invalid requests, all of which are the same to errors.Is.
type noTasksError struct{ error }

func (e noTasksError) Unwrap() error { return e.error }

// taskChangeRoute is the route of changes to many tasks. A button that has nothing to change leads back to its list.
func taskChangeRoute() route {
	change := entered("tasks", askTaskChange, changeTasks)
	ask := change.get
	change.get = func(r *request) (*view, error) {
		v, err := ask(r)
		switch _, none := errors.AsType[noTasksError](err); {
		case !none:
			return v, err
		case r.Query.Has("select"):
			return r.done(r.backFromChange(), "No tasks match any more."), nil
		}
		return r.done(r.backFromChange(), "Nothing was changed. Select some tasks first, or all that match."), nil
	}
	return change
}

// backFromChange returns the address of the page on which a change was begun.
func (r *request) backFromChange() string {
	switch r.Query.Get("back") {
	case "dead":
		return r.backToDead()
	case "task":
		id, queue, _ := strings.Cut(r.Query.Get("task"), " ")
		return r.TaskURL(queue, id)
	}
	return r.searchURL("tasks", taskquery.Parse(r.Query))
}

func askTaskChange(r *request) (*entry, error) {
	c, err := r.taskChange()
	if err != nil {
		return nil, err
	}
	e := &entry{question: question{Text: c.effect, Grave: c.Grave, Back: r.backFromChange()}}
	// The ticked tasks travel with the form, so that they survive when the question is asked again.
	e.Hidden = url.Values{"task": r.Query["task"]}
	if r.posted() {
		e.Hidden = url.Values{"task": r.Form["task"]}
	}
	count, queues, err := r.selectTasks(c, e)
	if err != nil {
		return nil, err
	}
	e.Title = c.verb + " " + count.Tasks() + " in " + strings.Join(queues, ", ") + "?"
	e.Button = c.verb + " " + count.String()
	if unreadable := count.unreadable.Sentence(); unreadable != "" {
		e.Facts = append(e.Facts, fact{"Not selected", unreadable})
	}

	switch c.action {
	case v1.TaskAction_TASK_ACTION_DELAY:
		e.Inputs = []input{{Name: "delay", Label: "Delay", Hint: "From now, such as 90s or 2h", Required: true}}
	case v1.TaskAction_TASK_ACTION_MOVE:
		e.Inputs = []input{{Name: "to", Label: "Destination queue", Hint: "It must exist.", Required: true}}
		r.adviseOnPause(c, queues, e)
	case v1.TaskAction_TASK_ACTION_SET_PRIORITY:
		e.Inputs = []input{priorityInput(1)}
	}
	if err := r.offerHandled(c, e); err != nil {
		return nil, err
	}
	if c.all {
		e.Text += " This runs on the server, and changes each task that matches when it is reached. You can stop it."
		if c.action != v1.TaskAction_TASK_ACTION_RELEASE {
			e.Inputs = append(e.Inputs, input{Name: "rate", Label: "Tasks per second", Hint: "Leave empty for no limit"})
		}
		if c.Grave {
			e.Type, e.Destroys = queues[0], []tally{count}
		}
	} else if proto.Size(c.filter) > 0 {
		e.Text += " A task that no longer matches the search stays as it is."
	}
	for _, cond := range c.query {
		if cond.Name == "error-group" && slices.ContainsFunc(e.Facts, func(f fact) bool { return f.Name == sampleFact }) {
			continue
		}
		e.Facts = append(e.Facts, fact{strings.TrimSuffix(sentence(cond.Label()), "."), cond.Value})
	}
	return e, nil
}

// adviseOnPause says before a move that the server will refuse it, and offers the pause that it needs.
func (r *request) adviseOnPause(c taskChange, queues []string, e *entry) {
	if names := r.toPause(c, queues); len(names) > 0 {
		e.Text = "An ordered queue must be paused before waiting tasks with a key can be moved. " + e.Text
		e.Inputs = append(e.Inputs, input{Label: "Pause " + listed(names) + " first", Boxes: []fact{{"pause", "Workers get no tasks until you resume it."}}})
	}
}

// toPause returns the queues that have to be paused for a move.
func (r *request) toPause(c taskChange, queues []string) (names []string) {
	// Dead tasks belong to no group, so they move without a pause.
	if len(statesWhere(func(s taskState) bool { return s.Waiting() && c.touches(s) })) == 0 {
		return nil
	}
	ctx, cancel := r.briefly()
	defer cancel()
	for _, name := range queues {
		// On an error, the advice is left out.
		d, _ := r.queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: name})
		if q := d.GetQueue(); q.GetConfig().GetOrdered() && !q.GetPaused() {
			names = append(names, name)
		}
	}
	return names
}

// selectTasks returns how many tasks a change is for, and their queues. It puts the tasks of a trial into the entry, so that
// the answer changes those that the question was about.
func (r *request) selectTasks(c taskChange, e *entry) (count tally, queues []string, _ error) {
	if queue := c.query.Get("queue"); r.Query.Has("select") {
		if err := r.need("manage", queue); err != nil {
			return count, nil, err
		}
		s, err := r.scope(queue)
		if err != nil {
			return count, nil, err
		}
		if c.all {
			filter := c.touched()
			if filter == nil {
				return count, []string{queue}, nil
			}
			// The ID of a group tells nobody which error it is.
			if c.filter.GetErrorGroup() != "" {
				if f, _ := r.search(s, filter, queue, "", 1); len(f.tasks) > 0 {
					e.Facts = append(e.Facts, fact{sampleFact, taskview.Pattern(f.tasks[0].GetLastError())})
				}
			}
			count, err = r.countTasks(s.queues[0], filter)
			return count, []string{queue}, err
		}
		if !r.posted() {
			f, err := r.search(s, c.filter, queue, "", trialTasks)
			if err != nil {
				return count, nil, err
			}
			count.unreadable = f.Unreadable
			if c.filter.GetErrorGroup() != "" && len(f.tasks) > 0 {
				e.Facts = append(e.Facts, fact{sampleFact, taskview.Pattern(f.tasks[0].GetLastError())})
			}
			// A trial names its tasks by ID, which the server takes as consent to run them without their dependencies.
			if c.action == v1.TaskAction_TASK_ACTION_MOVE && len(f.tasks) > 0 && !rows.AsksForFailedDependents(strings.ToLower(c.filter.GetErrorContains())) {
				f.tasks = slices.DeleteFunc(slices.Clone(f.tasks), func(t *v1.Task) bool {
					return t.GetDeath().GetCause() == v1.DeathCause_DEATH_CAUSE_DEPENDENCY_FAILED
				})
				if len(f.tasks) == 0 {
					return count, nil, invalid("these tasks died because a dependency failed, and would run without it; to move them anyway, go back and select them individually")
				}
			}
			e.Hidden.Del("task")
			for _, t := range f.tasks {
				e.Hidden.Add("task", t.GetId()+" "+queue)
			}
		}
	}
	ticked := e.Hidden["task"]
	if len(ticked) == 0 {
		return count, nil, errNoTasks
	} else if len(ticked) > listedTasks {
		return count, nil, invalid("go back and select 1 to %d tasks, or all that match", listedTasks)
	}
	selected := byQueue(ticked)
	queues = slices.Sorted(maps.Keys(selected))
	for _, queue := range queues {
		if err := r.need("manage", queue); err != nil {
			return count, nil, err
		}
	}
	var spared int64
	for queue, ids := range selected {
		n := r.countSpared(c, queue, ids)
		count.N, spared = count.N+int64(len(ids))-n, spared+n
	}
	if spared > 0 {
		e.Facts = append(e.Facts, fact{"Not counted", show.Plural(spared, "selected task") + " in another state"})
	}
	return count, queues, nil
}

// countSpared returns how many of these tasks are known to be gone, or in a state in which the change leaves them alone.
func (r *request) countSpared(c taskChange, queue string, ids []string) int64 {
	if !r.May("read", queue) {
		return 0
	}
	var n atomic.Int64
	each(ids, func(id *string) {
		resp, err := r.tasks.GetTask(r.ctx, &v1.GetTaskRequest{Namespace: r.Namespace, Queue: queue, Id: *id})
		if err == nil && !c.touches(taskState(resp.GetTask().GetState())) || err != nil && reason.From(err).Code() == codes.NotFound {
			n.Add(1)
		}
	})
	return n.Load()
}

func changeTasks(r *request, e *entry) (*view, error) {
	c, err := r.taskChange()
	if err != nil {
		return nil, err
	}
	delay, err := r.typedDuration("delay")
	if err != nil {
		return nil, err
	}
	var rate float64
	if text := r.typed("rate"); text != "" {
		if rate, err = parse.Number(text); err != nil {
			return nil, invalid("the rate %v", err)
		} else if rate <= 0 {
			return nil, invalid("%.40q is not a number of tasks per second", text)
		}
	}
	selected := byQueue(e.Hidden["task"])
	if c.all {
		selected = map[string][]string{c.query.Get("queue"): nil}
	}
	var starts []changeStart
	for _, queue := range slices.Sorted(maps.Keys(selected)) {
		starts = append(starts, changeStart{queue: queue})
	}
	var pause []string
	if r.Form.Has("pause") && c.action == v1.TaskAction_TASK_ACTION_MOVE {
		pause = r.toPause(c, slices.Sorted(maps.Keys(selected)))
	}
	// Each queue gets an operation with the form's ID. So if one fails, the others go on, and the form can be sent again.
	each(starts, func(s *changeStart) {
		req := &v1.UpdateTasksRequest{
			Namespace: r.Namespace, Queue: s.queue, OperationId: "console-" + e.ID, Ids: selected[s.queue],
			Action: c.action, Delay: delay, Priority: r.typedPriority(), ToQueue: r.typed("to"), RateLimit: rate, SkipHandled: r.skipHandled(e),
		}
		// Ticked tasks get the filter too: one that was ticked as dead may be at a worker by now.
		if proto.Size(c.filter) > 0 {
			req.Filter = c.filter
		} else {
			req.All = c.all
		}
		_, s.err = r.queues.UpdateTasks(r.ctx, req)
		// The move is tried first, so that a mistake in the form pauses nothing. Repeating one that has started does no harm.
		if slices.Contains(pause, s.queue) && (s.err == nil || reason.Of(s.err) == reason.QueueNotPaused) {
			if _, s.err = r.queues.PauseQueue(r.ctx, &v1.PauseQueueRequest{Namespace: r.Namespace, Queue: s.queue}); s.err == nil {
				_, s.err = r.queues.UpdateTasks(r.ctx, req)
			}
		}
		// A mistyped destination can be corrected in the form, which still has the selected tasks.
		if s.err != nil && req.ToQueue != "" && reason.From(s.err).Code() == codes.NotFound {
			s.err = invalid("%s", reason.From(s.err).Message())
		}
	})
	if err := failureOf(starts); err != nil {
		return nil, err
	}
	if len(pause) > 0 {
		return r.done(e.Back, "Paused %s. Resume when the move has ended.", listed(pause)), nil
	}
	return redirect(e.Back), nil
}

// changeStart is the attempt to start a change in one queue.
type changeStart struct {
	queue string
	err   error
}

// failureOf returns nil if a change has started in all its queues. If it has in only some, the error names both kinds.
func failureOf(starts []changeStart) error {
	var started, failed []string
	var cause error
	for _, s := range starts {
		if s.err == nil {
			started = append(started, s.queue)
			continue
		}
		// An unknown outcome counts most, so that the page does not say that nothing was changed.
		if failed = append(failed, s.queue); cause == nil || unsure(s.err) && !unsure(cause) {
			cause = s.err
		}
	}
	if cause == nil || len(started) == 0 {
		return cause
	}
	code := codes.FailedPrecondition
	if unsure(cause) {
		code = reason.From(cause).Code()
	}
	return reason.New(code, reason.Of(cause), nil, "the change has started for the tasks of %s, but failed for those of %s: %s",
		listed(started), listed(failed), reason.From(cause).Message())
}

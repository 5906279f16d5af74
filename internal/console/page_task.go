package console

import (
	"cmp"
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	"github.com/switchyard-dev/switchyard/internal/console/taskview"
)

// taskState is the state of a task, with what pages say about it.
type taskState v1.TaskState

// String returns the state as a word: "Ready".
func (s taskState) String() string {
	name := strings.TrimPrefix(v1.TaskState(s).String(), "TASK_STATE_")
	return name[:1] + strings.ToLower(name[1:])
}

var stateLooks = map[string]struct{ class, icon string }{
	"Ready": {"ready", "wait"}, "Leased": {"leased", "hand"}, "Delayed": {"delayed", "clock"}, "Held": {"delayed", "pause"},
	"Retrying": {"retrying", "again"}, "Dead": {"dead", "x"}, "Completed": {"done", "check"}, "Moved": {"muted", "right"},
	"Superseded": {"muted", "right"},
}

// Class and Icon say how the state looks.
func (s taskState) Class() string { return cmp.Or(stateLooks[s.String()].class, "muted") }
func (s taskState) Icon() string  { return cmp.Or(stateLooks[s.String()].icon, "stop") }

func (s taskState) is(state v1.TaskState) bool { return v1.TaskState(s) == state }

// Dead, Leased, Timed, Waiting and Ended sort the states by what can be done in them. A timed task waits for its time.
func (s taskState) Dead() bool   { return s.is(v1.TaskState_TASK_STATE_DEAD) }
func (s taskState) Leased() bool { return s.is(v1.TaskState_TASK_STATE_LEASED) }
func (s taskState) Ended() bool  { return !s.resting() && !s.Leased() }

// Completed reports whether the task has ended well.
func (s taskState) Completed() bool { return s.is(v1.TaskState_TASK_STATE_COMPLETED) }

func (s taskState) Timed() bool {
	return s.is(v1.TaskState_TASK_STATE_DELAYED) || s.is(v1.TaskState_TASK_STATE_RETRYING)
}

func (s taskState) Waiting() bool {
	return s.Timed() || s.is(v1.TaskState_TASK_STATE_READY) || s.is(v1.TaskState_TASK_STATE_HELD)
}

func (s taskState) resting() bool { return s.Waiting() || s.Dead() }

// Moment writes a time.Time or a Timestamp like show.Moment, and a dash for none.
func (r *request) Moment(t any) template.HTML { return r.writeTime(t, show.Moment) }

// taskDetail is the data of a task's page.
type taskDetail struct {
	*v1.Task
	taskRun
	Family family
	// Cause is nil unless the task has died of the failure of another.
	Cause  *failureCause
	Status taskState
	Track  []taskview.Stop
	// Past has the current track, and then what came before redrives and steps.
	Past []taskview.Past
	// Shown has the payload, unless this is a refresh. It and the other values are nil if there is none to show.
	Shown, ShownResult, ShownCheckpoint, ShownDetails *shownValue
	// Why is nil if the task has ended, or the server has not explained it.
	Why *v1.ExplainTaskResponse
	// Group is the ID of the group of its last error.
	Group   string
	Command string
	// Defaults has the settings of its queue. It is nil in a refresh, and if the queue is unreachable.
	Defaults *v1.QueueConfig
	// ResultFollowsTask says that neither the task nor its queue says how long the result is kept.
	ResultFollowsTask bool
}

// shownValue is a payload or a similar value, with links to its other forms.
type shownValue struct {
	taskview.Payload
	Name  string
	Bytes int
	Links []link
}

// showValue returns a value in the form that a parameter of the URL asks for.
func (r *request) showValue(name, parameter string, value *v1.Value) *shownValue {
	if len(value.GetPayload()) == 0 && (value == nil || value.PayloadFormat == nil) {
		return nil
	}
	v := &shownValue{Payload: taskview.Show(value.GetPayload(), r.Query.Get(parameter)), Name: name, Bytes: len(value.GetPayload())}
	for _, form := range v.Forms {
		v.Links = append(v.Links, link{Name: form, URL: r.Here(parameter, form), Current: form == v.Form})
	}
	return v
}

// whole reports whether the server has more of a task than its outcome.
func whole(t *v1.Task) bool { return !taskState(t.GetState()).Ended() || t.GetKeptUntil() != nil }

func (r *request) namedTask(id string) (*v1.Task, error) {
	resp, err := r.tasks.GetTask(r.ctx, &v1.GetTaskRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Id: id})
	return resp.GetTask(), err
}

func taskPage(r *request) (*view, error) {
	resp, err := r.tasks.GetTask(r.ctx, &v1.GetTaskRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Id: r.Query.Get("id"), WithRelatives: true})
	if err != nil {
		return nil, err
	}
	t := resp.GetTask()
	d := &taskDetail{
		Task: t, Status: taskState(t.GetState()), Track: taskview.Track(t.GetAttempts(), r.Now), Group: t.GetErrorGroup(),
		Command:         "switchyard task get " + text.ShellWord(t.GetQueue()) + " " + t.GetId(),
		ShownResult:     r.showValue("Result", "result-as", t.GetResult()),
		ShownCheckpoint: r.showValue("Checkpoint", "checkpoint-as", t.GetCheckpoint()),
		ShownDetails:    r.showValue("Error details", "details-as", t.GetErrorParts().GetDetails()),
	}
	d.Past = append([]taskview.Past{{Track: d.Track}}, taskview.Earlier(t.GetEarlier(), r.Now)...)
	if r.Namespace != defaultNamespace {
		d.Command += " --namespace " + text.ShellWord(r.Namespace)
	}
	if !r.live {
		d.Shown = r.showValue("Payload", "as", &v1.Value{Payload: t.GetPayload()})
		ctx, cancel := r.briefly()
		defer cancel()
		queue, _ := r.queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: t.GetQueue()}, lately)
		d.Defaults = queue.GetSettings()
		d.ResultFollowsTask = queue != nil && t.GetKeepResult() == nil && queue.GetQueue().GetConfig().GetKeepResult().AsDuration() == 0
	}
	if !d.Status.Ended() {
		// The page says what the task is even if no forecast can be made.
		d.Why, _ = r.tasks.ExplainTask(r.ctx, &v1.ExplainTaskRequest{Namespace: r.Namespace, Queue: t.GetQueue(), Id: t.GetId(), Key: t.GetKey()}, r.seldom())
	}
	d.taskRun = r.readRun(t)
	d.Family = r.familyOf(t, resp.GetRelatives())
	d.Cause = r.causeOf(t, d.timeline)
	return page("task", cmp.Or(t.GetKind(), "Task"), d), nil
}

// Whole reports whether the task has not ended, or is kept.
func (d *taskDetail) Whole() bool { return whole(d.Task) }

// ResultExpired and ResultWithheld say why a task that had a result is shown without it.
func (d *taskDetail) ResultExpired() bool {
	return d.GetResultState() == v1.ResultState_RESULT_STATE_EXPIRED
}
func (d *taskDetail) ResultWithheld() bool {
	return d.GetResultState() == v1.ResultState_RESULT_STATE_WITHHELD
}

// Lifetime returns the time from the add to the completion.
func (d *taskDetail) Lifetime() time.Duration {
	return max(d.GetCompletedAt().AsTime().Sub(d.GetAddedAt().AsTime()), 0)
}

// WithoutStack returns the error of an attempt without the stack that the page shows among the parts of the last error.
func (d *taskDetail) WithoutStack(text string) string {
	if stack := strings.TrimSpace(d.GetErrorParts().GetStack()); stack != "" && text == d.GetLastError() {
		return cmp.Or(strings.TrimSpace(strings.Replace(text, stack, "", 1)), d.GetErrorHeadline())
	}
	return text
}

// Next returns the number of the next attempt, and Left how many there can still be, or 0 if there is no limit.
func (d *taskDetail) Next() int32 { return d.GetAttempt() + 1 }
func (d *taskDetail) Left() int32 { return max(d.GetMaxAttempts()-d.GetAttempt(), 0) }

// Repeats returns how many of the last attempts have failed with the same error.
func (d *taskDetail) Repeats() (n int32) {
	for _, a := range slices.Backward(d.GetAttempts()) {
		if a.GetOutcome() != v1.Attempt_OUTCOME_FAILED || a.GetError() != d.GetLastError() {
			break
		}
		n++
	}
	return n
}

// Backoff describes the waits between the attempts, or returns "" if they are unknown.
func (d *taskDetail) Backoff() string {
	own, queue := d.GetRetry(), d.Defaults.GetRetry()
	first := cmp.Or(own.GetInitialBackoff(), queue.GetInitialBackoff())
	switch factor := cmp.Or(own.GetMultiplier(), queue.GetMultiplier()); {
	case own.GetNoBackoff(), first == nil && queue.GetNoBackoff():
		return "no time"
	case first == nil:
		return ""
	case factor == 0:
		return show.Duration(first.AsDuration())
	default:
		return fmt.Sprintf("%s, then ×%g", show.Duration(first.AsDuration()), factor)
	}
}

// Reasons returns what holds the task besides its time, its step or its death, which the verdict has already.
func (d *taskDetail) Reasons() (reasons []*v1.WaitReason) {
	for _, reason := range d.Why.GetReasons() {
		switch reason.GetCause() {
		case v1.WaitCause_WAIT_CAUSE_TIME:
			if slices.ContainsFunc(reason.GetFindings(), func(f *v1.Finding) bool { return f.GetUntil() != nil }) {
				reasons = append(reasons, reason) // It is the time of a hold, not the task's own.
			}
		case v1.WaitCause_WAIT_CAUSE_DEAD, v1.WaitCause_WAIT_CAUSE_SLEEP, v1.WaitCause_WAIT_CAUSE_SIGNAL:
		case v1.WaitCause_WAIT_CAUSE_CHILDREN:
			// Further findings say what holds up a child.
			if len(reason.GetFindings()) > 1 {
				reasons = append(reasons, reason)
			}
		default:
			reasons = append(reasons, reason)
		}
	}
	return reasons
}

// Pause returns the time between the last attempt and the next, or 0 if that is unknown.
func (d *taskDetail) Pause() time.Duration {
	if len(d.Track) == 0 || !d.Status.Timed() {
		return 0
	}
	return max(d.GetRunAt().AsTime().Sub(d.Track[0].Newest().End), 0)
}

// Forgotten returns the number of attempts before the track, and FirstWait how long the task waited for the first one.
func (d *taskDetail) Forgotten() int32 { return d.oldest().Number - 1 }

func (d *taskDetail) FirstWait() time.Duration {
	return d.oldest().Start.Sub(d.GetAddedAt().AsTime())
}

func (d *taskDetail) oldest() taskview.Try { return d.Track[len(d.Track)-1].Oldest() }

func taskFacts(t *v1.Task) []fact {
	return []fact{{"Queue", t.GetQueue()}, {"Kind", t.GetKind()}, {"ID", t.GetId()}, {"State", taskState(t.GetState()).String()}}
}

// askAboutTask returns the question before a change of the task that the URL names.
func askAboutTask(verb, effect string, grave bool) func(*request) (*question, error) {
	return func(r *request) (*question, error) {
		if err := r.need("manage", r.Query.Get("queue")); err != nil {
			return nil, err
		}
		t, err := r.namedTask(r.Query.Get("id"))
		return &question{
			Title: verb + " this task?", Text: effect, Button: verb + " the task", Grave: grave, Back: r.TaskURL(t.GetQueue(), t.GetId()),
			Facts: taskFacts(t),
			Seen:  taskState(t.GetState()).String(),
		}, err
	}
}

var (
	askRunTask    = askAboutTask("Run", "The task's delay or sleep ends now. It still waits for a worker, its key and its dependencies.", false)
	askCancelTask = askAboutTask("Cancel", "The task is removed, even if it is running, and so are children that it waits for. "+dependentsFail+" This cannot be undone.", true)
)

func askRerunTask(r *request) (*question, error) {
	q, err := askAboutTask("Run", "A copy with an ID of its own is added, and is ready at once. It has neither dependencies nor a unique value. The completed task stays as it is.", false)(r)
	if err != nil {
		return nil, err
	}
	q.Title, q.Button = "Run this task again?", "Run it again"
	return q, nil
}

func rerunTask(r *request) (*view, error) {
	queue := r.Query.Get("queue")
	resp, err := r.tasks.RerunTask(r.ctx, &v1.RerunTaskRequest{Namespace: r.Namespace, Queue: queue, Id: r.Query.Get("id"), NewId: r.Form.Get("id")})
	if err != nil {
		return nil, err
	}
	return r.done(r.TaskURL(queue, resp.GetId()), "Added this copy of the task."), nil
}

func runTask(r *request) (*view, error) {
	queue, id := r.Query.Get("queue"), r.Query.Get("id")
	t, err := r.namedTask(id)
	if err != nil {
		return nil, err
	}
	// Whoever agrees to end a delay or a sleep has not agreed to time out a wait that has begun since.
	if wait := t.GetRun().GetWaiting(); wait != nil && wait.GetType() != v1.StepType_STEP_TYPE_SLEEP && wait.GetType() != v1.StepType_STEP_TYPE_RUN {
		return nil, invalid("nothing was changed, because the task now waits for a signal or for children")
	}
	if _, err := r.tasks.RescheduleTask(r.ctx, &v1.RescheduleTaskRequest{Namespace: r.Namespace, Queue: queue, Id: id}); err != nil {
		return nil, err
	}
	return r.afterTask("The task is due now."), nil
}

func redriveTask(r *request) (*view, error) {
	req := &v1.RedriveDeadTasksRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Ids: []string{r.Query.Get("id")}}
	if _, err := r.queues.RedriveDeadTasks(r.ctx, req); err != nil {
		return nil, err
	}
	return r.afterTask("Redrove the task."), nil
}

func cancelTask(r *request) (*view, error) {
	queue, id := r.Query.Get("queue"), r.Query.Get("id")
	// Whoever agrees to remove a dead task has not agreed to remove one that somebody has redriven since.
	if r.Form.Get("seen") == taskState(v1.TaskState_TASK_STATE_DEAD).String() {
		t, err := r.namedTask(id)
		if err != nil {
			return nil, err
		}
		if !taskState(t.GetState()).Dead() {
			return nil, invalid("nothing was changed, because the task is no longer dead")
		}
	}
	if _, err := r.tasks.CancelTask(r.ctx, &v1.CancelTaskRequest{Namespace: r.Namespace, Queue: queue, Id: id}); err != nil {
		return nil, err
	}
	return r.afterTask("Cancelled the task."), nil
}

// afterTask returns to the task, or to its queue's tasks if it cannot be found any more.
func (r *request) afterTask(notice string) *view {
	queue, id := r.Query.Get("queue"), r.Query.Get("id")
	if _, err := r.namedTask(id); err != nil {
		return r.done(r.URL("tasks", "queue", queue), "%s", notice)
	}
	return r.done(r.TaskURL(queue, id), "%s", notice)
}

package console

import (
	"maps"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// managedQueue describes the queue that the URL names, for a caller who may change it.
func (r *request) managedQueue() (*v1.DescribeQueueResponse, error) {
	name := r.Query.Get("queue")
	if err := r.need("manage", name); err != nil {
		return nil, err
	}
	return r.queues.DescribeQueue(r.ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: name})
}

func (r *request) queueURL() string { return r.URL("queue", "queue", r.Query.Get("queue")) }

func countFacts(c *v1.QueueCounts) []fact {
	facts := []fact{{"Ready", show.Count(c.GetReady())}, {"Delayed", show.Count(c.GetDelayed())}, {"Retrying", show.Count(c.GetRetrying())}}
	if c.GetHeld() > 0 {
		facts = append(facts, fact{"Held", show.Count(c.GetHeld())})
	}
	return append(facts, fact{"Leased", show.Count(c.GetLeased())}, fact{"Dead", show.Count(c.GetDead())})
}

func waiting(c *v1.QueueCounts) int64 {
	return c.GetReady() + c.GetDelayed() + c.GetRetrying() + c.GetHeld()
}

// The questions before a pause or a resume need no counts, so that a queue can be paused while a partition is unreachable.

func askPause(r *request) (*question, error) {
	name := r.Query.Get("queue")
	return &question{
		Title: "Pause " + name + "?", Button: "Pause", Back: r.queueURL(),
		Text: "Workers get no more tasks until you resume the queue. They can finish those that they hold, and tasks can still be added.",
	}, r.need("manage", name)
}

func pauseQueue(r *request) (*view, error) {
	name := r.Query.Get("queue")
	resp, err := r.queues.PauseQueue(r.ctx, &v1.PauseQueueRequest{Namespace: r.Namespace, Queue: name})
	if err != nil {
		return nil, err
	}
	if resp.GetQueue().GetConfig().GetTimeToLive().AsDuration() > 0 {
		return r.done(r.queueURL(), "Paused %s. Its tasks still expire when their time to live ends.", name), nil
	}
	return r.done(r.queueURL(), "Paused %s.", name), nil
}

func askResume(r *request) (*question, error) {
	name := r.Query.Get("queue")
	return &question{
		Title: "Resume " + name + "?", Button: "Resume", Back: r.queueURL(),
		Text: "Workers receive tasks again, within the queue's limits.",
	}, r.need("manage", name)
}

func resumeQueue(r *request) (*view, error) {
	name := r.Query.Get("queue")
	if _, err := r.queues.ResumeQueue(r.ctx, &v1.ResumeQueueRequest{Namespace: r.Namespace, Queue: name}); err != nil {
		return nil, err
	}
	return r.done(r.queueURL(), "Resumed %s.", name), nil
}

func askPurge(r *request) (*question, error) {
	d, err := r.managedQueue()
	if err != nil {
		return nil, err
	}
	name, counts := d.GetQueue().GetName(), d.GetCounts()
	q := &question{
		Title: "Purge " + name + "?", Type: name, Button: "Purge " + show.Plural(waiting(counts), "task"), Grave: true, Back: r.queueURL(),
		Text:  "All waiting tasks are removed, and leased ones stay. " + dependentsFail + " If the queue grows by more than 10% before you confirm, you are asked again. This cannot be undone.",
		Facts: countFacts(counts), Destroys: []tally{{N: waiting(counts)}, {N: counts.GetDead()}},
	}
	if counts.GetDead() > 0 {
		q.Wider = &fact{"dead", "Purge " + show.Plural(waiting(counts)+counts.GetDead(), "task") + ", including " + show.Count(counts.GetDead()) + " dead"}
	}
	can, err := r.canSpare()
	if err != nil {
		return nil, err
	}
	if can {
		q.Text = "Runs that have recorded a step stay unless you include them. " + q.Text
		q.Choices = []fact{includeStarted}
		if counts.GetHeld() > 0 {
			q.Button = "Purge up to " + show.Plural(waiting(counts), "task")
		}
	}
	keeps, err := r.purgeKeepsPayloads()
	if err != nil {
		return nil, err
	}
	if keeps {
		q.Facts = append(q.Facts, fact{"Payloads", "Below feature level 6, a purge that keeps started runs or dead letters leaves the removed tasks in the history, with their payloads."})
	}
	// The counts do not tell dead letters from other waiting tasks.
	letters, err := r.mayHaveLetters(name)
	if letters {
		q.Text, q.Button = "Dead letters count as dead, and stay unless you include them. "+q.Text, "Purge, but keep dead letters"
		q.Wider = &fact{"dead", "Purge " + show.Plural(waiting(counts)+counts.GetDead(), "task") + ", including dead tasks and dead letters"}
	}
	return q, err
}

// purgeKeepsPayloads reports whether a purge that runs as an operation leaves its tasks in the history.
func (r *request) purgeKeepsPayloads() (bool, error) {
	info, err := r.server.GetServerInfo(r.ctx, &v1.GetServerInfoRequest{})
	return slices.Contains(info.GetFeatures(), feature.History) && !slices.Contains(info.GetFeatures(), feature.PurgingOperations), err
}

// mayHaveLetters reports whether dead letters wait in a queue, or a search for them was cut short.
func (r *request) mayHaveLetters(queue string) (bool, error) {
	// This leaves out the tasks that have died in the queue itself, except those that a parent has killed.
	filter := &v1.TaskFilter{States: []v1.TaskState{v1.TaskState_TASK_STATE_DEAD}, MaxAttempts: new(int32(0))}
	page, err := r.tasks.ListTasks(r.ctx, &v1.ListTasksRequest{Namespace: r.Namespace, Queue: queue, Filter: filter})
	waits := func(t *v1.Task) bool { return !taskState(t.GetState()).Dead() }
	return page.GetNextPageToken() != "" || slices.ContainsFunc(page.GetTasks(), waits), err
}

func purgeQueue(r *request) (*view, error) {
	name, dead := r.Query.Get("queue"), r.Form.Has("dead")
	// Keeping dead letters takes an operation, and a queue can have only so many.
	letters, err := r.mayHaveLetters(name)
	if err != nil {
		return nil, err
	}
	can, err := r.canSpare()
	if err != nil {
		return nil, err
	}
	req := &v1.PurgeQueueRequest{Namespace: r.Namespace, Queue: name, IncludeDead: dead, KeepDeadLetters: letters && !dead,
		KeepStarted: can && !r.Form.Has(includeStarted.Name)}
	resp, err := r.queues.PurgeQueue(r.ctx, req)
	if err != nil {
		return nil, err
	}
	return r.done(r.queueURL(), "%s", purgeOutcome(req, resp)), nil
}

func askDelete(r *request) (*question, error) {
	name := r.Query.Get("queue")
	if err := r.need("manage", name); err != nil {
		return nil, err
	}
	d, err := r.queues.DescribeQueue(r.ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: name, IncludeOutgoing: true})
	if err != nil {
		return nil, err
	}
	counts := d.GetCounts()
	facts, n := countFacts(counts), waiting(counts)+counts.GetLeased()+counts.GetDead()
	// Tasks that another queue has not taken yet are in no count, but they are stored here and would be lost too.
	for _, to := range slices.Sorted(maps.Keys(d.GetOutgoing())) {
		facts, n = append(facts, fact{"On their way to " + to, show.Count(d.GetOutgoing()[to])}), n+d.GetOutgoing()[to]
	}
	button := "Delete the queue"
	if n > 0 {
		button += " and " + show.Plural(n, "task")
	}
	// The console deletes with force, so the server will not object. On an error, the warning is left out.
	running, _ := r.queues.ListOperations(r.ctx, &v1.ListOperationsRequest{Namespace: r.Namespace, RunningOnly: true})
	for _, op := range running.GetOperations() {
		if op.GetRequest().GetToQueue() == name && !op.GetRequest().GetDryRun() {
			facts = append(facts, fact{"Move from " + op.GetQueue(), "It fails. Tasks on their way go back as dead, behind the later tasks of their keys."})
		}
	}
	return &question{
		Title: "Delete " + name + "?", Type: name, Grave: true, Back: r.queueURL(), Facts: facts,
		Text:   "The queue is deleted with its settings, its schedules and all its tasks, including leased ones. This cannot be undone.",
		Button: button, Destroys: []tally{{N: n}},
	}, nil
}

func deleteQueue(r *request) (*view, error) {
	name := r.Query.Get("queue")
	if _, err := r.queues.DeleteQueue(r.ctx, &v1.DeleteQueueRequest{Namespace: r.Namespace, Queue: name, Force: true}); err != nil {
		return nil, err
	}
	return r.done(r.URL("queues"), "Deleted %s.", name), nil
}

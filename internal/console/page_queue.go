package console

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// The rows of the tables on the page of a queue.
const (
	shownPollers    = 5
	shownKeys       = 10
	shownPartitions = 32
)

// oneQueue is the data of the page of a queue.
type oneQueue struct {
	queueRow
	*v1.DescribeQueueResponse
	Tally                   []stateCount
	Flow                    *flow
	Rates, Waiting, Present show.Plot
	// The lists of the description, cut to what is shown. MorePollers and its like count what is left out.
	ShownPollers                          []*v1.Poller
	ShownKeys                             []*v1.FairnessKey
	ShownPartitions                       []*v1.PartitionDescription
	MorePollers, MoreKeys, MorePartitions int
	// Changed is the last change of the settings that this node remembers, if the caller may see it.
	Changed *v1.AuditEvent
}

// stateCount is the number of tasks in a state.
type stateCount struct {
	Name, Class, Icon, URL string
	Count                  int64
}

func queuePage(r *request) (*view, error) {
	name := r.Query.Get("queue")
	d, err := r.queues.DescribeQueue(r.ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: name})
	if err != nil {
		return nil, err
	}
	q := &oneQueue{queueRow: queueRow{Name: name}, DescribeQueueResponse: d, Changed: r.lastChange(name, "UpdateQueue")}
	if err := r.explainQueue(&q.queueRow); err != nil {
		return nil, err
	}
	counts := d.GetCounts()
	tasks := func(states ...string) string {
		address := r.URL("tasks", "queue", name)
		for _, state := range states {
			address += "&state=" + state
		}
		return address
	}
	q.Tally = []stateCount{
		{"Ready", "ready", "wait", tasks("ready"), counts.GetReady()},
		{"Leased", "leased", "hand", tasks("leased"), counts.GetLeased()},
		{"Delayed", "delayed", "clock", tasks("delayed"), counts.GetDelayed()},
		{"Retrying", "retrying", "again", tasks("retrying"), counts.GetRetrying()},
	}
	if counts.GetHeld() > 0 {
		q.Tally = append(q.Tally, stateCount{"Held", "delayed", "pause", tasks("held"), counts.GetHeld()})
	}
	q.Tally = append(q.Tally, stateCount{"Dead", "dead", "x", r.URL("dead", "queue", name), counts.GetDead()})

	q.Flow = flowOf(q.queueRow)
	var since time.Time
	if q.Behind() && !q.Explanation.GetSinceOrEarlier() {
		since = q.Explanation.GetSince().AsTime().In(r.Now.Location())
	}
	q.Rates = q.Flow.ratesPlot(show.Plot{Height: 110, Now: r.Now, Mark: since, MarkText: since.Format("15:04") + " falls behind"})
	q.Waiting = q.Flow.agePlot(show.Plot{Height: 80, Now: r.Now, Mark: since})
	q.Present = q.Flow.workersPlot(show.Plot{Height: 56, Now: r.Now, Mark: since, Axis: true})

	// Workers that still poll come first. Within both kinds they go by name, so that rows do not jump with every poll.
	pollers := slices.SortedFunc(slices.Values(d.GetPollers()), func(a, b *v1.Poller) int {
		if x, y := r.Silent(a), r.Silent(b); x && !y {
			return 1
		} else if y && !x {
			return -1
		}
		return cmp.Compare(a.GetIdentity(), b.GetIdentity())
	})
	q.ShownPollers, q.MorePollers = firstOf(pollers, shownPollers)
	q.ShownKeys, q.MoreKeys = firstOf(d.GetQueue().GetConfig().GetFairnessKeys(), shownKeys)
	q.ShownPartitions, q.MorePartitions = firstOf(d.GetPartitions(), shownPartitions)
	return page("queue", name, q), nil
}

// firstOf returns up to n items, and the number of the others.
func firstOf[T any](items []T, n int) ([]T, int) {
	n = min(n, len(items))
	return items[:n], len(items) - n
}

// Silent reports whether a worker has not asked for tasks for a while.
func (r *request) Silent(p *v1.Poller) bool {
	return p.GetWaiting() == 0 && r.Now.Sub(p.GetLastPollAt().AsTime()) > show.Late
}

// ClassOf returns the class that marks an age within the queue.
func (q *oneQueue) ClassOf(age any) string {
	if q.Paused() {
		return ""
	}
	return ageClass(duration(age))
}

// Capped reports whether more workers would not help.
func (q *oneQueue) Capped() bool {
	return q.Explanation.GetWorkers().GetCappedBy() > v1.QueueExplanation_CAUSE_NONE
}

// lastChange returns the newest successful call of a method on a queue that is in this node's audit log, or nil.
func (r *request) lastChange(queue, method string) *v1.AuditEvent {
	if !r.May("admin") {
		return nil
	}
	// The page does without the name of who it was.
	log, _ := r.keys.ListAuditEvents(r.ctx, &v1.ListAuditEventsRequest{Last: 200}, lately)
	for _, e := range slices.Backward(log.GetEvents()) {
		var about struct{ Namespace, Queue string }
		if e.GetMethod() == method && e.GetAllowed() && e.GetReason() == "" && json.Unmarshal([]byte(e.GetRequest()), &about) == nil &&
			about.Queue == queue && cmp.Or(about.Namespace, defaultNamespace) == r.Namespace {
			return e
		}
	}
	return nil
}

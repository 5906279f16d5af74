package console

import (
	"context"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

const (
	// patience is how long a call about all queues may take before the console looks for queues that are unreachable.
	patience = time.Second
	// namedUnreached is how many of those a page names.
	namedUnreached = 10
)

// reach has the queues that need attention most, of which some are unreachable.
type reach struct {
	rows []queueRow
	// more says that the namespace has further queues.
	more bool
}

// allOrReach makes a call about all queues, which fails or waits if a single one is unreachable. In that case it returns
// the queues, so that the page can ask the others one by one. Otherwise it returns nil and the call's error.
func (r *request) allOrReach(call func(context.Context) error) (*reach, error) {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	look := func() *reach {
		list, _ := r.queues.ListQueueHistories(ctx, &v1.ListQueueHistoriesRequest{Namespace: r.Namespace, Limit: api.ListedHistories}, r.seldom())
		if rows := r.rowsOf(list); slices.ContainsFunc(rows, queueRow.Unreached) {
			cancel()
			return &reach{rows, list.GetMore()}
		}
		return nil
	}
	// The call goes on meanwhile, because it may only be slow.
	looked := make(chan *reach, 1)
	timer := time.AfterFunc(patience, func() { looked <- look() })
	err := call(ctx)
	outage := err != nil && unsure(err)
	if !outage {
		cancel()
	}
	var found *reach
	if !timer.Stop() {
		found = <-looked
	} else if outage {
		found = look()
	}
	if !outage || found == nil {
		return nil, err
	}
	r.queuesLevel = "red"
	return found, nil
}

// unreached has the names of the queues that a page leaves out because they do not answer.
type unreached []string

// Names lists the first of them.
func (u unreached) Names() string {
	names := slices.Sorted(slices.Values(u))
	if more := len(names) - namedUnreached; more > 0 {
		names = append(names[:namedUnreached], show.Count(int64(more))+" more")
	}
	return listed(names)
}

package matching

import (
	"context"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// pollTable indexes waiting polls by ID, so that they can be cancelled.
type pollTable struct {
	mu      sync.Mutex
	prefix  string
	last    uint64
	byID    map[string]waitingPoll
	early   map[string]time.Time // cancelled before they came
	workers map[string]time.Time // refused until then
}

type waitingPoll struct {
	runner *runner.Runner
	poll   *partition.Poll
	// cancelled is for a cancellation that may have reached the partition before the poll.
	cancelled bool
}

// cancel ends the poll if it is at its partition. An owner that is stopping refuses this, and answers all polls.
func (w waitingPoll) cancel() { _ = w.runner.Submit(partition.CancelPoll{Poll: w.poll}, false) }

const (
	// earlyTime is how long a cancellation waits for its poll.
	earlyTime = 10 * time.Second
	// refuseTime is how long a worker whose polls were cancelled is refused.
	refuseTime = 30 * time.Second
	// tableLimit bounds early cancellations, and refused workers.
	tableLimit = 10_000
)

func (t *pollTable) init(seed uint64) {
	t.prefix = strconv.FormatUint(seed, 36) + "-"
	t.byID, t.early, t.workers = map[string]waitingPoll{}, map[string]time.Time{}, map[string]time.Time{}
}

// newID makes an id that no other poll in the cluster has.
func (t *pollTable) newID() string {
	t.mu.Lock()
	t.last++
	n := t.last
	t.mu.Unlock()
	return t.prefix + strconv.FormatUint(n, 36)
}

// enter lists a poll while submit hands it to its partition. A cancellation ends the poll whether it comes before, during or after that.
// Unless enter fails, its caller must call end.
func (t *pollTable) enter(id string, r *runner.Runner, p *partition.Poll, submit func() error) error {
	if err := t.begin(id, r, p); err != nil {
		return err
	}
	err := submit()
	if id == "" {
		return err
	}
	t.mu.Lock()
	w := t.byID[id]
	if err != nil && w.poll == p {
		delete(t.byID, id)
		p.NoWait = p.NoWait || w.cancelled // It may be submitted again.
	}
	t.mu.Unlock()
	if err == nil && w.poll == p && w.cancelled {
		w.cancel()
	}
	return err
}

func (t *pollTable) begin(id string, r *runner.Runner, p *partition.Poll) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.refused(r.ID(), p.Identity); err != nil {
		return err
	}
	if id == "" {
		return nil
	}
	if _, ok := t.early[id]; ok {
		delete(t.early, id)
		p.NoWait = true
	}
	t.byID[id] = waitingPoll{runner: r, poll: p}
	return nil
}

// refused returns an error if a worker's polls were cancelled a moment ago. The caller holds the lock.
func (t *pollTable) refused(id routing.Partition, identity string) error {
	if len(t.workers) > 0 {
		if until, ok := t.workers[workerKey(id, identity)]; ok && time.Now().Before(until) {
			return reason.New(codes.FailedPrecondition, reason.WorkerCancelled, map[string]string{"queue": id.Queue},
				"the polls of worker %q were cancelled less than 30 s ago", identity)
		}
	}
	return nil
}

// Refused is like refused, but takes the lock.
func (t *pollTable) Refused(id routing.Partition, identity string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.refused(id, identity)
}

func (t *pollTable) end(id string, p *partition.Poll) {
	if id == "" {
		return
	}
	t.mu.Lock()
	if t.byID[id].poll == p {
		delete(t.byID, id)
	}
	t.mu.Unlock()
}

func (t *pollTable) cancel(id string) (waitingPoll, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w, ok := t.byID[id]
	if ok {
		w.cancelled = true
		t.byID[id] = w
	} else {
		sweep(t.early, tableLimit)
		t.early[id] = time.Now().Add(earlyTime)
	}
	return w, ok
}

// sweep removes expired entries from a full table, and all entries if that is not enough. The table only saves some waiting.
func sweep(m map[string]time.Time, limit int) {
	if len(m) < limit {
		return
	}
	now := time.Now()
	for k, until := range m {
		if now.After(until) {
			delete(m, k)
		}
	}
	if len(m) >= limit {
		clear(m)
	}
}

func (e *Engine) CancelPoll(_ context.Context, req *v1.CancelPollRequest) (*v1.CancelPollResponse, error) {
	if req.GetPollId() == "" {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "the ID of the poll to cancel is missing")
	}
	w, ok := e.polls.cancel(req.GetPollId())
	if ok {
		w.cancel()
	}
	return &v1.CancelPollResponse{Found: ok}, nil
}

func workerKey(id routing.Partition, identity string) string {
	return id.Namespace + "\x00" + id.Queue + "\x00" + identity
}

func (e *Engine) CancelWorkerPolls(ctx context.Context, req *v1.CancelWorkerPollsRequest) (*v1.CancelWorkerPollsResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	calls := e.EndPolls(id, req.GetIdentity())
	e.polls.mu.Lock()
	sweep(e.polls.workers, tableLimit)
	e.polls.workers[workerKey(id, req.GetIdentity())] = time.Now().Add(refuseTime)
	e.polls.mu.Unlock()
	r := e.Present(id)
	if r == nil {
		return &v1.CancelWorkerPollsResponse{Cancelled: calls}, nil
	}
	c := &partition.CancelWorker{Identity: req.GetIdentity()}
	if err := r.Submit(c, false); err != nil {
		return &v1.CancelWorkerPollsResponse{Cancelled: calls}, nil // a stopping owner ends all polls
	}
	select {
	case <-runner.Answered(c):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return &v1.CancelWorkerPollsResponse{Cancelled: int32(c.N) + calls}, c.Err
}

package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/coalesce"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// The most results in one request, and their size.
const (
	maxResultBatch = 1000
	maxResultBytes = 1 << 20
	// maxOpenBytes makes handlers wait like Options.MaxUnacknowledged, when the values that they return are large.
	maxOpenBytes = 64 << 20
)

// ack is a result on its way to the server.
type ack struct {
	token   []byte
	job     *Job
	failure *v1.FailTasksRequest_Failure // of a failed one
	result  *valuecodec.Value            // of a completed one, if any
	delay   time.Duration                // of a snoozed one
	// stopped marks the release of a cancelled task. The server refuses it, but frees the task's slot.
	stopped bool
	// unstarted marks the release of a task on which no work has begun.
	unstarted bool
	// tried marks a completion that a poll may have delivered.
	tried bool
	// ordered marks a completion that later ones of its group must not overtake.
	ordered bool
	// waited marks a completion that a full disk has refused.
	waited bool
}

// completion moves the result out of the job, which may be in memory for as long as any other of its poll.
func completion(job *Job) ack {
	a := ack{token: job.token, job: job}
	if result := job.Result(); !result.IsZero() {
		a.result, job.more.result = new(result), valuecodec.Value{}
	}
	return a
}

// size is at least what the ack takes in a request.
func (a *ack) size() int {
	size := len(a.token) + 16 + wire.SizeValue(a.result)
	if a.failure != nil {
		size += proto.Size(a.failure)
	}
	return size
}

// results carries the endings of tasks to the server, in shared requests, while
// the handlers go on with the next tasks.
type results struct {
	worker *Worker
	ctx    context.Context

	completions, failures, releases, errors atomic.Int64
	running                                 coalesce.Group

	mu sync.Mutex
	// open results that the server has not acknowledged, and the size of their values.
	open, openBytes int
	changed         sync.Cond
	waiters         int
	closed          bool
}

// resultQueue is one kind of ending.
type resultQueue struct {
	op    string
	share coalesce.Batcher[ack]
	done  *atomic.Int64
	// call makes one request; errs has an entry per item, or is nil if none
	// failed.
	call func(ctx context.Context, acks []ack) (errs []error, err error)
	// repeated says whether err, of an item that was sent before, only says that
	// the first request did it.
	repeated func(err error) bool
}

func (r *results) init(w *Worker) {
	r.worker = w
	r.changed.L = &r.mu
}

// connect readies the result queues of s.
func (r *results) connect(s *source) {
	setUp := func(q *resultQueue, op string, done *atomic.Int64, call func(context.Context, []ack) ([]error, error), repeated func(error) bool) {
		q.op = op
		q.done = done
		q.call = call
		q.repeated = repeated
		q.share = coalesce.Batcher[ack]{
			Limits:  coalesce.Limits{Tasks: maxResultBatch, Bytes: maxResultBytes, Requests: 2},
			Send:    func(acks []ack) { r.sendInParts(q, acks) },
			Running: &r.running,
		}
	}
	setUp(&s.complete, "complete", &r.completions, s.callComplete, func(err error) bool { return errors.Is(err, taskerr.ErrTaskAlreadyCompleted) })
	attemptOver := func(err error) bool { return reason.AttemptOver.Has(reason.Of(err)) }
	setUp(&s.fail, "fail", &r.failures, s.callFail, attemptOver)
	setUp(&s.releases, "release", &r.releases, s.callRelease, attemptOver)
	s.releases.share.Send = s.sendReleases
}

// start readies r and returns the function that ends it, whatever is on its way.
func (r *results) start(base context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(base)
	r.ctx = ctx
	return func() {
		r.mu.Lock()
		r.closed = true
		r.changed.Broadcast()
		r.mu.Unlock()
		cancel()
		r.running.Wait()
	}
}

// completed, failed and release take a job's ending. The first two wait while
// too many are on their way.
func (r *results) completed(job *Job) {
	q := &job.source.complete
	a := completion(job)
	jobs := &r.worker.jobs
	if !r.admit(q, true, a) {
		return
	}
	// Piggybacked completions are acknowledged late, which must not hold up the handlers.
	if !jobs.piggybacked.enabled.Load() || 2*r.unacknowledged() > r.worker.opts.MaxUnacknowledged || !jobs.piggyback(a) {
		q.share.Submit(a, 1, a.size(), false)
	}
}

func (r *results) failed(job *Job, err error) {
	failure := r.worker.storedFailure(job, err)
	failure.LeaseToken = job.token
	r.take(&job.source.fail, ack{token: job.token, job: job, failure: failure}, true)
}

// release also releases the rest of a group that has not started.
func (r *results) release(job *Job) {
	for ; job != nil; job = job.next {
		r.snooze(job, 0)
	}
}

func (r *results) snooze(job *Job, delay time.Duration) {
	r.worker.batches.withdraw(r.worker, job)
	r.take(&job.source.releases, ack{token: job.token, job: job, delay: delay, unstarted: job.unstarted}, delay > 0)
}

// stopped confirms that the work on a cancelled task has ended.
func (r *results) stopped(job *Job) {
	r.take(&job.source.releases, ack{token: job.token, job: job, stopped: true}, false)
}

func (r *results) take(q *resultQueue, a ack, wait bool) {
	if r.admit(q, wait, a) {
		q.share.Submit(a, 1, a.size(), false)
	}
}

// admit counts results as open. If the worker has stopped, it counts them as lost and returns false.
func (r *results) admit(q *resultQueue, wait bool, acks ...ack) bool {
	r.mu.Lock()
	for wait && (r.open >= r.worker.opts.MaxUnacknowledged || r.openBytes >= maxOpenBytes) && !r.closed {
		r.waiters++
		r.changed.Wait()
		r.waiters--
	}
	closed := r.closed
	if !closed {
		r.open += len(acks)
		r.openBytes += valueBytes(acks)
	}
	r.mu.Unlock()
	if closed {
		for _, a := range acks {
			r.lost(q, a, taskerr.ErrWorkerStopped)
		}
	}
	return !closed
}

func valueBytes(acks []ack) (n int) {
	for i := range acks {
		n += wire.SizeValue(acks[i].result)
	}
	return n
}

// acknowledged counts the results of sent that are not left.
func (r *results) acknowledged(sent, left []ack) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open -= len(sent) - len(left)
	if r.openBytes > 0 {
		r.openBytes -= valueBytes(sent) - valueBytes(left)
	}
	if r.waiters > 0 || r.open == 0 {
		r.changed.Broadcast()
	}
}

func (r *results) unacknowledged() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.open
}

// flush waits until nothing is on its way, or ctx ends.
func (r *results) flush(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.closed = true
		r.changed.Broadcast()
	})
	defer stop()
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.open > 0 && !r.closed {
		r.waiters++
		r.changed.Wait()
		r.waiters--
	}
	if r.open > 0 {
		return fmt.Errorf("switchyard: %d results did not reach the server in time; their tasks lose an attempt when their leases expire", r.open)
	}
	return nil
}

// sendInParts sends a batch in as many requests as the server's limits demand, one after the other.
func (r *results) sendInParts(q *resultQueue, acks []ack) {
	server := r.worker.client.LastFacts()
	room, items := r.worker.client.RequestRoom(server), server.BatchItems(len(acks))
	for len(acks) > 0 {
		n := 1
		for size := acks[0].size(); n < min(items, len(acks)); n++ {
			size += acks[n].size()
			if size > room {
				break
			}
		}
		r.send(q, acks[:n])
		acks = acks[n:]
	}
}

// sort takes the results of single items and returns those to send again.
func (r *results) sort(q *resultQueue, acks []ack, errs []error, try int) (again []ack) {
	done := len(acks)
	for i, err := range errs { // nil if all is well
		switch {
		case err == nil, (try > 1 || acks[i].tried) && q.repeated(err):
			continue
		case errclass.FullDisk(err):
			r.worker.warnOfFullDisk(err)
			a := acks[i]
			a.waited = true
			again = append(again, a)
		case errclass.WorthResending(err), try == 1 && r.worker.client.RefusedFeature(err):
			again = append(again, acks[i])
		default:
			r.lost(q, acks[i], err)
		}
		done--
	}
	q.done.Add(int64(done))
	return again
}

// lost counts a result that the server will not take.
func (r *results) lost(q *resultQueue, a ack, err error) {
	// The loss of that lease has been reported, and its slot is freed in time anyway.
	if a.stopped {
		return
	}
	if errors.Is(err, taskerr.ErrTaskCancelled) {
		r.worker.reportCancelled(q.op, a.job, err)
		return
	}
	// Releasing a task after the end of its lease was only worth a try; see Worker.late.
	if q == &a.job.source.releases && time.Until(a.job.deadline) <= 0 {
		r.worker.leasesLost.Add(1)
		return
	}
	r.errors.Add(1)
	if errors.Is(err, taskerr.ErrLeaseLost) {
		r.worker.leasesLost.Add(1)
	}
	r.worker.report(q.op, a.job, err)
}

// sendReleases sends a request for each set of options, since a request has only one.
func (s *source) sendReleases(acks []ack) {
	type options struct {
		delay     time.Duration
		unstarted bool
	}
	byOptions := map[options][]ack{}
	for _, a := range acks {
		o := options{a.delay, a.unstarted}
		byOptions[o] = append(byOptions[o], a)
	}
	var requests sync.WaitGroup
	for _, same := range byOptions {
		requests.Go(func() { s.worker.results.sendInParts(&s.releases, same) })
	}
	requests.Wait()
}

func (s *source) callRelease(ctx context.Context, acks []ack) ([]error, error) {
	prefix := s.prefix
	if delay := acks[0].delay; delay > 0 {
		prefix = wire.DurationSpan(delay).AppendField(slices.Clip(prefix), 4)
	}
	if acks[0].unstarted {
		prefix = protowire.AppendVarint(protowire.AppendTag(slices.Clip(prefix), 5, protowire.VarintType), 1)
	}
	return s.callTokens(ctx, v1.TaskService_ReleaseTasks_FullMethodName, &tokensRequest{prefix: prefix, acks: acks})
}

func (s *source) callComplete(ctx context.Context, acks []ack) ([]error, error) {
	prefix := s.prefix
	if s.worker.opts.AcceptExpired {
		prefix = protowire.AppendVarint(protowire.AppendTag(slices.Clip(prefix), 4, protowire.VarintType), 1)
	}
	results := valueBytes(acks) > 0
	if results && !s.worker.client.PeekFacts().MayHave(rpc.FeatureResults) {
		s.worker.dropResults()
		results = false
	}
	return s.callTokens(ctx, v1.TaskService_CompleteTasks_FullMethodName, &tokensRequest{prefix, acks, results})
}

// callTokens calls a method that takes lease tokens.
func (s *source) callTokens(ctx context.Context, method string, request *tokensRequest) ([]error, error) {
	response := wire.ItemsResponse{Want: len(request.acks)}
	err := s.worker.client.Invoke(ctx, s.route, method, request, &response)
	s.warnOfUnread(request.acks, response.Unread)
	return response.Errs, err
}

func (s *source) callFail(ctx context.Context, acks []ack) ([]error, error) {
	request := &v1.FailTasksRequest{
		Namespace: s.worker.client.Namespace,
		Queue:     s.queue,
		Failures:  make([]*v1.FailTasksRequest_Failure, len(acks)),
	}
	for i := range acks {
		failure := acks[i].failure
		if failure.ErrorParts != nil && !s.worker.client.PeekFacts().MayHave(rpc.FeatureErrorParts) {
			failure.ErrorParts = nil
		}
		request.Failures[i] = failure
	}
	response, err := s.worker.client.Tasks.FailTasks(ctx, request)
	if err != nil {
		return nil, err
	}
	if len(response.GetResults()) != len(acks) {
		return nil, wire.ErrResultCount
	}
	errs := make([]error, len(acks))
	for i, result := range response.Results {
		errs[i] = reason.FromItem(result.GetError())
	}
	return errs, nil
}

package world

import (
	"context"
	"math/rand/v2"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// The rule: the queues of a limit never exceed its rates or its concurrency. A worker that gets its answer later than the limit's
// margin allows makes no call, so a slow network does not count against the server.

const (
	providerLimit  = "provider"
	quotaPeriod    = 30 * time.Second
	quotaRequests  = 60
	quotaTokens    = 24_000
	quotaOpenCalls = 3
	// callMargin is how long a call may take to reach the provider.
	callMargin = quotaPeriod/30 - 2*maxSkew
)

// A provider enforces the quotas of a limit over a sliding window. Two queues have more tasks for it than it allows.
type provider struct {
	l *load
	// window has the calls of the last period, and open counts those that have not returned.
	window []providerCall
	open   int
	calls  int
	// lifted says that the quotas no longer apply, so that the backlog can be finished.
	lifted bool
}

type providerCall struct {
	at     time.Duration
	tokens int
}

func startProvider(l *load) *provider {
	p := &provider{l: l}
	l.putLimit(providerLimit, &v1.LimitConfig{Rates: rates(quotaRequests, quotaTokens), Concurrency: new(int32(quotaOpenCalls))})
	for _, name := range []string{"embed", "answer"} {
		q := &queue{name: name, config: &v1.QueueConfig{Limit: new(providerLimit)}, recorder: history.NewRecorder()}
		l.create(name, q.config)
		l.queues = append(l.queues, q)
		l.produce(func() { p.add(q) })
		for range quotaOpenCalls {
			l.workers.Go(func() { p.work(q) })
		}
	}
	return p
}

func rates(requests, tokens float64) []*v1.LimitRate {
	per := durationpb.New(quotaPeriod)
	return []*v1.LimitRate{{Name: "requests", Amount: requests, Per: per}, {Name: "tokens", Amount: tokens, Per: per}}
}

func (l *load) putLimit(name string, config *v1.LimitConfig) {
	l.w.await("limit "+name+" cannot be put", func(ctx context.Context) error {
		_, err := l.w.operator.queues().PutLimit(ctx, &v1.PutLimitRequest{Name: name, Config: config})
		return err
	})
}

func (p *provider) client(q *queue) *recorded.Client {
	return recorded.New(p.l.w.operator.any(), q.recorder, q.name, "caller")
}

func (p *provider) add(q *queue) {
	var tasks []*v1.TaskSpec
	for range 3 {
		task := recorded.NewTask(32)
		task.FairnessKey = someKey()
		task.Priority = 1 + rand.Int32N(3)
		task.Cost = map[string]float64{"tokens": float64(tokensOf(task.Id))}
		tasks = append(tasks, task)
	}
	for try := 0; try < 5 && len(tasks) > 0; try++ {
		tasks, _ = p.client(q).Add(context.Background(), tasks) // Errors are in the history.
	}
}

// tokensOf derives the cost of a task from its ID. One in sixteen is dear.
func tokensOf(id string) int {
	n, _ := strconv.ParseUint(id[len(id)-2:], 16, 8) // An ID ends with hexadecimal digits.
	if n%16 == 0 {
		return quotaTokens / 8
	}
	return 2 * int(n)
}

// work is a worker with one place, which knows nothing of limits except for an occasional further call.
func (p *provider) work(q *queue) {
	for ctx := p.l.working; ctx.Err() == nil; {
		tasks, err := p.client(q).Poll(ctx, 1, 3*time.Second, leaseTime)
		if err != nil {
			recorded.Pause(ctx, tick)
		}
		for _, task := range tasks {
			leased := task.LeaseDeadline.AsTime().Add(-leaseTime)
			if time.Since(leased) < callMargin {
				p.call(tokensOf(task.Id))
				p.callAgain(q, task)
			}
		}
		for try := 0; try < 5 && len(tasks) > 0; try++ {
			tasks, _ = p.client(q).Complete(ctx, tasks) // Errors are in the history.
		}
	}
}

// callAgain makes a further call for some tasks. It waits so briefly that the answer, if there is one, is within the margin.
func (p *provider) callAgain(q *queue, task *v1.LeasedTask) {
	const tokens = 100
	if rand.IntN(4) > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), callMargin)
	defer cancel()
	answer, _ := p.l.w.operator.tasks().TakeCost(ctx, &v1.TakeCostRequest{ // After an error, there is no call.
		Queue: q.name, LeaseToken: task.LeaseToken, Cost: map[string]float64{"tokens": tokens}, Wait: durationpb.New(callMargin / 2),
	})
	if answer.GetTaken() {
		p.call(tokens)
	}
}

func (p *provider) call(tokens int) {
	now := process.Now()
	for len(p.window) > 0 && now-p.window[0].at >= quotaPeriod {
		p.window = p.window[1:]
	}
	p.window = append(p.window, providerCall{now, tokens})
	sum := 0
	for _, c := range p.window {
		sum += c.tokens
	}
	p.calls++
	p.open++
	if !p.lifted && (len(p.window) > quotaRequests || sum > quotaTokens || p.open > quotaOpenCalls) {
		p.l.w.fail(verdict.Safety, "the provider has had %d calls with %d tokens within %v, and %d are open", len(p.window), sum, quotaPeriod, p.open)
	}
	time.Sleep(between(5*time.Millisecond, 900*time.Millisecond))
	p.open--
}

// lift raises the limit far enough for the queues to empty in time.
func (p *provider) lift() {
	p.l.w.say("the provider has had %d calls", p.calls)
	if p.calls < quotaRequests/2 {
		p.l.w.fail(verdict.Liveness, "the limit has let only %d calls through", p.calls)
	}
	p.lifted = true
	p.l.putLimit(providerLimit, &v1.LimitConfig{Rates: rates(100*quotaRequests, 100*quotaTokens)})
}

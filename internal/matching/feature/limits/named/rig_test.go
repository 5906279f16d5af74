package named_test

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

func TestMain(m *testing.M) { matchingtest.Main(m) }

type cost = map[string]float64

func perMinute(name string, amount float64) *v1.LimitRate {
	return &v1.LimitRate{Name: name, Amount: amount, Per: durationpb.New(time.Minute)}
}

func quotas(requests, tokens float64) *v1.LimitConfig {
	return &v1.LimitConfig{Rates: []*v1.LimitRate{perMinute("requests", requests), perMinute("tokens", tokens)}}
}

// rig has the limit "provider", and workers that call a provider.
type rig struct {
	*matchingtest.Fixture
	*provider
	began   time.Time
	working context.Context
	workers *sync.WaitGroup
}

// withLimit runs a test with queues of four partitions that use a limit, and then checks their rows.
func withLimit(t *testing.T, config *v1.LimitConfig, queues []string, test func(rig)) {
	matchingtest.InBubble(t, func(t *testing.T) {
		runWith(matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, "")}), config, queues, test)
	})
}

func runWith(f *matchingtest.Fixture, config *v1.LimitConfig, queues []string, test func(rig)) {
	ctx, stop := context.WithCancel(f.Ctx)
	r := rig{f, &provider{}, time.Now(), ctx, &sync.WaitGroup{}}
	defer r.workers.Wait()
	defer stop()
	settings := &v1.QueueConfig{Partitions: 4, Breaker: new(true)}
	if config != nil {
		r.put(config)
		settings = &v1.QueueConfig{Partitions: 4, Limit: new("provider")}
	}
	for _, queue := range queues {
		f.CreateWith(queue, settings)
	}
	test(r)
	stop()
	r.workers.Wait()
	for _, queue := range queues {
		f.RequireSound(queue)
	}
}

func (r rig) put(config *v1.LimitConfig) *v1.PutLimitResponse {
	resp, err := r.PutLimit(r.Ctx, &v1.PutLimitRequest{Namespace: "default", Name: "provider", Config: config})
	require.NoError(r, err)
	return resp
}

func (r rig) status() *v1.LimitStatus {
	resp, err := r.GetLimit(r.Ctx, &v1.GetLimitRequest{Namespace: "default", Name: "provider"})
	require.NoError(r, err)
	return resp.GetLimit().GetStatus()
}

// add adds n tasks of a tenant, which cost some tokens each.
func (r rig) add(queue, tenant string, n int, tokens float64, change ...func(*v1.TaskSpec)) []*v1.TaskSpec {
	specs := matchingtest.SharedSpecs(n, tenant, 0)
	for _, s := range specs {
		if tokens > 0 {
			s.Cost = cost{"tokens": tokens}
			s.Headers = map[string]string{"tokens": strconv.Itoa(int(tokens))}
		}
		for _, f := range change {
			f(s)
		}
	}
	for chunk := range slices.Chunk(specs, 1000) {
		for _, result := range r.Add(queue, chunk...) {
			require.Nil(r, result.GetError())
		}
	}
	return specs
}

func urgent(s *v1.TaskSpec) { s.Priority = 1 }

// call is a request that has reached the provider.
type call struct {
	at            time.Time
	queue, tenant string
	ids           []string
	// tenants has one for each task, and tenant is the first.
	tenants []string
	tokens  float64
	failed  bool
}

type provider struct {
	mu             sync.Mutex
	calls          []call
	open, mostOpen int
	down           atomic.Bool
}

func (p *provider) begin(c call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls = append(p.calls, c)
	p.open++
	p.mostOpen = max(p.mostOpen, p.open)
}

func (p *provider) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open--
}

// since returns the calls from a time on that keep accepts.
func (p *provider) since(from time.Time, keep ...func(call) bool) []call {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.calls), func(c call) bool { return c.at.Before(from) || (len(keep) > 0 && !keep[0](c)) })
}

func of(tenant string) func(call) bool { return func(c call) bool { return c.tenant == tenant } }

func total(calls []call) (tasks int, tokens float64) {
	for _, c := range calls {
		tasks += len(c.ids)
		tokens += c.tokens
	}
	return tasks, tokens
}

// requireWithin checks both quotas over a sliding minute.
func (r rig) requireWithin(requests int, tokens float64) {
	calls := r.since(r.began)
	first, sum := 0, 0.0
	for i, c := range calls {
		for sum += c.tokens; c.at.Sub(calls[first].at) >= time.Minute; first++ {
			sum -= calls[first].tokens
		}
		require.LessOrEqual(r, i-first+1, requests, "at %v", c.at.Sub(r.began))
		require.LessOrEqual(r, sum, tokens, "at %v", c.at.Sub(r.began))
	}
}

// worker describes some that are alike.
type worker struct {
	queue        string
	count, batch int
	took         time.Duration
	kinds        []string
}

// work starts workers with one place each. A task whose payload is "bad" fails.
func (r rig) work(w worker) {
	for range cmp.Or(w.count, 8) {
		r.workers.Go(func() {
			for r.working.Err() == nil {
				req := matchingtest.PollRequest(w.queue, 1, 20*time.Second)
				req.Kinds, req.OnlyKinds = w.kinds, w.kinds != nil
				if w.batch > 0 {
					req.Batches = map[string]int32{matchingtest.Spec("").GetKind(): int32(w.batch)}
				}
				resp, err := r.PollTasks(r.working, req)
				if err != nil {
					pace.Sleep(r.working, 100*time.Millisecond)
				} else if len(resp.GetTasks()) > 0 {
					r.handle(w, resp.GetTasks())
				}
			}
		})
	}
}

func (r rig) handle(w worker, tasks []*v1.LeasedTask) {
	c := call{at: time.Now(), queue: w.queue, tenant: tasks[0].GetFairnessKey(), failed: r.down.Load()}
	for _, t := range tasks {
		assert.Equal(r, tasks[0].GetBatch(), t.GetBatch())
		c.ids = append(c.ids, t.GetId())
		c.tenants = append(c.tenants, t.GetFairnessKey())
		c.tokens += tokensOf(t)
		c.failed = c.failed || string(t.GetPayload()) == "bad"
	}
	r.begin(c)
	time.Sleep(cmp.Or(w.took, 200*time.Millisecond))
	r.end()
	done := &v1.CompleteTasksRequest{Namespace: "default", Queue: w.queue}
	failed := &v1.FailTasksRequest{Namespace: "default", Queue: w.queue}
	for _, t := range tasks {
		done.LeaseTokens = append(done.LeaseTokens, t.GetLeaseToken())
		failed.Failures = append(failed.Failures, &v1.FailTasksRequest_Failure{LeaseToken: t.GetLeaseToken(), Error: "500"})
	}
	// After an error, the leases expire.
	if c.failed {
		_, _ = r.FailTasks(r.Ctx, failed)
	} else {
		_, _ = r.CompleteTasks(r.Ctx, done)
	}
}

func tokensOf(t *v1.LeasedTask) float64 {
	tokens, _ := strconv.Atoi(t.GetHeaders()["tokens"])
	return float64(tokens)
}

// await returns how long it takes until a condition holds.
func (r rig) await(limit time.Duration, holds func() bool) time.Duration {
	r.Helper()
	began := time.Now()
	for !holds() {
		require.Less(r, time.Since(began), limit, "%v", r.byTenant())
		time.Sleep(20 * time.Millisecond)
	}
	return time.Since(began)
}

func (r rig) byTenant() map[string]int {
	counts := map[string]int{}
	for _, c := range r.since(r.began) {
		for _, tenant := range c.tenants {
			counts[tenant]++
		}
	}
	return counts
}

// served returns how long it takes until so many tasks of a tenant have reached the provider.
func (r rig) served(tenant string, n int, limit time.Duration) time.Duration {
	r.Helper()
	return r.await(limit, func() bool { return r.byTenant()[tenant] >= n })
}

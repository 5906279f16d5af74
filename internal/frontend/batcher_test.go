package frontend_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// turnstile is a backend with batchers, whose requests wait until the test ends them.
type turnstile struct {
	frontend.Backend
	requests chan *heldAdd
}

type heldAdd struct {
	*v1.AddTasksRequest
	ctx context.Context
	end chan error
}

func (*turnstile) BatchPartition(_, queue string, _ *v1.TaskSpec) (int32, bool) {
	return 0, queue != "apart"
}

func (b *turnstile) AddTasks(ctx context.Context, req *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	held := &heldAdd{req, ctx, make(chan error)}
	b.requests <- held
	select {
	case err := <-held.end:
		if err != nil {
			return nil, err
		}
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	resp := &v1.AddTasksResponse{}
	for _, t := range req.Tasks {
		if t.Kind == "panic" {
			panic("as asked")
		}
		resp.Results = append(resp.Results, &v1.AddTasksResponse_Result{Id: t.Id})
	}
	return resp, nil
}

// arrived returns the requests that have reached the backend, once nothing moves any more.
func (b *turnstile) arrived() (all []*heldAdd) {
	for synctest.Wait(); len(b.requests) > 0; {
		all = append(all, <-b.requests)
	}
	return all
}

// pendingAdd is an add in progress, made with or without a goroutine.
type pendingAdd struct {
	task *v1.TaskSpec
	done chan struct{}
	id   string
	err  error
}

func (p *pendingAdd) Added(r *v1.AddTasksResponse_Result, _ *v1.NodeHint, err error) {
	p.id, p.err = r.GetId(), err
	close(p.done)
}

type beginAdd func(ctx context.Context, queue string, task *v1.TaskSpec) *pendingAdd

// ahead is how many adds go to the backend at once without holding up their batcher.
const ahead = 7

// withBatchers runs a test for both ways to add. The batcher of the queue "q" is so busy that one more request holds it up.
func withBatchers(t *testing.T, limits func(*api.Limits), test func(*testing.T, *turnstile, beginAdd)) {
	for name, start := range map[string]bool{"AddTasks": false, "StartAdd": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := &turnstile{requests: make(chan *heldAdd, 100)}
				f := newFrontend(t, b, limits)
				add := func(ctx context.Context, queue string, task *v1.TaskSpec) *pendingAdd {
					defer synctest.Wait()
					p := &pendingAdd{task: task, done: make(chan struct{})}
					a := &frontend.Add{Request: v1.AddTasksRequest{Queue: queue, Tasks: []*v1.TaskSpec{task}}, Caller: p}
					if !start || !f.StartAdd(ctx, a, 0) {
						go func() {
							if resp, err := f.AddTasks(ctx, &a.Request); err != nil {
								p.Added(nil, nil, err)
							} else {
								p.Added(resp.Results[0], nil, reason.FromItem(resp.Results[0].Error))
							}
						}()
					}
					return p
				}
				ctx, leave := context.WithCancel(t.Context())
				for range ahead {
					add(ctx, "q", plain())
				}
				require.Len(t, b.arrived(), ahead, "a few adds do not wait for each other")
				test(t, b, add)
				leave()
				time.Sleep(time.Second)
				synctest.Wait()
				require.Zero(t, f.InFlight())
			})
		})
	}
}

func plain() *v1.TaskSpec { return &v1.TaskSpec{Kind: "k"} }

func TestBatchers_addsThatArriveDuringARequestShareTheNextOne(t *testing.T) {
	withBatchers(t, func(l *api.Limits) { l.BatchItems = 3 }, func(t *testing.T, b *turnstile, add beginAdd) {
		var adds []*pendingAdd
		for range 6 {
			adds = append(adds, add(t.Context(), "q", plain()))
		}
		first := b.arrived()
		require.Len(t, first, 1)
		require.Len(t, first[0].Tasks, 1)
		first[0].end <- nil
		rest := b.arrived()
		require.Len(t, rest, 2, "a full request does not hold up the batcher")
		require.ElementsMatch(t, []int{3, 2}, []int{len(rest[0].Tasks), len(rest[1].Tasks)})
		for _, p := range adds[1:] {
			require.Empty(t, p.id, "answered before the backend was done")
		}
		rest[0].end <- nil
		rest[1].end <- nil
		for _, p := range adds {
			<-p.done
			require.NoError(t, p.err)
			require.Equal(t, p.task.Id, p.id)
		}
	})
}

func TestBatchers_whatCouldHarmOthersGoesAlone(t *testing.T) {
	withBatchers(t, nil, func(t *testing.T, b *turnstile, add beginAdd) {
		ctx := t.Context()
		add(ctx, "q", plain())
		add(ctx, "other", plain())
		add(ctx, "apart", plain())
		add(ctx, "apart", plain())
		add(ctx, "q", &v1.TaskSpec{Kind: "k", BatchSize: 1})
		add(ctx, "q", &v1.TaskSpec{Kind: "k", Unique: &v1.Unique{Value: "u"}})
		add(ctx, "q", &v1.TaskSpec{Kind: "k", Payload: make([]byte, 100<<10)})
		invalid := add(ctx, "q", &v1.TaskSpec{Kind: "k", Priority: 9})
		require.Equal(t, reason.InvalidPriority, reason.Of(invalid.err))
		all := b.arrived()
		require.Len(t, all, 7)
		for _, req := range all {
			req.end <- nil
		}
	})
}

func TestBatchers_aRefusedKeyFailsOnlyItsOwnAdd(t *testing.T) {
	tooManyKeys := reason.New(codes.ResourceExhausted, reason.Overloaded, nil, "too many keys")
	withBatchers(t, nil, func(t *testing.T, b *turnstile, add beginAdd) {
		add(t.Context(), "q", plain())
		outcomes := map[string]error{"": nil, "known": nil, "new": tooManyKeys}
		var adds []*pendingAdd
		for key := range outcomes {
			adds = append(adds, add(t.Context(), "q", &v1.TaskSpec{Kind: "k", Key: key}))
		}
		b.arrived()[0].end <- nil
		shared := b.arrived()[0]
		require.Len(t, shared.Tasks, 3)
		shared.end <- tooManyKeys
		for _, alone := range b.arrived() {
			alone.end <- outcomes[alone.Tasks[0].Key]
		}
		for _, p := range adds {
			<-p.done
			require.Equal(t, reason.Of(outcomes[p.task.Key]), reason.Of(p.err))
		}
	})
}

func TestBatchers_aFailedRequestFailsAllItsCallers(t *testing.T) {
	for want, err := range map[string]error{reason.DiskFull: reason.New(codes.ResourceExhausted, reason.DiskFull, nil, "full"), reason.Internal: nil} {
		withBatchers(t, nil, func(t *testing.T, b *turnstile, add beginAdd) {
			add(t.Context(), "q", plain())
			adds := []*pendingAdd{add(t.Context(), "q", plain()), add(t.Context(), "q", &v1.TaskSpec{Kind: "panic"})}
			b.arrived()[0].end <- nil
			b.arrived()[0].end <- err
			for _, p := range adds {
				<-p.done
				require.Equal(t, want, reason.Of(p.err))
			}
			add(t.Context(), "q", plain())
			b.arrived()[0].end <- nil
		})
	}
}

func TestBatchers_aStuckRequestGivesWayAndEndsWithItsLastCaller(t *testing.T) {
	withBatchers(t, nil, func(t *testing.T, b *turnstile, add beginAdd) {
		first := add(t.Context(), "q", plain())
		var leave [3]context.CancelFunc
		var adds [3]*pendingAdd
		for i := range adds {
			var ctx context.Context
			ctx, leave[i] = context.WithCancel(t.Context())
			defer leave[i]()
			adds[i] = add(ctx, "q", plain())
		}
		stuck := b.arrived()[0]
		leave[0]()
		time.Sleep(time.Second)
		next := b.arrived()[0]
		require.Equal(t, []*v1.TaskSpec{adds[1].task, adds[2].task}, next.Tasks)
		leave[1]()
		synctest.Wait()
		require.NoError(t, next.ctx.Err())
		leave[2]()
		for _, p := range adds {
			<-p.done
			require.Equal(t, reason.RequestCancelled, reason.Of(p.err))
		}
		<-first.done
		require.Equal(t, reason.DeadlineExceeded, reason.Of(first.err))
		<-stuck.ctx.Done()
	})
}

func TestBatchers_callsInProgressStayLimited(t *testing.T) {
	withBatchers(t, func(l *api.Limits) { l.InFlightRequests = ahead + 2 }, func(t *testing.T, b *turnstile, add beginAdd) {
		add(t.Context(), "q", plain())
		add(t.Context(), "q", plain())
		require.Equal(t, reason.Overloaded, reason.Of(add(t.Context(), "q", plain()).err))
		b.arrived()[0].end <- nil
		b.arrived()[0].end <- nil
	})
}

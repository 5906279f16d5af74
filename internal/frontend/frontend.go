package frontend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
)

// Options configures a Frontend.
type Options struct {
	// Backend does the work. Required.
	Backend Backend
	// Namespaces gets the checked calls of NamespaceService. If it is nil, they are answered with UNIMPLEMENTED.
	Namespaces v1.NamespaceServiceServer
	// Limits; the zero value means api.DefaultLimits.
	Limits api.Limits
	// Node is the name of the node in its cluster, if it has one.
	Node string
	// StoreID returns the ID of the store, which may be empty unless assign is set. Optional.
	StoreID func(ctx context.Context, assign bool) (string, error)
	// Development is set for `switchyard dev`.
	Development bool
	// Level is the feature level, above which features are refused; nil for the newest.
	Level *feature.Gate
	// Identify returns who makes a call, access.Everybody when nobody has to say it, or an error.
	// With nil, everybody may do everything.
	Identify func(context.Context) (*access.Identity, error)
	// AdminOnly returns an error unless a call arrived where operators are served. Required with Identify.
	AdminOnly func(context.Context) error
	// Reserved reports whether a call may use the room that is kept for operators beyond the limits
	// on calls in progress. Optional.
	Reserved func(context.Context) bool
	// Audit is told of calls that are refused or change queues, and returns a function that takes
	// their outcome. Optional.
	Audit func(ctx context.Context, who *access.Identity, method string, req any) func(error)
	// ClusterTime is the wall clock; nil for the machine's.
	ClusterTime *clustertime.Clock
	// Clock is set for a server for tests.
	Clock TestClock
	// Logger gets faults of the server; nil discards them.
	Logger *slog.Logger
	// Registerer gets the metrics; nil means a registry of the frontend's own.
	Registerer prometheus.Registerer
}

// Frontend implements the services of the API. It is safe for concurrent use.
type Frontend struct {
	v1.UnimplementedTaskServiceServer
	v1.UnimplementedQueueServiceServer
	v1.UnimplementedCallServiceServer
	v1.UnimplementedStepServiceServer
	v1.UnimplementedScheduleServiceServer
	v1.UnimplementedNamespaceServiceServer
	v1.UnimplementedServerServiceServer

	node       string
	storeID    func(context.Context, bool) (string, error)
	dev        bool
	startedAt  time.Time
	level      *feature.Gate
	clock      TestClock
	wall       *clustertime.Clock
	namespaces v1.NamespaceServiceServer
	adminOnly  func(context.Context) error
	reserved   func(context.Context) bool

	backend     Backend
	batchRouter BatchRouter // nil if the backend is none
	batchers    batchers
	identify    func(context.Context) (*access.Identity, error)
	audit       func(context.Context, *access.Identity, string, any) func(error)
	limits      atomic.Pointer[limits]
	logger      *slog.Logger
	metrics     *metrics

	requests atomic.Int64
	polls    atomic.Int64
	bytes    atomic.Int64

	// unavailable is why no call is taken, nil when calls are taken.
	unavailable atomic.Pointer[reason.Error]
	draining    context.Context
	drain       context.CancelFunc
}

// New makes a frontend. It needs no stopping.
func New(o Options) (*Frontend, error) {
	if o.Backend == nil {
		return nil, errors.New("frontend: no backend")
	}
	if o.Limits == (api.Limits{}) {
		o.Limits = api.DefaultLimits()
	}
	if err := o.Limits.Validate(); err != nil {
		return nil, fmt.Errorf("frontend: limits: %w", err)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Registerer == nil {
		o.Registerer = prometheus.NewRegistry()
	}
	f := &Frontend{backend: o.Backend, node: o.Node, storeID: o.StoreID, dev: o.Development, startedAt: time.Now(), level: o.Level, clock: o.Clock, wall: o.ClusterTime,
		identify: o.Identify, adminOnly: o.AdminOnly, reserved: o.Reserved, audit: o.Audit, logger: o.Logger}
	f.batchRouter, _ = o.Backend.(BatchRouter)
	f.batchers.busy = map[batcherKey]*batcher{}
	f.SetLimits(o.Limits)
	if f.namespaces = o.Namespaces; f.namespaces == nil {
		f.namespaces = v1.UnimplementedNamespaceServiceServer{}
	}
	f.draining, f.drain = context.WithCancel(context.Background())
	m, err := newMetrics(o.Registerer, f)
	if err != nil {
		return nil, fmt.Errorf("frontend: metrics: %w", err)
	}
	f.metrics = m
	return f, nil
}

// Limits returns the limits in force.
func (f *Frontend) Limits() api.Limits { return f.limits.Load().Limits }

// SetLimits replaces the limits, which must be valid.
func (f *Frontend) SetLimits(l api.Limits) {
	f.limits.Store(&limits{l, f.level, f.wall, f.clock.Clock})
}

// SetUnavailable makes every later call fail with err, nil takes calls again.
// Calls in progress are not touched.
func (f *Frontend) SetUnavailable(err error) { f.unavailable.Store(reason.From(err)) }

// Drain ends all polls, now and later, with SHUTTING_DOWN. Other calls go on,
// so that workers can still hand in what they have done.
func (f *Frontend) Drain() { f.drain() }

// Draining returns a channel that Drain closes.
func (f *Frontend) Draining() <-chan struct{} { return f.draining.Done() }

// InFlight returns the number of calls in progress, polls included.
func (f *Frontend) InFlight() int64 { return f.requests.Load() + f.polls.Load() }

// The methods of the hot path are looked up once.
var (
	mAddTasks       = method.Named(v1.TaskService_AddTasks_FullMethodName)
	mPollTasks      = method.Named(v1.TaskService_PollTasks_FullMethodName)
	mCompleteTasks  = method.Named(v1.TaskService_CompleteTasks_FullMethodName)
	mFailTasks      = method.Named(v1.TaskService_FailTasks_FullMethodName)
	mExtendLeases   = method.Named(v1.TaskService_ExtendLeases_FullMethodName)
	mReleaseTasks   = method.Named(v1.TaskService_ReleaseTasks_FullMethodName)
	mReportProgress = method.Named(v1.TaskService_ReportProgress_FullMethodName)
	mWatchLeases    = method.Named(v1.TaskService_WatchLeases_FullMethodName)
	mAwaitTasks     = method.Named(v1.TaskService_AwaitTasks_FullMethodName)
	mAddAndAwait    = method.Named(v1.TaskService_AddAndAwait_FullMethodName)
	mRecordSteps    = method.Named(v1.StepService_RecordSteps_FullMethodName)
	mAppendLogs     = method.Named(v1.StepService_AppendLogs_FullMethodName)
	mReadLog        = method.Named(v1.StepService_ReadLog_FullMethodName)
	mWriteStreams   = method.Named(v1.StepService_WriteStreams_FullMethodName)
	mReadStream     = method.Named(v1.StepService_ReadStream_FullMethodName)
	mPollCalls      = method.Named(v1.CallService_PollCalls_FullMethodName)
	mAnswerCalls    = method.Named(v1.CallService_AnswerCalls_FullMethodName)
	mCall           = method.Named(v1.CallService_Call_FullMethodName)
)

// call is one call in progress.
type call struct {
	f       *Frontend
	method  *method.Method
	counter *atomic.Int64 // the one that counts it; nil when it was not admitted
	start   time.Time
	bytes   int64
	cancel  context.CancelFunc
	// identity is who makes the call. It is nil when the caller is not known.
	identity *access.Identity
	audit    func(error) // takes the outcome; nil for most calls
}

// begin admits a call or returns why not. Its caller defers end in either case.
// The context that it returns has a deadline, except for polls, which end with
// their wait.
func (f *Frontend) begin(ctx context.Context, m *method.Method, req any) (context.Context, call, error) {
	c := call{f: f, method: m, start: time.Now()}
	if err := c.admit(ctx, req); err != nil {
		return ctx, c, err
	}
	waits := m.Is(method.Waits)
	if waits && c.identity.Valid != nil {
		// Who is revoked gets no more tasks, not even from a poll that is waiting.
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		stop := context.AfterFunc(c.identity.Valid, cancel)
		c.cancel = func() { stop(); cancel() }
	} else if m.Is(method.Poll) && !c.identity.Expires.IsZero() {
		ctx, c.cancel = context.WithTimeout(ctx, c.identity.Expires.Sub(f.wall.Now()))
	}
	if !waits {
		if _, ok := ctx.Deadline(); !ok {
			ctx, c.cancel = context.WithTimeout(ctx, f.limits.Load().RequestTimeout)
		}
	}
	return ctx, c, nil
}

// admit checks the caller's rights, and counts the call as in progress if there is room.
func (c *call) admit(ctx context.Context, req any) (err error) {
	f, m := c.f, c.method
	c.identity, err = f.authorize(ctx, m, req)
	if f.audit != nil && (audit.Refusal(err) || err == nil && m.Changes()) {
		c.audit = f.audit(ctx, c.identity, m.Short, req)
	}
	if err != nil {
		return err
	}
	if e := f.unavailable.Load(); e != nil {
		return e
	}
	if err := ctx.Err(); err != nil {
		return ended(err)
	}
	counter, limit, what := &f.requests, int64(f.limits.Load().InFlightRequests), "requests"
	if m.Is(method.Waits) {
		counter, limit, what = &f.polls, int64(f.limits.Load().InFlightPolls), "polls"
	}
	if m == mAwaitTasks || m == mAddAndAwait {
		limit -= limit / 4 // Without room for the polls of workers, they would wait for nothing.
	}
	if n := counter.Add(1); n > limit && n > limit+f.reserve(ctx) {
		counter.Add(-1)
		return overloaded("in_flight_"+what, limit, "the node has reached its limit of %d %s in progress; retry later", limit, what)
	}
	c.counter = counter
	return nil
}

// reservedCalls is how far operators may exceed the limits on calls in progress.
const reservedCalls = 256

func (f *Frontend) reserve(ctx context.Context) int64 {
	if f.reserved != nil && f.reserved(ctx) {
		return reservedCalls
	}
	return 0
}

// hold counts bytes as in progress until the call ends.
func (c *call) hold(n int64) error {
	limit := c.f.limits.Load().InFlightBytes
	if c.f.bytes.Add(n) > limit {
		c.f.bytes.Add(-n)
		return overloaded("in_flight_bytes", limit, "the node has reached its limit of %d bytes of tasks being stored; retry later", limit)
	}
	c.bytes = n
	return nil
}

// end closes a call: it is deferred with the address of the call's error. A
// panic in the call becomes an INTERNAL error.
func (c *call) end(err *error) {
	if p := recover(); p != nil {
		*err = c.f.panicked(c.method, p)
	}
	if c.cancel != nil {
		c.cancel()
	}
	if c.bytes != 0 {
		c.f.bytes.Add(-c.bytes)
	}
	if c.counter != nil {
		c.counter.Add(-1)
	}
	if c.audit != nil {
		c.audit(*err)
	}
	took := time.Since(c.start)
	if *err == nil {
		c.f.metrics.observe(c.method, took, codes.OK, "")
		return
	}
	e := reason.From(*err)
	if e.Code() == codes.Internal || e.Code() == codes.Unknown {
		c.f.logger.Error("call failed", "method", c.method.Short, "err", *err)
	}
	c.f.metrics.observe(c.method, took, e.Code(), e.Reason())
	*err = e
}

func (f *Frontend) panicked(m *method.Method, p any) error {
	f.logger.Error("call panicked", "method", m.Short, "panic", p, "stack", string(debug.Stack()))
	return reason.New(codes.Internal, reason.Internal, nil, "internal error in %s; see the server's log", m.Short)
}

// serve checks a request, passes it to the backend and redacts the response. Polls and batches have their own paths.
func serve[Req, Resp any](ctx context.Context, f *Frontend, name string, req *Req,
	backend func(context.Context, *Req) (*Resp, error), check func() error,
) (resp *Resp, err error) {
	m := method.Named(name)
	ctx, c, err := f.begin(ctx, m, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if err := check(); err != nil {
		return nil, err
	}
	if m.Is(method.Viewer) {
		ctx = access.WithViewer(ctx, c.identity)
	}
	if r, ok := any(req).(*v1.ListTasksRequest); ok && !c.identity.May(access.Payloads, r.Namespace, r.Queue) {
		// Payloads that are hidden afterwards would still end the page early, which tells their sizes.
		r.IncludePayloads = false
	}
	resp, err = backend(ctx, req)
	if err == nil && c.identity != access.Everybody {
		namespace, queue := addressOf(req)
		m.Redact.Apply(c.identity, namespace, queue, resp)
	}
	return resp, err
}

// items records the size of a batch.
func (c *call) items(n int) { c.f.metrics.items[c.method.Index].Observe(float64(n)) }

func overloaded(setting string, limit int64, format string, args ...any) error {
	return reason.New(codes.ResourceExhausted, reason.Overloaded,
		map[string]string{"setting": setting, "limit": strconv.FormatInt(limit, 10)}, format, args...)
}

// ended is the error of a call whose context is over.
func ended(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return reason.New(codes.DeadlineExceeded, reason.DeadlineExceeded, nil, "the request's deadline has passed")
	}
	return reason.New(codes.Canceled, reason.RequestCancelled, nil, "the caller cancelled the request")
}

package server

import (
	"context"
	"net"
	"path"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/externalscaler"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/budget"
	"github.com/switchyard-dev/switchyard/internal/budget/weigh"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/link"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/port"
)

const (
	// strangerBytes is the memory, with its garbage, that a connection can take beyond its account before it has shown a credential.
	strangerBytes = 128 << 10
	// minStrangers is how many such connections may be open however small the budget is, and at the port for other nodes.
	minStrangers = 512
)

// watchMemory returns a budget for each listener, whose timeouts apply until stop is called.
func (s *Server) watchMemory() (pools []*budget.Pool, stop func()) {
	c := s.config.Connections
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	for _, l := range s.listeners {
		o := budget.Options{
			NodeBytes: c.MemoryBytes, ConnectionBytes: c.MemoryBytesEach, Timeout: c.TransferTimeout, RefusalsPerSecond: c.RefusalsPerSecond,
			Logger: s.logger, Registerer: s.registry,
		}
		if l.reserved || l.console {
			// The metrics describe the public address only.
			o.NodeBytes, o.Registerer = c.MemoryBytes/adminMemoryShare, prometheus.NewRegistry()
		}
		pool := budget.NewPool(o)
		watching.Go(func() { pool.Watch(ctx) })
		pools = append(pools, pool)
	}
	return pools, func() { cancel(); watching.Wait() }
}

// countWaste counts a call that handled n bytes against its client, if err says that it should not have been made. A store that is
// busy or has failed is no reason to slow a client down. Refusals for lack of memory are counted where they are made.
func countWaste(ctx context.Context, err error, n int) {
	if err == nil {
		return
	}
	e := reason.From(err)
	if audit.Refusal(err) || e.Code() == codes.InvalidArgument || e.Reason() == reason.QuotaExceeded {
		originOf(ctx).account.Waste(n)
	}
}

// healthBytes limits the requests of health checks, which anybody may send.
const healthBytes = 1 << 10

// scalerBytes limits the requests of KEDA. They are read before their caller is known, because they may contain its key.
const scalerBytes = 16 << 10

// pollBytes limits the request of a poll. A poll holds its memory while it waits, so padded ones could use up the budget.
func pollBytes(l *api.Limits) int {
	return min(l.RequestBytes, 2<<10+2*(l.NameBytes+l.IdentityBytes)+api.MaxPollKindBytes+4*api.MaxPollKinds)
}

// cost says how the calls of a method count against the memory budget.
type cost struct {
	limits   api.Limits
	request  *weigh.Shape
	response int // see responseBytes
}

// costOf returns the cost of a registered method by its full name, "/service/method".
func costOf(method string, limits api.Limits) *cost {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(method[1:], "/", ".")))
	if err != nil {
		panic("server: " + method + " has no descriptor: " + err.Error())
	}
	switch {
	case isHealth(method):
		limits.RequestBytes = healthBytes
	case isScaler(method):
		limits.RequestBytes = scalerBytes
	case method == v1.TaskService_PollTasks_FullMethodName, method == v1.CallService_PollCalls_FullMethodName:
		limits.RequestBytes = pollBytes(&limits)
	case !ofFrontend(method):
		// The lists in operators' calls are not batches of tasks, so a low limit for those must not affect them.
		limits.BatchItems = max(limits.BatchItems, api.DefaultLimits().BatchItems)
	}
	return &cost{limits, weigh.ShapeOf(d.(protoreflect.MethodDescriptor).Input()), responseBytes(method, &limits)}
}

func isHealth(method string) bool { return strings.HasPrefix(method, "/grpc.health.") }

func isScaler(method string) bool { return strings.HasPrefix(method, "/externalscaler.") }

// ofFrontend returns whether the frontend serves a method.
func ofFrontend(method string) bool {
	service, _, _ := strings.Cut(method[1:], "/")
	return service == v1.TaskService_ServiceDesc.ServiceName || service == v1.QueueService_ServiceDesc.ServiceName ||
		service == v1.CallService_ServiceDesc.ServiceName || service == v1.NamespaceService_ServiceDesc.ServiceName ||
		service == v1.ScheduleService_ServiceDesc.ServiceName || service == v1.ServerService_ServiceDesc.ServiceName
}

const (
	// fanOutBytes is the room for a queue's row with all its fairness keys, and for the goroutines that ask its partitions.
	fanOutBytes = 256 << 10
	// pollerBytes is the memory of a described poller without its identity.
	pollerBytes = 128
	// historyBytes is the memory of the last hour of a queue, on its way from the keeper and in the response.
	historyBytes = 32 << 10
)

// responseBytes returns the room that a call needs in advance because it gathers much more than its request has.
// Calls that wait get theirs later, from admitAnswer.
func responseBytes(method string, l *api.Limits) int {
	switch method {
	case v1.TaskService_GetTask_FullMethodName:
		return l.PayloadBytes
	case v1.TaskService_ListTasks_FullMethodName:
		return 2*(api.PageBytes+l.PayloadBytes) + fanOutBytes // as the store returns them, and decoded
	case v1.TaskService_ExplainTask_FullMethodName:
		// The task is read with its payload, and each partition answers with a summary.
		return l.PayloadBytes + api.PageBytes
	case v1.QueueService_ListDeadTasks_FullMethodName, v1.QueueService_RedriveDeadTasks_FullMethodName:
		return 2*api.PageBytes + l.PayloadBytes
	case v1.ScheduleService_GetSchedule_FullMethodName, v1.ScheduleService_PauseSchedule_FullMethodName,
		v1.ScheduleService_ResumeSchedule_FullMethodName, v1.ScheduleService_RunSchedule_FullMethodName:
		return 2 * l.PayloadBytes // stored and decoded
	case v1.ScheduleService_ListSchedules_FullMethodName:
		return 2 * (api.PageBytes + l.PayloadBytes)
	case v1.QueueService_UpdateTasks_FullMethodName, v1.QueueService_ListOperations_FullMethodName:
		return 3*api.PageBytes + fanOutBytes // all operations that a queue remembers
	case v1.QueueService_GetOperation_FullMethodName, v1.QueueService_StopOperation_FullMethodName:
		return fanOutBytes
	// A forecast needs more than this, but a node makes only a few at a time.
	case v1.QueueService_ExplainQueue_FullMethodName, v1.QueueService_GetQueueHistory_FullMethodName,
		externalscaler.ExternalScaler_IsActive_FullMethodName, externalscaler.ExternalScaler_GetMetricSpec_FullMethodName, externalscaler.ExternalScaler_GetMetrics_FullMethodName:
		return fanOutBytes + historyBytes
	case v1.QueueService_ListQueueHistories_FullMethodName:
		return 4*fanOutBytes + api.ListedHistories*historyBytes
	case v1.QueueService_ListErrorGroups_FullMethodName:
		return 2*api.PageBytes + errorgroup.TallyBytes + fanOutBytes // one step of the search, and the groups
	case v1.QueueService_UpdateErrorGroup_FullMethodName:
		return fanOutBytes
	case v1.QueueService_ListQueues_FullMethodName:
		return 2*api.PageBytes + fanOutBytes
	case v1.QueueService_DescribeQueue_FullMethodName:
		// A poller is listed for its partition and for the queue.
		return api.PageBytes + 2*api.DescribedPollers*(pollerBytes+l.IdentityBytes) + 2*api.DescribedKindBytes + queues.FairnessCountBytes
	case v1.NamespaceService_ListNamespaces_FullMethodName, v1.NamespaceService_DescribeNamespace_FullMethodName,
		v1.NamespaceService_DeleteNamespace_FullMethodName:
		return api.PageBytes
	case v1.QueueService_UpdateQueue_FullMethodName, v1.QueueService_DeleteQueue_FullMethodName, v1.QueueService_PurgeQueue_FullMethodName,
		v1.QueueService_PauseQueue_FullMethodName, v1.QueueService_ResumeQueue_FullMethodName, v1.QueueService_EndWorkerPolls_FullMethodName:
		return fanOutBytes
	}
	return 0
}

// screen refuses a caller without a valid credential, whose request is not worth reading. The frontend checks the rights of the
// others, because it needs the request for that.
func (g gate) screen(ctx context.Context, method string) error {
	_, err := g.identify(ctx)
	if audit.Refusal(err) {
		g.auditCall(ctx, nil, method, nil)(err)
	}
	return err
}

// knows lets a caller in if that needs no lookup.
func (g gate) knows(ctx context.Context) bool {
	if g.keys != nil && !g.keys.HasRead() {
		return false
	}
	from := originOf(ctx)
	id, err := g.recognize(ctx, from, false)
	if err == nil {
		from.trust(id)
	}
	return err == nil
}

// mayWait reports whether the gate may have to ask the store or the issuer about a caller whom it does not know.
func (g gate) mayWait(ctx context.Context) bool {
	secret, _ := bearer(ctx)
	return !g.keys.HasRead() || g.isToken(secret) || claimedKey(ctx) != ""
}

// admitWork holds the memory for a request and its response, or returns why the request must not be decoded.
func admitWork(a *budget.Account, w weigh.Weight, response int) (budget.Hold, error) {
	if err := w.Check(); err != nil {
		return budget.Hold{}, err
	}
	hold, err := a.Work(w.Bytes() + response)
	if err != nil {
		a.Waste(w.Bytes())
	}
	return hold, err
}

// linkMeter counts the memory of a connection of package link.
type linkMeter struct {
	*port.Conn
	gate gate
}

// meterLink implements link.ServerOptions.Meter.
func (g gate) meterLink(c net.Conn) link.Meter { return linkMeter{c.(*port.Conn), g} }

// Receive implements link.Meter.
func (m linkMeter) Receive(ctx context.Context, method string, n int) (func(), error) {
	if err := m.gate.screen(ctx, path.Base(method)); err != nil {
		countWaste(ctx, err, n)
		return nil, err
	}
	hold, err := m.Account().Receive(n)
	return hold.Release, err
}

// Keep implements link.Meter.
func (m linkMeter) Keep(n int) func() {
	hold := m.Account().Keep(n)
	return hold.Release
}

// Waste implements link.Meter.
func (m linkMeter) Waste(n int) { m.Account().Waste(n) }

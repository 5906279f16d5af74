package server

import (
	"errors"
	"io"
	"net/http"
	"path"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/budget"
	"github.com/switchyard-dev/switchyard/internal/budget/weigh"
	"github.com/switchyard-dev/switchyard/internal/port"
)

// admitBody reads the body of a request if there is room for it, and holds the memory that its call needs.
func admitBody(w http.ResponseWriter, r *http.Request, limits *api.Limits) (body []byte, work budget.Hold, err error) {
	// Bytes in JSON are base64, 4 for 3.
	most := limits.RequestBytes
	limit := int64(most)/3*4 + 64<<10
	if strings.HasSuffix(r.URL.Path, ":poll") {
		most = pollBytes(limits)
		limit = int64(most)
	}
	account, source := originOf(r.Context()).account, http.MaxBytesReader(w, r.Body, limit)
	refuse := func(err error) ([]byte, budget.Hold, error) {
		// Many clients read the response only after they have sent the whole request.
		if r.Header.Get("Expect") == "" {
			_, _ = io.Copy(io.Discard, source)
		}
		return nil, budget.Hold{}, err
	}
	if r.ContentLength > limit {
		account.Waste(int(limit))
		return refuse(requestTooLarge(most))
	}
	var transfer budget.Hold
	defer transfer.Release()
	// The spare byte lets the last read find the end. A body of unknown length grows until it fits.
	for size := max(r.ContentLength+1, 512); err == nil; size = min(4*size, limit+1) {
		transfer.Release()
		if transfer, err = account.Receive(int(size)); err != nil {
			return refuse(err)
		}
		body = append(make([]byte, 0, size), body...)
		for n := 0; err == nil && len(body) < cap(body); body = body[:len(body)+n] {
			n, err = source.Read(body[len(body):cap(body)])
		}
	}
	if _, tooLong := errors.AsType[*http.MaxBytesError](err); tooLong {
		account.Waste(int(limit))
		return nil, work, requestTooLarge(most)
	}
	if err != io.EOF {
		w.Header().Set("Connection", "close")
		return nil, work, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "cannot read the request body: %v", err)
	}
	work, err = admitWork(account, weigh.JSON(body, limits), jsonResponseCopies*responseBytes(readerAt(r), limits))
	return body, work, err
}

// keepHeaders ends the transfer of a request that has arrived whole, so that a long call is not taken for a slow client.
func keepHeaders(r *http.Request) {
	if c, ok := originOf(r.Context()).conn.(*port.Conn); ok {
		c.KeepHeaders()
	}
}

// jsonResponseCopies counts a response, and its JSON before and after it is made compact.
const jsonResponseCopies = 4

// readers are the routes of the methods that responseBytes knows, below /v1/namespaces.
var readers = []struct{ verb, pattern, method string }{
	{"GET", "", v1.NamespaceService_ListNamespaces_FullMethodName},
	{"GET", "/*", v1.NamespaceService_DescribeNamespace_FullMethodName},
	{"DELETE", "/*", v1.NamespaceService_DeleteNamespace_FullMethodName},
	{"GET", "/*/queues", v1.QueueService_ListQueues_FullMethodName},
	{"GET", "/*/queues/*", v1.QueueService_DescribeQueue_FullMethodName},
	{"GET", "/*/queues/*/explanation", v1.QueueService_ExplainQueue_FullMethodName},
	{"GET", "/*/queues/*/history", v1.QueueService_GetQueueHistory_FullMethodName},
	{"GET", "/*/histories", v1.QueueService_ListQueueHistories_FullMethodName},
	{"PATCH", "/*/queues/*", v1.QueueService_UpdateQueue_FullMethodName},
	{"DELETE", "/*/queues/*", v1.QueueService_DeleteQueue_FullMethodName},
	{"POST", "/*/queues/*:pause", v1.QueueService_PauseQueue_FullMethodName},
	{"POST", "/*/queues/*:resume", v1.QueueService_ResumeQueue_FullMethodName},
	{"POST", "/*/queues/*:purge", v1.QueueService_PurgeQueue_FullMethodName},
	{"GET", "/*/schedules", v1.ScheduleService_ListSchedules_FullMethodName},
	{"GET", "/*/queues/*/schedules/*", v1.ScheduleService_GetSchedule_FullMethodName},
	{"POST", "/*/queues/*/schedules/*:pause", v1.ScheduleService_PauseSchedule_FullMethodName},
	{"POST", "/*/queues/*/schedules/*:resume", v1.ScheduleService_ResumeSchedule_FullMethodName},
	{"POST", "/*/queues/*/schedules/*:run", v1.ScheduleService_RunSchedule_FullMethodName},
	{"GET", "/*/queues/*/dead", v1.QueueService_ListDeadTasks_FullMethodName},
	{"POST", "/*/queues/*/dead:redrive", v1.QueueService_RedriveDeadTasks_FullMethodName},
	{"POST", "/*/queues/*/tasks:update", v1.QueueService_UpdateTasks_FullMethodName},
	{"GET", "/*/operations", v1.QueueService_ListOperations_FullMethodName},
	{"GET", "/*/queues/*/operations/*", v1.QueueService_GetOperation_FullMethodName},
	{"POST", "/*/queues/*/operations/*:stop", v1.QueueService_StopOperation_FullMethodName},
	{"GET", "/*/queues/*/errors", v1.QueueService_ListErrorGroups_FullMethodName},
	{"POST", "/*/queues/*/errors/*:update", v1.QueueService_UpdateErrorGroup_FullMethodName},
	{"POST", "/*/queues/*/pollers:end", v1.QueueService_EndWorkerPolls_FullMethodName},
	{"GET", "/*/queues/*/tasks", v1.TaskService_ListTasks_FullMethodName},
	{"POST", "/*/queues/*/tasks/*:explain", v1.TaskService_ExplainTask_FullMethodName},
	{"GET", "/*/queues/*/tasks/*", v1.TaskService_GetTask_FullMethodName},
}

// readerAt returns the method that a request calls if it is one of those that responseBytes knows.
func readerAt(r *http.Request) string {
	below := strings.TrimPrefix(r.URL.Path, "/v1/namespaces")
	for _, route := range readers {
		// The suffix rules out adds, polls and completions cheaply.
		if route.verb == r.Method && strings.HasSuffix(below, route.pattern[strings.LastIndexByte(route.pattern, '*')+1:]) {
			if ok, _ := path.Match(route.pattern, below); ok {
				return route.method
			}
		}
	}
	return ""
}

func isLargeRead(response proto.Message) bool {
	switch response.(type) {
	case *v1.GetTaskResponse, *v1.ListDeadTasksResponse, *v1.ListQueuesResponse, *v1.DescribeQueueResponse, *v1.ListNamespacesResponse,
		*v1.ListOperationsResponse, *v1.GetQueueHistoryResponse, *v1.ListQueueHistoriesResponse,
		*v1.GetScheduleResponse, *v1.ListSchedulesResponse, *v1.ListTasksResponse, *v1.ListErrorGroupsResponse:
		return proto.Size(response) > budget.Small
	}
	return false
}

package frontend

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
)

// needs are what the methods need, from the table that all protocols share.
var needs = func() (all [methodCount]access.Need) {
	for name, need := range access.Needs {
		for m := range methodCount {
			if name[strings.LastIndexByte(name, '/')+1:] == methodNames[m] {
				all[m] = need
			}
		}
	}
	return all
}()

// address is what requests have that concern queues.
type address interface {
	GetNamespace() string
	GetQueue() string
}

// authorize returns who makes a call, if known, and why it may not be made. It comes before everything that
// could tell whether the queue exists.
func (f *Frontend) authorize(ctx context.Context, m method, req any) (*access.Identity, error) {
	if f.identify == nil {
		return access.Everybody, nil
	}
	if needs[m].Scope == access.ToCluster {
		if err := f.adminOnly(ctx); err != nil {
			return nil, err
		}
	}
	id, err := f.identify(ctx)
	if err != nil || id == access.Everybody || needs[m].Scope == access.ToNothing {
		return id, err
	}
	namespace, queue := "", ""
	switch r := req.(type) {
	case address:
		namespace, queue = r.GetNamespace(), r.GetQueue()
	case interface{ GetNamespace() string }:
		namespace = r.GetNamespace()
	}
	if namespace == "" {
		namespace = DefaultNamespace
	}
	need := needs[m]
	switch {
	case (m == mListSchedules || m == mListOperations) && queue != "":
		need.Scope = access.ToQueue
	case m == mGetOperation && id.May(access.Manage, namespace, queue):
		// Whoever may start an operation must be able to follow it.
		need.Right = access.Manage
	case m == mPutSchedule && req.(*v1.PutScheduleRequest).GetSpec() != nil && id.May(need.Right, namespace, queue):
		// Whoever writes a schedule chooses what workers run, as a producer does.
		need.Right = access.Add
	}
	if need.Scope == access.ToCluster && id.Has(need.Right) ||
		need.Scope == access.ToNamespace && id.MaySome(need.Right, namespace) || need.Scope == access.ToQueue && id.May(need.Right, namespace, queue) {
		return id, cmp.Or(mayMove(id, namespace, queue, req), mayFilter(id, namespace, queue, req))
	}
	// The names have not been checked yet, and may be of any length.
	where := fmt.Sprintf("in namespace %.100q", namespace)
	switch need.Scope {
	case access.ToCluster:
		where = "on the cluster"
	case access.ToQueue:
		where = fmt.Sprintf("on queue %.100q %s", queue, where)
	}
	return id, reason.New(codes.PermissionDenied, reason.AccessDenied, map[string]string{"right": need.Right.String()},
		"the %s %q does not have the right %q %s", id.Credential, id.Name, need.Right, where)
}

// errLapsed has metadata that tells a worker to poll again, since it may have a newer key by now.
var errLapsed = reason.New(codes.Unauthenticated, reason.Unauthenticated, map[string]string{"lapsed": "true"},
	"the caller lost its access while it waited: its API key was revoked or has expired, or the server now needs one")

// abandoned returns an error if the caller of a call that has waited is gone or has lost its access.
func (c *call) abandoned(ctx context.Context, req any) error {
	switch {
	case c.identity.Valid != nil && c.identity.Valid.Err() != nil:
		return errLapsed
	case ctx.Err() != nil:
		return ended(ctx.Err())
	case c.identity == access.Everybody:
		// The first key may have been created meanwhile. Asking again is cheaper than watching for it.
		if _, err := c.f.authorize(ctx, c.method, req); err != nil {
			return errLapsed
		}
	}
	return nil
}

// hide removes from an answer what its caller may not see: queues, their usage, and what tasks carry.
func hide(id *access.Identity, req, resp any) {
	switch resp := resp.(type) {
	case *v1.ListQueuesResponse:
		namespace := req.(*v1.ListQueuesRequest).GetNamespace()
		resp.Queues = slices.DeleteFunc(resp.Queues, func(e *v1.ListQueuesResponse_Entry) bool {
			return !id.May(access.Read, namespace, e.GetQueue().GetName())
		})
	case *v1.DescribeNamespaceResponse:
		// Only a grant for all queues includes the empty name.
		if !id.May(access.Read, req.(*v1.DescribeNamespaceRequest).GetNamespace(), "") {
			resp.Usage = nil
		}
	case interface{ GetSchedule() *v1.Schedule }:
		hideTemplates(id, resp.GetSchedule())
	case *v1.ListSchedulesResponse:
		hideTemplates(id, resp.GetSchedules()...)
	case interface{ GetOperation() *v1.Operation }:
		hideFilters(id, resp.GetOperation())
	case *v1.ListOperationsResponse:
		hideFilters(id, resp.GetOperations()...)
	case *v1.GetTaskResponse:
		r := req.(*v1.GetTaskRequest)
		hideContent(id, r.GetNamespace(), r.GetQueue(), resp.GetTask())
	case *v1.ListTasksResponse:
		r := req.(*v1.ListTasksRequest)
		hideContent(id, r.GetNamespace(), r.GetQueue(), resp.GetTasks()...)
	case *v1.ListDeadTasksResponse:
		r := req.(*v1.ListDeadTasksRequest)
		hideContent(id, r.GetNamespace(), r.GetQueue(), resp.GetTasks()...)
	}
}

func hideTemplates(id *access.Identity, schedules ...*v1.Schedule) {
	for _, s := range schedules {
		if t := s.GetSpec().GetTask(); t != nil && !id.May(access.Payloads, s.GetNamespace(), s.GetQueue()) {
			t.Payload, t.PayloadFormat, t.Headers = nil, nil, nil
		}
	}
}

func hideContent(id *access.Identity, namespace, queue string, tasks ...*v1.Task) {
	if id.May(access.Payloads, namespace, queue) {
		return
	}
	for _, t := range tasks {
		if t != nil {
			t.Payload, t.PayloadFormat, t.Headers = nil, nil, nil
		}
	}
}

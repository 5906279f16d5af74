package frontend

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
)

// addressOf returns the namespace and the queue that a request names, if any.
func addressOf(req any) (namespace, queue string) {
	switch r := req.(type) {
	case interface {
		GetNamespace() string
		GetQueue() string
	}:
		namespace, queue = r.GetNamespace(), r.GetQueue()
	case interface{ GetNamespace() string }:
		namespace = r.GetNamespace()
	}
	if namespace == "" {
		namespace = DefaultNamespace
	}
	return namespace, queue
}

// authorize returns who makes a call, if known, and why it may not be made. It comes before everything that
// could tell whether the queue exists.
func (f *Frontend) authorize(ctx context.Context, m *method.Method, req any) (*access.Identity, error) {
	if f.identify == nil {
		return access.Everybody, nil
	}
	if m.Scope == method.ToCluster {
		if err := f.adminOnly(ctx); err != nil {
			return nil, err
		}
	}
	id, err := f.identify(ctx)
	if err != nil || id == access.Everybody || m.Scope == method.ToNothing {
		return id, err
	}
	namespace, queue := addressOf(req)
	right, scope := m.Right, m.Scope
	if scope == method.ToQueueIfNamed {
		if scope = method.ToQueue; queue == "" {
			scope = method.ToNamespace
		}
	}
	switch r := req.(type) {
	case *v1.GetOperationRequest:
		// Whoever may start an operation must be able to follow it.
		if id.May(access.Manage, namespace, queue) {
			right = access.Manage
		}
	case *v1.AwaitTasksRequest:
		// Producers wait for their tasks, and workers ask for the parents of theirs.
		for _, other := range []access.Right{access.Add, access.Work} {
			if id.May(other, namespace, queue) {
				right = other
			}
		}
	case *v1.FindTasksRequest:
		// Whoever may await, signal or cancel a task must be able to do so by its name.
		for _, other := range []access.Right{access.Add, access.Work, access.Manage} {
			if queue != "" && id.May(other, namespace, queue) {
				right = other
			}
		}
	case *v1.PutScheduleRequest:
		// A schedule decides what workers run, as a producer does.
		if r.GetSpec() != nil && id.May(right, namespace, queue) {
			right = access.Add
		}
	}
	if scope == method.ToCluster && id.Has(right) ||
		scope == method.ToNamespace && id.MaySome(right, namespace) || scope == method.ToQueue && id.May(right, namespace, queue) {
		return id, cmp.Or(mayMove(id, namespace, queue, req), mayFilter(id, namespace, queue, req))
	}
	// The names have not been checked yet, and may be of any length.
	where := fmt.Sprintf("in namespace %.100q", namespace)
	meta := map[string]string{"right": right.String()}
	switch scope {
	case method.ToCluster:
		where = "on the cluster"
	case method.ToQueue:
		if _, named := req.(interface{ GetQueue() string }); !named {
			where = "on all queues " + where
			break
		}
		where = fmt.Sprintf("on queue %.100q %s", queue, where)
		meta["queue"] = cut(queue, 255)
	}
	return id, reason.New(codes.PermissionDenied, reason.AccessDenied, meta,
		"the %s %q does not have the %q right %s", id.Credential, id.Name, right, where)
}

// errLapsed has metadata that tells a worker to poll again, since it may have a newer key by now.
var errLapsed = reason.New(codes.Unauthenticated, reason.Unauthenticated, map[string]string{"lapsed": "true"},
	"access was lost while waiting: the API key was revoked or has expired, or the server now requires one")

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

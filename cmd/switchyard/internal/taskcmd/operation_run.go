package taskcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Following configures how a command waits for an operation.
type Following struct {
	progress bool // show it even if standard error is not a terminal
	// GiveUpWhenBlocked gives up once a problem has blocked the operation for --timeout. It is for commands that
	// scripts expect to fail when a partition is out of service.
	GiveUpWhenBlocked bool
}

// startOperation sends a request under an ID, so that the user can find the operation if the answer is lost.
func startOperation(ctx context.Context, a *cli.App, conn *cli.Conn, req *v1.UpdateTasksRequest) (*v1.Operation, error) {
	req.Namespace, req.OperationId = a.Namespace, cmp.Or(req.GetOperationId(), switchyard.NewID())
	resp, err := conn.Queues.UpdateTasks(ctx, req)
	if r := reason.From(err); err != nil && (r.Reason() == reason.OutcomeUnknown || r.Reason() == reason.DeadlineExceeded) {
		fmt.Fprintf(a.Stderr, "The operation may have started anyway; see: %s\n", a.Command("operation get", req.GetQueue(), req.GetOperationId()))
	}
	return resp.GetOperation(), err
}

// RunOperation starts an operation and waits for its end. An interrupt stops it. If it has ended, it is returned, with an
// error unless it is done.
func RunOperation(parent context.Context, a *cli.App, req *v1.UpdateTasksRequest, how Following) (op *v1.Operation, err error) {
	graceful, now, release := cli.Interrupts(parent)
	defer release()
	err = a.WithConn(func(conn *cli.Conn) error {
		// The first interrupt must not cancel this call, or the operation could start with nobody left to stop it.
		ctx, cancel := context.WithTimeout(now, a.Timeout)
		defer cancel()
		started, err := startOperation(ctx, a, conn, req)
		if err == nil {
			op, err = followOperation(now, a, conn, started, how, graceful)
		}
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case op.GetState() == v1.Operation_STATE_STOPPED && graceful.Err() != nil:
		return op, cli.Exitf(cli.ExitInterrupted, "interrupted; the operation was stopped after %s", stoppedAfter(op))
	}
	return op, unfinished(op)
}

// stoppedAfter describes the progress of a stopped operation.
func stoppedAfter(op *v1.Operation) string {
	return strings.TrimSuffix(text.Plural(op.GetChanged(), "task")+"; "+op.GetProblem(), "; ")
}

// unfinished returns an error if an operation has ended before it was done.
func unfinished(op *v1.Operation) error {
	switch op.GetState() {
	case v1.Operation_STATE_STOPPED:
		return cli.Exitf(cli.ExitPartly, "operation %s was stopped after %s", op.GetId(), stoppedAfter(op))
	case v1.Operation_STATE_FAILED:
		return cli.Exitf(cli.ExitFailed, "operation %s failed after %s: %s", op.GetId(), text.Plural(op.GetChanged(), "task"), op.GetProblem())
	}
	return nil
}

// followOperation shows the progress of an operation until it has ended. Once stop has ended, it stops the operation.
func followOperation(ctx context.Context, a *cli.App, conn *cli.Conn, op *v1.Operation, how Following, stop context.Context) (*v1.Operation, error) {
	var latest atomic.Pointer[v1.Operation]
	latest.Store(op)
	p := a.StartProgress(how.progress, 500*time.Millisecond, 250*time.Millisecond, func() string { return progressText(latest.Load()) })
	answered, advanced := time.Now(), time.Now()
	var err error
	for pause := pace.Doubling(2*time.Millisecond, 250*time.Millisecond); op.GetEndedAt() == nil && err == nil; {
		if !pause.Sleep(ctx) {
			err = ctx.Err()
			break
		}
		var next *v1.Operation
		if next, err = askOperation(ctx, a, conn, op, stop.Err() != nil && op.GetState() == v1.Operation_STATE_RUNNING); err == nil {
			if answered = time.Now(); next.GetProblem() == "" || next.GetExamined() > op.GetExamined() {
				advanced = answered
			} else if how.GiveUpWhenBlocked && next.GetEndedAt() == nil && time.Since(advanced) > a.Timeout {
				err = cli.Exitf(cli.ExitUnavailable, "no progress for %v: %s", a.Timeout, next.GetProblem())
			}
			op = next
			latest.Store(op)
		} else if code := reason.From(err).Code(); (code == codes.Unavailable || code == codes.ResourceExhausted) && time.Since(answered) < a.Timeout {
			err = nil // The operation outlives its node, and so should this command.
		}
	}
	if p.End(); err != nil && reason.From(err).Code() != codes.NotFound {
		fmt.Fprintf(a.Stderr, "The operation is still running; see: %s\n", a.Command("operation get", op.GetQueue(), op.GetId(), "--wait"))
	}
	return op, err
}

// askOperation fetches an operation's current state, and stops it if stop is set.
func askOperation(ctx context.Context, a *cli.App, conn *cli.Conn, op *v1.Operation, stop bool) (*v1.Operation, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	if stop {
		resp, err := conn.Queues.StopOperation(ctx, &v1.StopOperationRequest{Namespace: a.Namespace, Queue: op.GetQueue(), Id: op.GetId()})
		return resp.GetOperation(), err
	}
	resp, err := conn.Queues.GetOperation(ctx, &v1.GetOperationRequest{Namespace: a.Namespace, Queue: op.GetQueue(), Id: op.GetId()})
	return resp.GetOperation(), err
}

func progressText(op *v1.Operation) string {
	changed := "changed"
	if op.GetRequest().GetDryRun() {
		changed = "to change"
	}
	msg := fmt.Sprintf("%s %s, %s of about %s examined", text.Count(op.GetChanged()), changed, text.Count(op.GetExamined()), text.Count(op.GetTotal()))
	if op.GetState() == v1.Operation_STATE_STOPPING {
		msg += "; stopping"
	}
	if problem := op.GetProblem(); problem != "" {
		msg += "; " + cli.Printable(problem, 120)
	}
	return msg
}

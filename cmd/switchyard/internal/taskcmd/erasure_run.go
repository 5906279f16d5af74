package taskcmd

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// failoverTime is the least time for which a call about an erasure is repeated.
const failoverTime = time.Minute

// erasureWait configures how a command waits for an erasure.
type erasureWait struct {
	until    string
	progress bool
}

func (w *erasureWait) add(c *cobra.Command) {
	c.Flags().Var(cli.NewChoice(&w.until, "done", "cleaning"), "until", "wait for this `STATE`: done (no file has the tasks) or cleaning (no answer has them)")
	c.Flags().BoolVar(&w.progress, "progress", false, "show progress even when standard error is not a terminal")
}

func (w erasureWait) over(e *v1.Erasure) bool {
	return e.GetEndedAt() != nil || (w.until == "cleaning" && counted(e))
}

// counted reports whether the counts, the gaps and the objects of an erasure are final.
func counted(e *v1.Erasure) bool {
	return e.GetEndedAt() != nil || e.GetState() == v1.ErasureState_ERASURE_STATE_CLEANING
}

// erasures makes the calls about erasures. All of them are safe to repeat.
type erasures struct {
	a      *cli.App
	queues v1.QueueServiceClient
}

func withErasures(ctx context.Context, a *cli.App, fn func(erasures) error) error {
	if err := a.Require(ctx, feature.Erasure, "erasures"); err != nil {
		return err
	}
	return a.WithConn(func(conn *cli.Conn) error { return fn(erasures{a, conn.Queues}) })
}

// call repeats a call through a failover. An erasure outlives its node, and so should the command.
func (s erasures) call(ctx context.Context, fn func(context.Context) error) error {
	end := time.Now().Add(max(s.a.Timeout, failoverTime))
	for pause := pace.Doubling(50*time.Millisecond, time.Second); ; {
		try, cancel := context.WithTimeout(ctx, s.a.Timeout)
		err := fn(try)
		cancel()
		if !transient(err) || time.Now().After(end) || !pause.Sleep(ctx) {
			return err
		}
	}
}

func transient(err error) bool {
	return err != nil && slices.Contains([]codes.Code{codes.Unavailable, codes.ResourceExhausted, codes.DeadlineExceeded}, reason.From(err).Code())
}

func (s erasures) start(parent context.Context, req *v1.EraseTasksRequest) (e *v1.Erasure, err error) {
	ctx, _, release := cli.Interrupts(parent)
	defer release()
	err = s.call(ctx, func(ctx context.Context) error {
		resp, err := s.queues.EraseTasks(ctx, req)
		e = resp.GetErasure()
		return err
	})
	if err == nil {
		return e, nil
	}
	if (transient(err) || ctx.Err() != nil) && !req.GetDryRun() {
		fmt.Fprintf(s.a.Stderr, "The erasure may have started anyway; see: %s\n", s.a.Command("erasure get", req.GetErasureId()))
	}
	return nil, orInterrupted(ctx, err)
}

func (s erasures) stop(ctx context.Context, id string) (e *v1.Erasure, err error) {
	err = s.call(ctx, func(ctx context.Context) error {
		resp, err := s.queues.StopErasure(ctx, &v1.StopErasureRequest{Namespace: s.a.Namespace, Id: id})
		e = resp.GetErasure()
		return err
	})
	return e, err
}

func (s erasures) get(ctx context.Context, id string) (*v1.Erasure, error) {
	resp, err := s.read(ctx, &v1.GetErasureRequest{Namespace: s.a.Namespace, Id: id})
	return resp.GetErasure(), err
}

func (s erasures) read(ctx context.Context, req *v1.GetErasureRequest) (resp *v1.GetErasureResponse, err error) {
	err = s.call(ctx, func(ctx context.Context) (err error) {
		resp, err = s.queues.GetErasure(ctx, req)
		return err
	})
	return resp, err
}

// follow shows the progress of an erasure until the wait is over. An interrupt leaves the erasure running.
func (s erasures) follow(parent context.Context, e *v1.Erasure, w erasureWait) (*v1.Erasure, error) {
	ctx, _, release := cli.Interrupts(parent)
	defer release()
	var latest atomic.Pointer[v1.Erasure]
	latest.Store(e)
	p := s.a.StartProgress(w.progress, 500*time.Millisecond, 250*time.Millisecond, func() string { return erasureProgress(latest.Load()) })
	err := s.poll(ctx, &latest, w)
	p.End()
	if err == nil || reason.From(err).Code() == codes.NotFound {
		return latest.Load(), err
	}
	if e.GetDryRun() {
		fmt.Fprintf(s.a.Stderr, "Nothing was erased. To follow the dry run: %s\n", s.a.Command("erasure get", e.GetId(), "--wait"))
	} else {
		fmt.Fprintf(s.a.Stderr, "The erasure goes on.\n  To follow it: %s\n  To stop it:   %s\n",
			s.a.Command("erasure get", e.GetId(), "--wait"), s.a.Command("erasure stop", e.GetId()))
	}
	return nil, orInterrupted(ctx, err)
}

func (s erasures) poll(ctx context.Context, latest *atomic.Pointer[v1.Erasure], w erasureWait) error {
	for pause := pace.Doubling(2*time.Millisecond, 250*time.Millisecond); !w.over(latest.Load()); {
		if !pause.Sleep(ctx) {
			return ctx.Err()
		}
		e, err := s.get(ctx, latest.Load().GetId())
		if err != nil {
			return err
		}
		latest.Store(e)
	}
	return nil
}

func orInterrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return cli.Exitf(cli.ExitInterrupted, "interrupted")
	}
	return err
}

package rpc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/coalesce"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/retry"
)

// ErrClosed is switchyard.ErrClientClosed.
var ErrClosed = errors.New("switchyard: the client is closed")

// ErrNoQueue is the error of a call without a queue.
var ErrNoQueue = reason.New(codes.InvalidArgument, reason.InvalidQueueName, nil, "the queue name is empty")

// firstTryTimeout is how long a request may hold up later ones.
const firstTryTimeout = 3 * time.Second

// Options are those of switchyard.Dial that outlast it.
type Options struct {
	Namespace  string
	Logger     *slog.Logger
	Timeout    time.Duration
	MaxMessage int
	Backoff    retry.Backoff
	Budget     *retry.Budget
	Pacer      *Pacer // nil with a Budget, or if retries are not limited
	Observe    func(operation string) retry.Observer
	Codecs     valuecodec.Chain
	// EncodesTexts says that logs and errors pass through the codecs too.
	EncodesTexts bool
	FailOnOutage bool
	NoHints      bool
	// Intercepted says that the calls may pass interceptors of the program.
	Intercepted bool
}

// Client is safe for concurrent use. Its exported fields do not change after switchyard.Dial.
type Client struct {
	Options
	Conn   *grpc.ClientConn
	Hot    grpc.ClientConnInterface // for the calls that are made all the time
	Nodes  *transport.Nodes         // nil unless Hot uses package link with several addresses
	Tasks  v1.TaskServiceClient
	Queues v1.QueueServiceClient

	// Ctx ends when the client is closed, which then waits for Flights. Shared requests run under both.
	Ctx     context.Context
	Flights coalesce.Group

	// outageLogged is when an outage was last logged, in unix nanoseconds.
	outageLogged atomic.Int64
	retriers     sync.Map // operation → *retry.Retrier
	facts        factsCache
}

// Bounded returns ctx with the client's timeout if it has no deadline.
func (c *Client) Bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.Timeout)
}

// Do makes a call and Repeats it after transient errors. repeated is true from
// the second try on: the first one may have taken effect.
func (c *Client) Do(ctx context.Context, op, what string, call func(ctx context.Context, repeated bool) error) error {
	return c.do(ctx, c.Attempts(op), what, call)
}

// DoUrgently is Do with UrgentAttempts.
func (c *Client) DoUrgently(ctx context.Context, op, what string, call func(ctx context.Context, repeated bool) error) error {
	return c.do(ctx, c.UrgentAttempts(op), what, call)
}

func (c *Client) do(ctx context.Context, tries Attempts, what string, call func(ctx context.Context, repeated bool) error) (err error) {
	ctx, cancel := c.Bounded(ctx)
	defer cancel()
	defer func() { tries.End(err) }()
	var past errclass.PastTries
	for try := 1; ; try++ {
		err := call(ctx, try > 1)
		if err == nil {
			return nil
		}
		if c.Ctx.Err() != nil {
			return ErrClosed
		}
		if !c.Repeats(err, try) || !tries.Again(ctx, err) {
			return CallError(ctx, tries.op, what, past.Explain(err))
		}
		past.Note(err)
	}
}

// NewRoute returns a place for the hints of a queue, or nil if the client does not follow them.
func (c *Client) NewRoute() *transport.Route {
	if c.Nodes == nil || c.NoHints {
		return nil
	}
	return &transport.Route{}
}

// Invoke makes a hot call for the queue of a route.
func (c *Client) Invoke(ctx context.Context, route *transport.Route, method string, args, reply any, opts ...grpc.CallOption) error {
	if route == nil {
		return c.Hot.Invoke(ctx, method, args, reply, opts...)
	}
	return c.Nodes.InvokeFor(ctx, route, method, args, reply, opts...)
}

// TryTimeout is short at first, because a load balancer may send the next try to a node that answers. It grows in case all are slow.
func (c *Client) TryTimeout(try int) time.Duration {
	return min(time.Duration(try)*firstTryTimeout, c.Timeout)
}

// CallError turns what gRPC returned into the error for the user: what was
// tried, the server's reason, and the end of the context if that was it.
func CallError(ctx context.Context, op, what string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, ErrClosed) {
		return err
	}
	if end := contextEnd(ctx, err); end != nil {
		if errors.Is(err, end) {
			return fmt.Errorf("%s %s: %w", op, what, err)
		}
		return fmt.Errorf("%s %s: %w: %w", op, what, end, reason.From(err))
	}
	return fmt.Errorf("%s %s: %w", op, what, reason.From(err))
}

// contextEnd returns why the context ended, nil if it did not. gRPC may notice
// a deadline a moment before the context does, so its word counts as well.
func contextEnd(ctx context.Context, err error) error {
	if end := ctx.Err(); end != nil {
		return end
	}
	if deadline, ok := ctx.Deadline(); ok && status.Code(err) == codes.DeadlineExceeded &&
		time.Until(deadline) < 10*time.Millisecond {
		return context.DeadlineExceeded
	}
	return nil
}

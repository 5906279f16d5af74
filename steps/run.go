package steps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/internal/client/replay"
)

type record = v1.RecordStepsRequest_Record

// run is one pass of a handler over its steps. docs/reference/protocol-steps.md has the rules. A call goes through enter, then start
// (record.go), which carries out a new step, and then await (turns.go), which lets outcomes through in their recorded order.
type run struct {
	attempt.Attempt
	began time.Time
	// linger is how long the handler must be idle before it is suspended.
	linger time.Duration
	// parallel says that the server has api.JournalParallel.
	parallel bool

	// running counts the calls that are being started.
	running sync.WaitGroup
	// sending is held for the records whose order matters. It is taken before mu.
	sending sync.Mutex

	mu      sync.Mutex
	journal *replay.Journal
	calls   map[string]*call
	// openWaits has the calls that cancelling their contexts abandons, and abandoned those that have yet to be recorded so.
	openWaits map[*call]struct{}
	abandoned []*call
	// ahead counts the finished steps that the handler has yet to pass.
	ahead    int
	recorded bool
	// failures counts the *Failed that the handler has got. The server knows that it has gone on after failuresSent of them.
	failures, failuresSent int
	turns
	timing
	ending
}

// plan is what one call of a function of this package does.
type plan struct {
	name string
	kind v1.StepType
	// needs names the function if it does not work without api.JournalParallel.
	needs string
	// start carries out a step that the journal does not have, and records it.
	start func(*run, *call) error
	// read decodes a completed step.
	read func(*run, *v1.Step) error
}

// call is a step that the handler has called in this run.
type call struct {
	plan
	ctx   context.Context
	began time.Time
	// afterFailure is as in a record, and alone says that the call is not one of several in First.
	afterFailure, alone bool

	// run.mu guards these.
	waiter *waiter
	// ended says that the server has stored what its function has returned, and done that the handler has got or abandoned it.
	ended, done bool
	elapsed     time.Duration // until it was abandoned
}

func (c *call) isWait() bool {
	return c.kind != v1.StepType_STEP_TYPE_RUN && c.kind != v1.StepType_STEP_TYPE_ADD
}

var errOver = errors.New("switchyard: steps need the context of a handler that is running")

// runOf returns nil outside of a handler.
func runOf(ctx context.Context) *run {
	a, ok := ctx.Value(attempt.Key{}).(attempt.Attempt)
	if !ok {
		return nil
	}
	r, _ := a.Run(func() attempt.Run { return newRun(a) }).(*run)
	return r
}

func newRun(a attempt.Attempt) *run {
	stored, err := a.Journal()
	r := &run{
		Attempt: a, began: time.Now(), linger: stored.GetLinger().AsDuration(), parallel: stored != nil && stored.Order != nil,
		journal: replay.New(stored), calls: map[string]*call{}, openWaits: map[*call]struct{}{},
		turns: turns{waiters: map[*waiter]struct{}{}, maxWait: firstMaxWait}, ending: ending{ended: refused(err)},
		timing: timing{lateCalls: replay.NewLateCalls(stored)},
	}
	for _, s := range stored.GetSteps() {
		if attempt.Finished(s) && !replay.IsMarker(s) {
			r.ahead++
		}
	}
	return r
}

// step carries out one plan.
func step(ctx context.Context, p plan) error {
	_, err := first(ctx, p)
	return err
}

// first carries out plans until one has ended, and returns its entry.
func first(ctx context.Context, plans ...plan) (*v1.Step, error) {
	r := runOf(ctx)
	if r == nil {
		return nil, errOver
	}
	w := &waiter{ctx: ctx, goroutine: r.goroutine(), wake: make(chan struct{}, 1)}
	if err := r.enter(w, plans); err != nil {
		return nil, r.refuse(w, err)
	}
	for {
		if err := r.start(w); err == errAbandoned {
			return nil, ctx.Err()
		} else if err != nil {
			return nil, r.end(err)
		}
		c, s, err := r.await(w)
		switch {
		case err != nil:
			return nil, err
		case s.GetState() == v1.StepState_STEP_STATE_RETRYING:
			continue
		case s.GetState() == v1.StepState_STEP_STATE_FAILED:
			return s, failureOf(s)
		}
		if err := c.read(r, s); err != nil {
			return nil, r.end(invalid(c.name, "its recorded value does not decode: %v", err))
		}
		return s, nil
	}
}

// enter makes the calls of a waiter, or returns why they must not start.
func (r *run) enter(w *waiter, plans []plan) error {
	if err := r.require(plans[0].needs); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range plans {
		if err := r.objection(w.ctx, p); err != nil {
			return err
		}
		c := &call{plan: p, ctx: w.ctx, began: time.Now(), afterFailure: r.failures > 0, alone: len(plans) == 1}
		r.calls[p.name] = c
		w.calls = append(w.calls, c)
		if c.isWait() {
			r.openWaits[c] = struct{}{}
		}
		if attempt.Finished(r.journal.Entry(p.name)) {
			r.ahead--
		}
	}
	if r.ahead <= 0 {
		r.CaughtUp()
	}
	r.concurrent = r.concurrent || w.goroutine != handlerGoroutine
	r.busy++
	r.noteCalls(w)
	return nil
}

// require returns an error if a function, unless that is "", cannot be used with this server.
func (r *run) require(function string) error {
	if function == "" || r.parallel {
		return nil
	}
	// If the server has just been upgraded, the next run knows that.
	return cmp.Or(r.RequireParallel("steps."+function), ErrSuspended)
}

func (r *run) objection(ctx context.Context, p plan) error {
	outer, nested := ctx.Value(attempt.StepKey{}).(attempt.Step)
	s := r.journal.Entry(p.name)
	switch {
	case r.ended != nil:
		return r.ended
	case nested:
		return misuse(p.name, "it is inside step %q, but steps cannot nest", outer.Name)
	case p.name == "" || len(p.name) > api.MaxStepNameBytes || !utf8.ValidString(p.name) || strings.ContainsFunc(p.name, unicode.IsControl):
		return misuse(p.name, "a name must be 1 to %d bytes of UTF-8, without control characters", api.MaxStepNameBytes)
	case r.calls[p.name] != nil:
		return misuse(p.name, "the name is used twice; in a loop, put the index into it")
	case s != nil && s.GetType() != p.kind:
		return invalid(p.name, "it is recorded as %v, not as %v; give it another name", s.GetType(), p.kind)
	}
	return nil
}

// refused makes the server's refusal permanent if another attempt would end in the same way.
func refused(err error) error {
	if why := reason.Of(err); why == reason.InvalidStep || why == reason.RequestTooLarge {
		return switchyard.NotRetryable(&switchyard.Failure{Type: api.ErrorInvalidStep, Message: reason.From(err).Message(), Err: err})
	}
	return err
}

func invalid(name, format string, args ...any) error {
	return &switchyard.Failure{Type: api.ErrorInvalidStep, Message: fmt.Sprintf("step %.300q: ", name) + fmt.Sprintf(format, args...)}
}

// misuse is invalid for what another attempt would do again.
func misuse(name, format string, args ...any) error {
	return switchyard.NotRetryable(invalid(name, format, args...))
}

package steps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/internal/client/replay"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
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
	names
	turns
	timing
	ending
}

// plan is what one call of a function of this package does.
type plan struct {
	// label is the step's name in the handler's code.
	label string
	kind  v1.StepType
	// needs names the function if it does not work without api.JournalParallel, or without feature.
	needs, feature string
	// start carries out a step that the journal does not have, and records it.
	start func(*run, *call) error
	// read decodes a completed step.
	read func(*run, *v1.Step) error
}

// call is a step that the handler has called in this run.
type call struct {
	plan
	naming
	// rivals has the other calls in First.
	rivals []string
	ctx    context.Context
	began  time.Time
	// afterFailure is as in a record, and alone says that the call is not one of several in First.
	afterFailure, alone bool

	// run.mu guards these.
	waiter *waiter
	// ended says that the server has stored what its function has returned, and done that the handler has got or abandoned it.
	ended, done bool
	elapsed     time.Duration // until it was abandoned
}

func (c *call) isWait() bool {
	return c.kind != v1.StepType_STEP_TYPE_RUN && c.kind != v1.StepType_STEP_TYPE_ADD && c.kind != v1.StepType_STEP_TYPE_FINISH
}

func (c *call) receives() bool {
	return c.kind == v1.StepType_STEP_TYPE_RECEIVE || c.kind == v1.StepType_STEP_TYPE_NEXT_MESSAGE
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
		timing: timing{lateCalls: replay.NewLateCalls(stored)}, names: newNames(stored),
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
	_, _, err := first(ctx, p)
	return err
}

// first carries out plans until one has ended, and returns its call and its entry.
func first(ctx context.Context, plans ...plan) (*call, *v1.Step, error) {
	r := runOf(ctx)
	if r == nil {
		return nil, nil, errOver
	}
	w := &waiter{ctx: ctx, goroutine: r.goroutine(), wake: make(chan struct{}, 1)}
	if err := r.enter(w, plans); err != nil {
		return nil, nil, r.refuse(w, err)
	}
	for {
		if err := r.start(w); err == errAbandoned {
			return nil, nil, ctx.Err()
		} else if err != nil {
			return nil, nil, r.end(err)
		}
		c, s, err := r.await(w)
		switch {
		case err != nil:
			return nil, nil, err
		case s.GetState() == v1.StepState_STEP_STATE_RETRYING:
			continue
		case s.GetState() == v1.StepState_STEP_STATE_FAILED:
			return c, s, failureOf(c.label, s)
		}
		if err := c.read(r, s); err != nil {
			return nil, nil, r.end(invalid(c.label, "its recorded value does not decode: %v", err))
		}
		return c, s, nil
	}
}

// enter makes the calls of a waiter, or returns why they must not start.
func (r *run) enter(w *waiter, plans []plan) error {
	// The handler has gone on without a call, so the step could record a wrong value.
	if r.Deferred() {
		return switchyard.ErrWaitForLimit
	}
	if err := r.require(plans[0].needs); err != nil {
		return err
	}
	if p := plans[0]; p.feature != "" {
		if err := r.Require(p.feature, "steps."+p.needs); err != nil {
			return err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range plans {
		c := &call{plan: p, naming: r.resolve(p.label), ctx: w.ctx, began: time.Now(), afterFailure: r.failures > 0, alone: len(plans) == 1}
		if err := r.objection(c); err != nil {
			return err
		}
		r.calls[c.stored] = c
		r.identities[c.identity] = true
		w.calls = append(w.calls, c)
		if c.isWait() {
			r.openWaits[c] = struct{}{}
		}
		if attempt.Finished(r.journal.Entry(c.stored)) {
			r.ahead--
		}
	}
	if r.ahead <= 0 {
		r.CaughtUp()
	}
	if len(plans) > 1 && r.Has(rpc.FeatureWaitAddresses) {
		nameRivals(w.calls)
	}
	r.concurrent = r.concurrent || w.goroutine != handlerGoroutine
	r.busy++
	r.noteCalls(w)
	return nil
}

func nameRivals(calls []*call) {
	for _, c := range calls {
		for _, other := range calls {
			if c.receives() && other != c && len(c.rivals) < api.MaxSignals {
				c.rivals = append(c.rivals, other.stored)
			}
		}
	}
}

// require returns an error if a function, unless that is "", cannot be used with this server.
func (r *run) require(function string) error {
	if function == "" || r.parallel {
		return nil
	}
	// If the server has just been upgraded, the next run knows that.
	return cmp.Or(r.Require(rpc.FeatureParallelWaits, "steps."+function), ErrSuspended)
}

func (r *run) objection(c *call) error {
	outer, nested := c.ctx.Value(attempt.StepKey{}).(attempt.Step)
	s := r.journal.Entry(c.stored)
	switch {
	case r.ended != nil:
		return r.ended
	case nested:
		return misuse(c.label, "it is inside step %q, but steps cannot nest", outer.Name)
	case !validName(c.label):
		return misuse(c.label, "a name must be 1 to %d bytes of UTF-8, without control characters", api.MaxStepNameBytes)
	case r.calls[c.stored] != nil || r.identities[c.identity]:
		return misuse(c.label, "the name is used twice; in a loop, put the index into it")
	case s != nil && s.GetType() != c.kind:
		return invalid(c.label, "it is recorded as %v, not as %v; give it another name", s.GetType(), c.kind)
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

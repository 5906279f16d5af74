package steps

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
)

type record = v1.RecordStepsRequest_Record

// run is one pass of a handler over its steps. docs/reference/protocol-steps.md has the rules.
type run struct {
	attempt.Attempt
	// These do not change.
	journal  map[string]*v1.Step
	children map[string][]*v1.Step
	epoch    int32

	running sync.WaitGroup
	waiting sync.Mutex // held while a wait is recorded

	mu   sync.Mutex
	used map[string]bool
	// ended is the outcome of the attempt, once that is decided.
	ended error
	// ahead counts the finished steps that the handler has yet to pass.
	ahead    int
	recorded atomic.Bool
	// failed says that the handler has been given a *Failed.
	failed atomic.Bool
}

var errOver = errors.New("switchyard: steps need the context of a handler that is running")

// runOf returns nil outside of a handler.
func runOf(ctx context.Context) *run {
	a, ok := ctx.Value(attempt.Key{}).(attempt.Attempt)
	if !ok {
		return nil
	}
	return a.Run(func() attempt.Run {
		j, err := a.Journal()
		r := &run{Attempt: a, journal: map[string]*v1.Step{}, children: map[string][]*v1.Step{}, used: map[string]bool{}, epoch: j.GetEpoch(), ended: refused(err)}
		for _, s := range j.GetSteps() {
			if s.GetType() == v1.StepType_STEP_TYPE_CHILD {
				r.children[s.GetName()] = append(r.children[s.GetName()], s)
			} else if r.journal[s.GetName()] = s; attempt.Finished(s) {
				r.ahead++
			}
		}
		return r
	}).(*run)
}

// step calls do unless the journal has the outcome of the step, and then passes a success to decode.
func step(ctx context.Context, name string, kind v1.StepType, do func(*run) (*v1.Step, error), decode func(*run, *v1.Step) error) error {
	r := runOf(ctx)
	if r == nil {
		return errOver
	}
	if err := r.enter(ctx, name, kind); err != nil {
		return r.end(err)
	}
	defer r.running.Done()
	s := r.journal[name]
	if !attempt.Finished(s) {
		var err error
		if s, err = do(r); err == errAbandoned {
			return ctx.Err()
		} else if err != nil {
			return r.end(err)
		}
		if ctx.Value(attempt.RestartKey{}) != nil {
			return r.end(ErrSuspended)
		}
	}
	if s.GetState() == v1.StepState_STEP_STATE_FAILED {
		r.failed.Store(true)
		return failureOf(s)
	}
	if err := decode(r, s); err != nil {
		return r.end(invalid(name, "its recorded value does not decode: %v", err))
	}
	return nil
}

// enter counts a step as running, or returns why it must not start.
func (r *run) enter(ctx context.Context, name string, kind v1.StepType) error {
	outer, nested := ctx.Value(attempt.StepKey{}).(string)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch s := r.journal[name]; {
	case r.ended != nil:
		return r.ended
	case nested:
		return switchyard.NotRetryable(invalid(name, "it is inside step %q, but steps cannot nest", outer))
	case name == "" || len(name) > api.MaxStepNameBytes || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return switchyard.NotRetryable(invalid(name, "a name must be 1 to %d bytes of UTF-8, without control characters", api.MaxStepNameBytes))
	case r.used[name]:
		return switchyard.NotRetryable(invalid(name, "the name is used twice; in a loop, put the index into it"))
	case s != nil && s.GetType() != kind:
		return invalid(name, "it is recorded as %v, not as %v; give it another name", s.GetType(), kind)
	case attempt.Finished(s):
		r.ahead--
	case r.recorded.Load() && r.Stopping():
		return ErrSuspended
	default:
		r.ahead = 0
	}
	if r.used[name] = true; r.ahead <= 0 {
		r.CaughtUp()
	}
	r.running.Add(1)
	return nil
}

// end decides the outcome of the attempt, and returns it. Only a failure can overrule a suspension.
func (r *run) end(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && (r.ended == nil || r.ended == errOver || r.ended == ErrSuspended && err != errOver) {
		r.ended = err
	}
	return r.ended
}

func (r *run) End(err error) error {
	_ = r.end(errOver) // No further step starts.
	r.running.Wait()
	if ended := r.end(nil); ended != errOver {
		return ended
	}
	return err
}

// errAbandoned says that the handler has cancelled a step's context, as an errgroup does. That is no failure of the step.
var errAbandoned = errors.New("abandoned")

// call runs the function of a step, and records its outcome.
func (r *run) call(ctx context.Context, name string, fn func(context.Context) (any, error)) (*v1.Step, error) {
	began, failed := time.Now(), r.failed.Load()
	value, err := guarded(context.WithValue(ctx, attempt.StepKey{}, name), fn)
	report := &record{Name: name, Elapsed: durationpb.New(time.Since(began)), AfterFailure: failed}
	switch ended := r.end(nil); {
	case err == nil:
		data, err := json.Marshal(value)
		if err != nil {
			return nil, switchyard.NotRetryable(invalid(name, "its value cannot be encoded: %v", err))
		}
		report.Value = &v1.Value{Payload: data, PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()}
	case r.Over(), errors.Is(err, switchyard.ErrRelease), ended != nil && errors.Is(err, ended):
		return nil, fmt.Errorf("step %q: %w", name, err)
	case ctx.Err() == context.Canceled:
		return nil, errAbandoned
	default:
		report.Error, report.NotRetryable = r.Describe(err)
	}
	s, refusal := r.record(report)
	if s.GetState() == v1.StepState_STEP_STATE_RETRYING {
		return nil, fmt.Errorf("step %q: %w", name, err)
	}
	return cmp.Or(s, &v1.Step{Value: report.Value}), refusal
}

func guarded(ctx context.Context, fn func(context.Context) (any, error)) (_ any, err error) {
	defer func() {
		if value := recover(); value != nil {
			err = &switchyard.PanicError{Value: value, Stack: api.CutError(string(debug.Stack()), api.MaxErrorStackBytes)}
		}
	}()
	return fn(ctx)
}

// wait records a wait, and ends the run unless that is over.
func (r *run) wait(w *record) (*v1.Step, error) {
	r.waiting.Lock()
	defer r.waiting.Unlock()
	if ended := r.end(nil); ended != nil {
		return nil, ended
	}
	s, err := r.record(w)
	// The results of children come with the next poll.
	if state := s.GetState(); state == v1.StepState_STEP_STATE_WAITING || state == v1.StepState_STEP_STATE_COMPLETED && len(w.Children) > 0 {
		return nil, r.end(ErrSuspended)
	}
	return s, err
}

func (r *run) record(report *record) (*v1.Step, error) {
	if report.Elapsed == nil { // It has no function, and so begins now.
		report.AfterFailure = r.failed.Load()
	}
	s, err := r.Record(report)
	r.recorded.Store(true)
	return s, refused(err)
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

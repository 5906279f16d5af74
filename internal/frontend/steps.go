package frontend

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

type stepRecord = v1.RecordStepsRequest_Record

func (f *Frontend) RecordSteps(ctx context.Context, req *v1.RecordStepsRequest) (resp *v1.RecordStepsResponse, err error) {
	ctx, c, err := f.begin(ctx, mRecordSteps, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	all := req.Records
	if err := cmp.Or(f.batch(&c, &req.Namespace, req.Queue, "records", len(all)), f.require(feature.Steps)); err != nil {
		return nil, err
	}
	var bad faults
	var size int64
	for i, r := range all {
		if err := c.checkRecord(req, r); err != nil {
			bad.add(i, len(all), err)
			continue
		}
		size += int64(len(r.Value.GetPayload()))
		for _, child := range r.Children {
			size += taskBytes(child.Task)
		}
	}
	if err := c.hold(size); err != nil {
		return nil, err
	}
	results, err := fulfil(ctx, f, &c, req, &req.Records, bad, f.backend.RecordSteps, func(_ int, err error) *v1.RecordStepsResponse_Result {
		return &v1.RecordStepsResponse_Result{Error: reason.Item(err)}
	})
	if err != nil {
		return nil, err
	}
	for i, r := range results {
		if r.Error != nil {
			r.Error.Message = fmt.Sprintf("step %q: %s", shorten(all[i].GetName()), r.Error.Message)
		}
	}
	return &v1.RecordStepsResponse{Results: results}, nil
}

// checkRecord checks a step, and fills in its defaults.
func (c *call) checkRecord(req *v1.RecordStepsRequest, r *stepRecord) error {
	l := c.f.limits.Load()
	if err := cmp.Or(checkToken(r.GetLeaseToken()), checkStepName("name", r.GetName()), l.checkStepValue(r.GetValue())); err != nil {
		return err
	}
	r.Type = cmp.Or(r.Type, v1.StepType_STEP_TYPE_RUN)
	if err := checkStepFields(r); err != nil {
		return err
	}
	if r.Elapsed = l.nearestDelay(r.Elapsed); r.Type == v1.StepType_STEP_TYPE_RUN {
		if r.Error != nil {
			fitParts(r.Error)
		}
		return nil
	}
	if r.Wait.AsDuration() > l.Delay {
		return invalid(reason.InvalidStep, "wait", "it would wait for %v, but at most %v is allowed", r.Wait.AsDuration(), l.Delay)
	}
	r.Wait = cmp.Or(l.nearestDelay(r.Wait), durationpb.New(l.Delay))
	if r.Type == v1.StepType_STEP_TYPE_RECEIVE && len(r.Signals) == 0 {
		r.Signals = []string{r.Name}
	}
	for _, name := range r.Signals {
		if err := checkStepName("signals", name); err != nil {
			return err
		}
	}
	for i, child := range r.Children {
		if err := c.checkChild(req, child, r.Type == v1.StepType_STEP_TYPE_GATHER); reason.From(err) != nil && reason.From(err).Code() == codes.InvalidArgument {
			return invalid(reason.InvalidStep, "children", "child %d of %d: %s", i+1, len(r.Children), reason.From(err).Message())
		} else if err != nil {
			return err
		}
	}
	return nil
}

// checkStepFields checks that a step has what its type needs, and nothing of another type.
func checkStepFields(r *stepRecord) error {
	run, add := r.Type == v1.StepType_STEP_TYPE_RUN, r.Type == v1.StepType_STEP_TYPE_ADD
	switch n := len(r.Children); {
	case r.Type < v1.StepType_STEP_TYPE_RUN || r.Type > v1.StepType_STEP_TYPE_ADD:
		return invalid(reason.InvalidStep, "type", "its type must be RUN, SLEEP, RECEIVE, GATHER or ADD")
	case !run && (r.Value != nil || r.Error != nil), r.Value != nil && r.Error != nil:
		return invalid(reason.InvalidStep, "value", "only a RUN has a value or an error, and not both")
	case r.Wait != nil && (run || add), r.Wait == nil && r.Type == v1.StepType_STEP_TYPE_SLEEP:
		return invalid(reason.InvalidStep, "wait", "a SLEEP needs a wait, and a RUN or an ADD has none")
	case len(r.Signals) > 0 && r.Type != v1.StepType_STEP_TYPE_RECEIVE:
		return invalid(reason.InvalidStep, "signals", "only a RECEIVE has signals")
	case len(r.Signals) > api.MaxSignals:
		return tooLarge(reason.InvalidStep, "signals", api.MaxSignals, "it waits for %d signals, but at most %d are allowed", len(r.Signals), api.MaxSignals)
	case add && n != 1, !add && n > 0 && r.Type != v1.StepType_STEP_TYPE_GATHER:
		return invalid(reason.InvalidStep, "children", "an ADD has one child, a GATHER any number, and other steps have none")
	case n > api.MaxChildren:
		return tooLarge(reason.InvalidStep, "children", api.MaxChildren, "it has %d children, but at most %d are allowed; gather them in several steps", n, api.MaxChildren)
	}
	return nil
}

// checkChild checks a child like an add, and gives it its queue and its ID.
func (c *call) checkChild(req *v1.RecordStepsRequest, child *v1.RecordStepsRequest_Child, gathered bool) error {
	t := child.GetTask()
	if t.GetId() != "" || t.GetUnique() != nil || len(t.GetAfter()) > 0 || t.GetBatch() != nil || t.GetBatchSize() != 0 {
		return invalid(reason.InvalidStep, "children", "a child can have no ID of its own, unique value, dependencies or batch")
	}
	queue := cmp.Or(child.GetQueue(), req.Queue)
	err := cmp.Or(c.f.limits.Load().checkOtherQueue("queue", queue), c.checkAdd(&v1.AddTasksRequest{Namespace: req.Namespace, Queue: queue}, t),
		needOn(c.identity, access.Add, req.Namespace, queue, "starting a child"))
	if err == nil && gathered {
		err = needOn(c.identity, access.Payloads, req.Namespace, queue, "gathering a result")
	}
	if err != nil {
		return err
	}
	child.Queue = queue
	return giveID(t)
}

func checkStepName(field, name string) error {
	switch {
	case name == "":
		return invalid(reason.InvalidStep, field, "the name is empty")
	case len(name) > api.MaxStepNameBytes:
		return tooLarge(reason.InvalidStep, field, api.MaxStepNameBytes, "the name has %d bytes, but at most %d are allowed", len(name), api.MaxStepNameBytes)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return invalid(reason.InvalidStep, field, "the name must be UTF-8 without control characters")
	}
	return nil
}

func (l *limits) checkStepValue(v *v1.Value) error {
	if n, limit := len(v.GetPayload()), valueBytes(l.ResultBytes, &l.Limits); n > limit {
		return tooLarge(reason.InvalidStep, "value", limit, "its value has %d bytes, but at most %d are allowed; store large data elsewhere and pass a reference to it", n, limit)
	}
	if !fitsFormat(v) {
		return invalid(reason.InvalidStep, "value", "its value is not valid in its format; send it as bytes")
	}
	return nil
}

// checkRun checks how a request of StepService names its task.
func (f *Frontend) checkRun(namespace *string, queue string, id *string, key string) error {
	return cmp.Or(f.limits.Load().address(namespace, queue), checkID("id", id), checkKey("key", key), f.require(feature.Steps))
}

// about begins the message of an error, which may be nil, with the name of a step or a signal.
func about(what, name string, err error) error {
	if e := reason.From(err); e != nil && e.Reason() != "" {
		return reason.New(e.Code(), e.Reason(), e.Meta(), "%s %q: %s", what, shorten(name), e.Message())
	}
	return err
}

func (f *Frontend) ReadJournal(ctx context.Context, req *v1.ReadJournalRequest) (*v1.ReadJournalResponse, error) {
	return serve(ctx, f, v1.StepService_ReadJournal_FullMethodName, req, f.backend.ReadJournal, func() error {
		return cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), checkToken(req.LeaseToken), f.require(feature.Steps))
	})
}

func (f *Frontend) ListSteps(ctx context.Context, req *v1.ListStepsRequest) (*v1.ListStepsResponse, error) {
	return serve(ctx, f, v1.StepService_ListSteps_FullMethodName, req, f.backend.ListSteps, func() error {
		return f.checkRun(&req.Namespace, req.Queue, &req.Id, req.Key)
	})
}

func (f *Frontend) SignalTask(ctx context.Context, req *v1.SignalTaskRequest) (*v1.SignalTaskResponse, error) {
	resp, err := serve(ctx, f, v1.StepService_SignalTask_FullMethodName, req, f.backend.SignalTask, func() error {
		return cmp.Or(f.checkRun(&req.Namespace, req.Queue, &req.Id, req.Key), checkStepName("name", req.Name), f.limits.Load().checkStepValue(req.Value))
	})
	return resp, about("signal", req.GetName(), err)
}

func (f *Frontend) RedriveFromStep(ctx context.Context, req *v1.RedriveFromStepRequest) (*v1.RedriveFromStepResponse, error) {
	resp, err := serve(ctx, f, v1.StepService_RedriveFromStep_FullMethodName, req, f.backend.RedriveFromStep, func() error {
		return cmp.Or(f.checkRun(&req.Namespace, req.Queue, &req.Id, req.Key), checkStepName("step", req.Step))
	})
	return resp, about("step", req.GetStep(), err)
}

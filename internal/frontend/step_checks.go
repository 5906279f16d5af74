package frontend

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// checkRecord checks a step, and fills in its defaults.
func (c *call) checkRecord(req *v1.RecordStepsRequest, r *stepRecord) error {
	l := c.f.limits.Load()
	if err := cmp.Or(checkToken(r.GetLeaseToken()), l.checkJournalVersion(r), l.checkStepFeatures(r)); err != nil {
		return err
	}
	r.Type = cmp.Or(r.Type, v1.StepType_STEP_TYPE_RUN)
	switch {
	case r.Type == v1.StepType_STEP_TYPE_CONTINUE:
		return c.checkContinue(r)
	case r.Name == "" && r.JournalVersion >= api.JournalParallel && !hasOutcome(r):
		return nil
	case r.Abandoned || r.Unrecorded:
		r.Elapsed = l.nearestDelay(r.Elapsed)
		return cmp.Or(checkStepName("name", r.Name), checkStepType(r.Type))
	}
	if err := cmp.Or(checkStepName("name", r.Name), l.checkStepValue(r.Value), checkStepType(r.Type), checkStepFields(r), l.checkOwnAttempts(r)); err != nil {
		return err
	}
	r.Elapsed = l.nearestDelay(r.Elapsed)
	if r.Type == v1.StepType_STEP_TYPE_RUN || r.Type == v1.StepType_STEP_TYPE_FINISH {
		if r.Error != nil {
			fitParts(r.Error, l.level)
		}
		return nil
	}
	if r.Wait.AsDuration() > l.Delay {
		return invalid(reason.InvalidStep, "wait", "it would wait for %v, but at most %v is allowed", r.Wait.AsDuration(), l.Delay)
	}
	r.Wait = cmp.Or(l.nearestDelay(r.Wait), durationpb.New(l.Delay))
	if receives(r) && len(r.Signals) == 0 {
		r.Signals = []string{r.Name}
	}
	if err := cmp.Or(checkStepNames("signals", r.Signals), checkStepNames("rivals", r.Rivals)); err != nil {
		return err
	}
	for i, child := range r.Children {
		if err := c.checkChild(req, child, r.Type == v1.StepType_STEP_TYPE_GATHER); reason.From(err) != nil && reason.From(err).Code() == codes.InvalidArgument {
			return invalid(reason.InvalidStep, "children", "child %d of %d: %s", int(r.ChildrenOffset)+i+1, max(len(r.Children), int(r.ChildrenTotal)), reason.From(err).Message())
		} else if err != nil {
			return err
		}
	}
	return nil
}

func receives(r *stepRecord) bool {
	return r.Type == v1.StepType_STEP_TYPE_RECEIVE || r.Type == v1.StepType_STEP_TYPE_NEXT_MESSAGE
}

// hasOutcome reports whether a record has something that only a step with a name can have.
func hasOutcome(r *stepRecord) bool {
	return r.Value != nil || r.Error != nil || r.Wait != nil || len(r.Children)+len(r.Signals) > 0 || r.Abandoned || r.Unrecorded
}

func (l *limits) checkJournalVersion(r *stepRecord) error {
	switch {
	case r == nil:
		return nil
	case r.JournalVersion > api.JournalParallel:
		return invalid(reason.InvalidRequest, "journal_version", "this server knows journal_version up to %d", api.JournalParallel)
	case r.JournalVersion == api.JournalParallel:
		return Require(l.level, feature.ParallelWaits)
	case r.SuspendAfter != nil || r.Abandoned || r.Unrecorded || r.MaxAttempts != 0 || len(r.Rivals)+len(r.Warnings) > 0 || r.ChildrenTotal != 0 ||
		r.Type >= v1.StepType_STEP_TYPE_NEXT_MESSAGE:
		return invalid(reason.InvalidStep, "journal_version", "its type or one of its fields needs journal_version %d", api.JournalParallel)
	}
	return nil
}

// checkStepFeatures checks the fields of a record that need more than its journal_version.
func (l *limits) checkStepFeatures(r *stepRecord) error {
	if r == nil {
		return nil
	}
	for _, f := range [...]struct {
		name string
		used bool
	}{
		{feature.WaitAddresses, len(r.Rivals) > 0},
		{feature.FinishSteps, r.Type == v1.StepType_STEP_TYPE_FINISH},
		{feature.RenamedSteps, r.FormerName != ""},
		{feature.RunWarnings, len(r.Warnings) > 0},
		{feature.LargeGathers, r.ChildrenTotal != 0},
	} {
		if !f.used {
			continue
		}
		if err := Require(l.level, f.name); err != nil {
			return err
		}
	}
	switch n := len(r.Children); {
	case len(r.Warnings) > 0 && (r.Name != "" || r.Type == v1.StepType_STEP_TYPE_CONTINUE):
		return invalid(reason.InvalidStep, "warnings", "warnings need a record of their own, without a name")
	case n > api.MaxChildren && Require(l.level, feature.LargeGathers) != nil:
		return tooLarge(reason.InvalidStep, "children", api.MaxChildren,
			"it has %d children, but at most %d are allowed until the upgrade of the cluster is finished; gather them in several steps", n, api.MaxChildren)
	case r.FormerName != "":
		return checkStepName("former_name", r.FormerName)
	}
	return nil
}

func checkStepType(t v1.StepType) error {
	if t < v1.StepType_STEP_TYPE_RUN || (t > v1.StepType_STEP_TYPE_ADD && t != v1.StepType_STEP_TYPE_NEXT_MESSAGE && t != v1.StepType_STEP_TYPE_FINISH) {
		return invalid(reason.InvalidStep, "type", "its type must be RUN, SLEEP, RECEIVE, GATHER, ADD, NEXT_MESSAGE, FINISH or CONTINUE")
	}
	return nil
}

func (l *limits) checkOwnAttempts(r *stepRecord) error {
	if r.MaxAttempts == 0 && r.Retry == nil {
		return nil
	}
	if r.Type != v1.StepType_STEP_TYPE_RUN || r.MaxAttempts == 0 || r.Attempt < 1 {
		return invalid(reason.InvalidStep, "max_attempts", "only a RUN has attempts of its own, and it then needs max_attempts and attempt")
	}
	if r.Error == nil {
		return nil // A value must not be lost because of a policy that it does not need.
	}
	if err := l.checkOptions(nil, r.MaxAttempts, r.Retry, nil); err != nil {
		return invalid(reason.InvalidStep, "retry", "%s", reason.From(err).Message())
	}
	return nil
}

func (c *call) checkContinue(r *stepRecord) error {
	if len(r.Children) > 1 || r.Value != nil {
		return invalid(reason.InvalidStep, "children", "a CONTINUE has no value, and at most one child")
	}
	r.Signals = r.Signals[:min(len(r.Signals), api.MaxJournalEntries)] // No journal has more waits.
	for _, child := range r.Children {
		if err := c.f.limits.Load().checkTask(child.GetTask()); err != nil {
			return invalid(reason.InvalidStep, "children", "the task cannot continue: %s", reason.From(err).Message())
		}
	}
	return nil
}

// checkStepFields checks that a step has what its type needs, and nothing of another type.
func checkStepFields(r *stepRecord) error {
	for _, child := range r.Children {
		if child.GetTask().GetRelayed() != nil {
			return invalid(reason.InvalidStep, "children", "a child has no age; remove relayed")
		}
	}
	run := r.Type == v1.StepType_STEP_TYPE_RUN
	add := r.Type == v1.StepType_STEP_TYPE_ADD
	n := len(r.Children)
	switch {
	case !run && (r.Value != nil || r.Error != nil), r.Value != nil && r.Error != nil:
		return invalid(reason.InvalidStep, "value", "only a RUN has a value or an error, and not both")
	case r.Wait != nil && (run || add || r.Type == v1.StepType_STEP_TYPE_FINISH), r.Wait == nil && r.Type == v1.StepType_STEP_TYPE_SLEEP:
		return invalid(reason.InvalidStep, "wait", "a SLEEP needs a wait, and a RUN, an ADD or a FINISH has none")
	case len(r.Signals)+len(r.Rivals) > 0 && !receives(r):
		return invalid(reason.InvalidStep, "signals", "only a RECEIVE or a NEXT_MESSAGE has signals and rivals")
	case len(r.Rivals) > api.MaxSignals:
		return tooLarge(reason.InvalidStep, "rivals", api.MaxSignals, "it has %d rivals, but at most %d are allowed", len(r.Rivals), api.MaxSignals)
	case len(r.Signals) > api.MaxSignals:
		return tooLarge(reason.InvalidStep, "signals", api.MaxSignals, "it waits for %d signals, but at most %d are allowed", len(r.Signals), api.MaxSignals)
	case add && n != 1, !add && n > 0 && r.Type != v1.StepType_STEP_TYPE_GATHER:
		return invalid(reason.InvalidStep, "children", "an ADD has one child, a GATHER any number, and other steps have none")
	case r.ChildrenTotal == 0 && r.ChildrenOffset == 0:
	case r.Type != v1.StepType_STEP_TYPE_GATHER, n == 0, r.ChildrenOffset < 0, int64(r.ChildrenOffset)+int64(n) > int64(r.ChildrenTotal):
		return invalid(reason.InvalidStep, "children_total", "a part of a GATHER has at least one child, and lies within children_total")
	}
	return nil
}

// checkChild checks a child like an add, and gives it its queue and its ID.
func (c *call) checkChild(req *v1.RecordStepsRequest, child *v1.RecordStepsRequest_Child, gathered bool) error {
	t := child.GetTask()
	if t.GetId() != "" || t.GetUnique() != nil || len(t.GetAfter()) > 0 || t.GetBatch() != nil || t.GetBatchSize() != 0 {
		return invalid(reason.InvalidStep, "children", "a child can have no ID of its own, unique value, dependencies or batch")
	}
	if len(child.GetDigest()) > api.MaxDigestBytes {
		return tooLarge(reason.InvalidStep, "digest", api.MaxDigestBytes, "its digest has more than %d bytes", api.MaxDigestBytes)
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
	c.f.limits.Load().giveID(t)
	return nil
}

func checkStepNames(field string, names []string) error {
	for _, name := range names {
		if err := checkStepName(field, name); err != nil {
			return err
		}
	}
	return nil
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
		return tooLarge(reason.InvalidStep, "value", limit, "its value has %d bytes, but at most %d are allowed; "+envelope.OffloadAdvice, n, limit)
	}
	if !fitsFormat(v) {
		return invalid(reason.InvalidStep, "value", "its value is not valid in its format; send it as bytes")
	}
	return nil
}

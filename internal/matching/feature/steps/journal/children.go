package journal

import (
	"cmp"
	"fmt"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/digest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// start posts the task of a child or an add.
func (r *Run) start(s *entry, c *v1.RecordStepsRequest_Child) {
	t := r.inherit(c.GetTask())
	s.replay.Digest = c.GetDigest()
	id, invalid := uuid.Parse(t.GetId())
	spec, err := proto.Marshal(t)
	r.err = cmp.Or(r.err, invalid, err)
	s.ClearErased()
	s.Task = rows.StepTask{ID: routing.TaskID(id), Queue: c.GetQueue(), Key: t.GetKey(), Kind: t.GetKind()}
	caller := &rows.Caller{Address: rows.Address{Queue: r.ID.Queue, Partition: r.ID.Number, ID: r.task.ID}, Key: r.task.Constraints.GetKey(),
		Seq: s.Seq, Number: s.Number, Gathers: s.Type == rows.StepChild}
	r.edit.Messages = append(r.edit.Messages, rows.QueueMessage{Queue: s.Task.Queue, Message: rows.ChildMessage(caller, s.Task.ID, spec)})
}

// inherit returns a child with what it gets from its caller.
func (r *Run) inherit(child *v1.TaskSpec) *v1.TaskSpec {
	if !r.task.Constraints.Has(rows.FlagInherit) {
		return child
	}
	caller := r.storedBody()
	child = proto.CloneOf(child)
	child.ChildrenInherit = cmp.Or(child.ChildrenInherit, new(true))
	child.Priority = cmp.Or(child.Priority, int32(caller.Priority))
	if child.FairnessKey == "" {
		child.FairnessKey = caller.FairKey
		child.FairnessWeight = cmp.Or(child.FairnessWeight, caller.Weight)
	}
	return child
}

// order has a child cancelled or redriven.
func (r *Run) order(kind rows.MessageKind, child *entry) {
	spec, err := proto.Marshal(&v1.TaskSpec{Key: child.Task.Key})
	r.err = cmp.Or(r.err, err)
	r.edit.Messages = append(r.edit.Messages, rows.QueueMessage{Queue: child.Task.Queue, Message: rows.Message{Kind: kind, ID: child.Task.ID, Body: spec}})
}

// cancel cancels the unfinished and the dead children among some entries.
func (r *Run) cancel(entries []*entry) {
	for _, s := range entries {
		if s.Type == rows.StepChild && (s.State == rows.StepWaiting || s.Dead) {
			r.order(rows.MessageCancel, s)
		}
	}
}

func (r *Run) childrenOf(s *entry) []*entry {
	if s.Children == 0 {
		return nil
	}
	return r.between(s.Number+1, s.Number+1+uint64(s.Children))
}

func childrenTotal(req *Record) int32 {
	return cmp.Or(req.GetChildrenTotal(), int32(len(req.GetChildren())))
}

// gather starts the children in a record, and returns the state of their step. After a redrive, only the failed ones start again.
func (r *Run) gather(s *entry, req *Record) rows.StepState {
	specs := req.GetChildren()
	s.IgnoreFailures = req.GetIgnoreFailures()
	s.Children = childrenTotal(req)
	s.Error = rows.ErrorParts{}
	s.Task = rows.StepTask{}
	isNew := s.State != rows.StepRetrying
	if isNew {
		r.head.Last += uint64(s.Children) // Other entries can come between two parts.
	} else if req.GetChildrenTotal() == 0 { // The worker has put the parts in order.
		specs = inRecordedOrder(s, r.childrenOf(s), specs)
	}
	for i, spec := range specs {
		if req.GetChildrenOffset()+int32(i) < s.call.Recorded {
			continue // The part is repeated.
		}
		s.call.Recorded++
		number := s.Number + uint64(s.call.Recorded)
		if isNew || r.step(number) == nil {
			child := r.insert(number, s.Name, rows.StepChild)
			child.Gather = s.Number
			r.start(child, spec)
			r.save(child, rows.StepWaiting)
		} else {
			r.restartIfFailed(s, r.step(number), spec)
		}
	}
	if s.call.Recorded < s.Children {
		return rows.StepRetrying
	}
	s.call.Recorded = 0
	return rows.StepWaiting
}

func (r *Run) restartIfFailed(s, child *entry, spec *v1.RecordStepsRequest_Child) {
	if child.State != rows.StepFailed || resultDidNotFit(child) {
		return
	}
	if child.Dead {
		r.order(rows.MessageRedrive, child)
	} else {
		r.start(child, spec)
	}
	child.Dead = false
	child.Error = rows.ErrorParts{}
	r.settle(s, child, rows.StepWaiting)
}

// resultDidNotFit reports whether a child counts as failed although it has done its work.
func resultDidNotFit(child *entry) bool {
	return !child.Dead && child.Error.Type == api.ErrorResultTooLarge
}

// inRecordedOrder returns the children that a replay has listed in the order of their entries.
func inRecordedOrder(s *entry, children []*entry, specs []*v1.RecordStepsRequest_Child) []*v1.RecordStepsRequest_Child {
	recorded := make([]string, len(specs))
	for _, child := range children {
		recorded[child.Number-s.Number-1] = child.replay.Digest
	}
	current := make([]string, len(specs))
	for i, spec := range specs {
		current[i] = spec.GetDigest()
	}
	indexes, _ := digest.Match(recorded, current)
	sorted := make([]*v1.RecordStepsRequest_Child, len(specs))
	for i, spec := range specs {
		sorted[indexes[i]] = spec
	}
	return sorted
}

// failWaiting cancels the children of a step that have not ended.
func (r *Run) failWaiting(s *entry, why rows.ErrorParts) {
	for _, child := range r.childrenOf(s) {
		if child.State == rows.StepWaiting {
			r.order(rows.MessageCancel, child)
			child.Error = why
			r.settle(s, child, rows.StepFailed)
		}
	}
}

// abandonChildren cancels the dead children too, since nobody wants them to be redriven.
func (r *Run) abandonChildren(s *entry) {
	r.failWaiting(s, rows.ErrorParts{Type: api.ErrorCancelled, Message: "its caller has gone on without it"})
	r.cancel(r.childrenOf(s))
}

// settle gives a child another state, and counts that in its gather, which the caller has to save.
func (r *Run) settle(s, child *entry, state rows.StepState) {
	count := func(n int32) {
		if child.State != rows.StepWaiting {
			s.Ended += n
		}
		if child.State == rows.StepFailed {
			s.Failed += n
		}
	}
	count(-1)
	r.save(child, state)
	count(1)
}

// gathered ends a gather whose children have all ended or died.
func (r *Run) gathered(s *entry) {
	if s.Failed == 0 || s.IgnoreFailures {
		r.save(s, rows.StepCompleted)
		return
	}
	for _, child := range r.childrenOf(s) {
		if child.State == rows.StepFailed {
			s.Task, s.Error = child.Task, child.Error
			break
		}
	}
	others := ""
	if s.Failed > 1 {
		others = fmt.Sprintf(" and %d more", s.Failed-1)
	}
	s.Error.Message = api.CutError(fmt.Sprintf("child %s %s%s: %s", s.Task.Kind, s.Task.ID, others, s.Error.Message), api.MaxErrorMessageBytes)
	r.save(s, rows.StepFailed)
}

// timeOutGather ends a gather at its deadline. The children that are left fail.
func (r *Run) timeOutGather(s *entry) {
	r.failWaiting(s, rows.ErrorParts{Type: api.ErrorTimeout, Message: "it did not end within the timeout of the step, and was cancelled"})
	if s.Ended < s.Children { // A repair has removed one.
		s.Error = rows.ErrorParts{Type: api.ErrorInvalidStep, Message: "the record of a child is lost; redrive the task from this step"}
		r.save(s, rows.StepFailed)
		return
	}
	r.gathered(s)
}

// Report records what has become of a child.
func (r *Run) Report(report *rows.Report) {
	child := r.step(report.Caller.Number)
	if child == nil || child.Task.ID != report.Child || child.Erased() {
		return // It was discarded or replaced, or must not come back.
	}
	if report.Outcome == rows.OutcomeErased {
		r.eraseChild(child)
		return
	}
	if child.Type == rows.StepAdd {
		child.Error = failureOf(report)
		r.save(child, child.State)
		return
	}
	r.endDueWaits()
	// The handler has read the children of a completed gather, so they never change.
	s := r.step(child.Gather)
	if s == nil || s.State == rows.StepCompleted {
		return
	}
	// A child can complete before its cancellation arrives. A redrive must not add it again.
	completedLate := child.State == rows.StepFailed && report.Outcome == rows.OutcomeCompleted
	if child.State != rows.StepWaiting && !child.Dead && !completedLate {
		return
	}
	state := rows.StepFailed
	dead := report.Outcome == rows.OutcomeDead
	why := r.full(0, len(report.Value))
	switch {
	case report.Outcome != rows.OutcomeCompleted:
		// A dead child that is removed has still failed of what it died of.
		if dead || !child.Dead {
			child.Error = failureOf(report)
		}
	case why != "":
		child.Error = rows.ErrorParts{Type: api.ErrorResultTooLarge, Message: why}
	default:
		state = rows.StepCompleted
		child.Value = report.Value
		child.Error = rows.ErrorParts{}
	}
	child.Dead = dead
	r.edit.Progressed = true
	r.settle(s, child, state)
	r.save(s, s.State)
	r.resolve(s)
}

func failureOf(r *rows.Report) rows.ErrorParts {
	switch r.Outcome {
	case rows.OutcomeDead:
		return r.Error
	case rows.OutcomeDeleted:
		return rows.ErrorParts{Type: api.ErrorCancelled, Message: "it " + r.Error.Message}
	case rows.EndingExpired.Outcome():
		return rows.ErrorParts{Type: api.ErrorExpired, Message: "no worker started it within its time to live"}
	}
	return rows.ErrorParts{Type: api.ErrorCancelled, Message: "it was cancelled, purged or dropped"}
}

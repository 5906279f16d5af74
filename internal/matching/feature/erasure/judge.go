package erasure

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// What a scan concludes from a task.

// judge reports whether the request selects a task, or else why it is left although it might.
func (s *scan) judge(e *rows.Erasable) (matches bool, gap v1.ErasureGapReason, err error) {
	if !s.selects || (len(s.ids) > 0 && !s.ids[e.ID]) {
		return false, 0, nil
	}
	historyOnly := s.GetRequest().GetHistoryOnly()
	if historyOnly && s.filter.AddedBefore != 0 && e.Kept.CompletedAt >= s.filter.AddedBefore {
		return false, 0, nil
	}
	f := e.Found
	if err := s.complete(&f); err != nil {
		return false, 0, err
	}
	f.Body.ExpiresAt = 0 // A task that can no longer run still has its content.
	filter := s.filter
	if e.Gone && e.HasBody && !e.Kept.Whole() {
		f.Kept = &rows.Kept{BodySize: int64(e.Size)} // Its failure handler is still to be added.
	}
	if !e.HasBody {
		if e.Constraints != nil && filter.Key != "" {
			if filter.Key != e.Constraints.Key {
				return false, 0, nil
			}
			filter.Key = ""
		}
		if filter.NeedsTask() {
			filter = search.Filter{States: filter.States, AddedFrom: filter.AddedFrom, AddedBefore: filter.AddedBefore}
			gap = v1.ErasureGapReason_ERASURE_GAP_REASON_NOT_KEPT
		}
	}
	verdict, err := filter.Judge(&f, s.clock)
	switch {
	case err != nil || verdict == search.Miss:
		return false, 0, err
	case verdict == search.Unreadable:
		gap = v1.ErasureGapReason_ERASURE_GAP_REASON_UNREADABLE
	case gap == 0 && e.AddedAt > s.GetStartedAt() && !(s.GetArrivals() && isCopy(e)):
		gap = v1.ErasureGapReason_ERASURE_GAP_REASON_ADDED_LATER
	case gap == 0 && historyOnly && s.isNeeded(e):
		gap = v1.ErasureGapReason_ERASURE_GAP_REASON_NEEDED
	}
	return gap == 0, gap, nil
}

// isNeeded reports whether an ended task would outlast its queue's retention of whole tasks.
func (s *scan) isNeeded(e *rows.Erasable) bool {
	k, own := e.Kept, e.Body.Extensions.Options()
	switch {
	case s.cancelling[e.Seq], e.HasBody && !k.Whole():
		return true
	case own.KeepCompleted > 0 && k.BodyUntil > s.GetNow():
		return true
	}
	return k.HasResult() && min(k.ResultUntil, k.CompletedAt+cmp.Or(own.KeepResult, s.GetKeepResult())) > s.GetNow()
}

// complete reads what only some filters ask for.
func (s *scan) complete(f *rows.Found) (err error) {
	if s.filter.Error != "" || s.filter.ErrorGroup != "" {
		if f.Gone {
			err = f.ReadKeptError(s.v, s.uid)
		} else {
			err = f.ReadErrorType(s.v, s.uid)
		}
	}
	if err == nil && s.filter.Step != "" {
		err = f.ReadSteps(s.v, s.uid, api.MaxJournalEntries)
	}
	return err
}

// link adds the tasks that a candidate names.
func (s *scan) link(c *v1.ErasureScanPage_Candidate, e *rows.Erasable) error {
	c.Sources = sourcesOf(e)
	if !e.Gone || e.Kept.Whole() {
		c.Parents = keyedParents(e)
	}
	if caller := e.Constraints.GetCaller(); caller != nil {
		if !c.Matches && c.Gap == 0 && s.maySelect(caller, e) {
			c.PossibleOwner = linkTo(caller)
		}
		if caller.Gathers && (e.Gone || e.State == rows.StoredDead) && s.selects {
			c.JudgedFor = linkTo(caller)
		}
	}
	if c.Matches || s.GetRequest() == nil || !(e.Journal != nil || e.Constraints.Has(rows.FlagSteps)) {
		return nil
	}
	return rows.Each(s.v, s.uid, &rows.Step{Seq: e.Seq}, &rows.Step{Seq: e.Seq, Number: rows.SeqEnd}, func(step *rows.Step) bool {
		s.bytes += len(step.Name) + len(step.Value) + stepOverhead
		s.linkChild(c, step)
		return true
	})
}

// stepOverhead is what reading a step counts towards the size of a page, beside its name and its value.
const stepOverhead = 256

// linkChild takes a step of a candidate. It matters if the step's child is no longer kept, and so is no candidate itself.
func (s *scan) linkChild(c *v1.ErasureScanPage_Candidate, step *rows.Step) {
	child := step.Task
	if (step.Type != rows.StepChild && step.Type != rows.StepAdd) || step.Erased() || !s.selectsIn(child.Queue) {
		return
	}
	if step.State == rows.StepWaiting || step.StartedAt > s.GetStartedAt() {
		return // The child is still there, or is too new.
	}
	if (len(s.ids) > 0 && !s.ids[child.ID]) || (s.filter.Key != "" && s.filter.Key != child.Key) {
		return
	}
	switch {
	case s.byNames:
		c.SelectedChildren = append(c.SelectedChildren, &v1.ChildStep{Number: step.Number, Child: child.ID[:], Queue: child.Queue})
	case s.filter.NeedsTask() && step.Type == rows.StepChild && (step.Value != "" || step.Dead):
		c.PossibleChildren++
	}
}

// maySelect reports whether the request could select a caller, as far as its child tells. It matters if the caller is no longer kept.
func (s *scan) maySelect(caller *rows.Caller, child *rows.Erasable) bool {
	f := &s.filter
	differs := func(wanted, has string) bool { return wanted != "" && has != "" && has != wanted }
	switch {
	case !s.selectsIn(caller.Queue):
		return false
	case len(s.ids) > 0:
		return s.ids[caller.ID]
	case f.Key != "" && f.Key != caller.Key, differs(f.FairKey, child.Body.FairKey):
		return false
	}
	return f.NeedsTask() && !slices.ContainsFunc(f.Headers, func(h rows.Header) bool { return differs(h.Value, header(child, h.Key)) })
}

package journal

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Describe returns the summary of a task's journal, and the progress of the children that it waits for. Either may be nil.
func Describe(s Site, f *rows.Found) (*v1.Run, *v1.Progress, error) {
	r := Open(s, f)
	warnings := r.head.Warnings()
	streams := r.streamSummaries()
	if r.head.Entries+r.head.LogLines == 0 && len(warnings)+len(streams) == 0 && !f.Constraints.Has(rows.FlagSteps) {
		return nil, nil, r.err
	}
	_, bytes := r.usage()
	run := &v1.Run{Steps: int32(r.head.Entries), LogLines: r.head.LogLines, Bytes: unlessZero(int32(bytes)), UnreadMessages: unlessZero(int32(len(r.unread)))}
	run.WorkerWarnings = warnings
	run.Streams = streams
	if f.Gone {
		run.WorkerWarnings = append(warnings, r.unreceivedAnswers()...)
		return run, nil, r.err
	}
	run.Waits = unlessZero(int32(len(r.waits)))
	run.Warning = r.warning()
	if f.Constraints.Has(rows.FlagParallel) {
		run.JournalVersion = new(int32(api.JournalParallel))
	}
	if r.state.Unrecorded {
		run.UnrecordedStep = &r.state.FailedAt
	} else if f.State == rows.StoredDead {
		run.StandingFailure, run.CaughtFailure = r.standingFailure()
	}
	wait := r.step(r.head.Waiting)
	if wait == nil || !r.suspended() {
		return run, nil, r.err
	}
	run.Waiting = r.forPeople(&wait.Step)
	progress := progressOf(r.waitsOf(rows.StepGather))
	return run, progress, r.err
}

func progressOf(gathers []*entry) *v1.Progress {
	var ended, children int32
	var changedAt int64
	for _, s := range gathers {
		ended += s.Ended
		children += s.Children
		changedAt = max(changedAt, s.ChangedAt)
	}
	if children == 0 {
		return nil
	}
	name := gathers[0].Name
	if len(gathers) > 1 {
		name += fmt.Sprintf(" and %d more", len(gathers)-1)
	}
	text := fmt.Sprintf("%s: %d of %d children", name, ended, children)
	return &v1.Progress{Fraction: new(float64(ended) / float64(children)), Text: api.CutError(text, api.MaxProgressBytes), UpdatedAt: timestamp(changedAt)}
}

func unlessZero[T comparable](value T) *T {
	var zero T
	if value == zero {
		return nil
	}
	return new(value)
}

package journal

import (
	"strings"

	"github.com/google/uuid"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Copy reverses List, for the task that a rerun adds. It also returns the flags of that task.
func Copy(steps []*v1.Step) ([]rows.Step, rows.TaskFlags) {
	entries := make([]rows.Step, len(steps))
	flags := rows.FlagSteps
	var number, gather uint64
	for i, step := range steps {
		s := entryOf(step)
		if s.Type == rows.StepNextMessage && s.Signal != "" {
			// A consumed message has no entry, but keeps a number, under which a redrive gives it back.
			number++
			replay := s.Replay()
			replay.Message = number
			s.SetReplay(replay)
		}
		number++
		s.Number = number
		if s.Type == rows.StepChild {
			s.Gather = gather
		} else {
			gather = s.Number
		}
		if s.Type == rows.StepNextMessage || s.Type == rows.StepFinish || s.State == rows.StepAbandoned {
			flags |= rows.FlagParallel
		}
		entries[i] = s
	}
	return entries, flags
}

func entryOf(step *v1.Step) rows.Step {
	d := step.GetDetails()
	id, _ := uuid.Parse(step.GetTask().GetId()) // Most entries have none.
	s := rows.Step{
		Name: step.GetName(), Type: rows.StepType(step.GetType()), State: rows.StepState(step.GetState()),
		StartedAt: d.GetStartedAt().AsTime().UnixNano(), ChangedAt: d.GetEndedAt().AsTime().UnixNano(),
		Attempts: d.GetAttempts(), Worker: d.GetWorkerIdentity(), Version: d.GetWorkerVersion(),
		Value: convert.Value(step.GetValue()).Pack(), Error: convert.ErrorParts(step.GetError()),
		Signals: strings.Join(d.GetSignals(), "\n"), Signal: step.GetSignal(),
		Children: d.GetChildren(), Ended: d.GetChildrenEnded(), Failed: d.GetChildrenFailed(),
		Task: rows.StepTask{ID: routing.TaskID(id), Queue: step.GetTask().GetQueue(), Key: step.GetTask().GetKey(), Kind: d.GetKind()},
	}
	s.SetReplay(rows.Replay{Order: step.GetOrder(), Digest: step.GetDigest(), Elapsed: int64(step.GetElapsed().AsDuration())})
	s.SetCall(rows.Call{FormerName: step.GetFormerName()})
	return s
}

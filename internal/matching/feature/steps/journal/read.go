package journal

import (
	"cmp"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// listedSteps is the most entries in a page of List.
const listedSteps = 1000

// ParseToken returns the number of the entry at which a page begins.
func ParseToken(token string) (uint64, error) {
	from, err := strconv.ParseUint(cmp.Or(token, "1"), 10, 32)
	if err != nil {
		return 0, refusal(reason.InvalidPageToken, "the page token is not from this call; copy it unchanged from the previous response")
	}
	return from, nil
}

// page calls fn for the entries of task seq until it returns false, and returns the token of that entry.
func (s Site) page(seq, from uint64, fn func(*rows.Step) bool) (next string, err error) {
	err = rows.Each(s.View, s.UID, &rows.Step{Seq: seq, Number: from}, &rows.Step{Seq: seq, Number: rows.SeqEnd}, func(row *rows.Step) bool {
		if !fn(row) {
			next = strconv.FormatUint(row.Number, 10)
		}
		return next == ""
	})
	return next, err
}

// ForWorker returns a page of the journal of task seq. It deducts its bytes from room, and ends when that is used up.
func ForWorker(s Site, seq, from uint64, room *int64) (*v1.Journal, error) {
	return EndedAfter(s, seq, from, -1, room)
}

// EndedAfter is ForWorker for the steps with a higher order than after, and their children.
func EndedAfter(s Site, seq, from uint64, after int32, room *int64) (_ *v1.Journal, err error) {
	head := &rows.Journal{Seq: seq}
	if _, err := rows.Get(s.View, s.UID, head); err != nil {
		return nil, err
	}
	state := head.State()
	j := &v1.Journal{Epoch: head.Epoch, Linger: duration(state.Linger)}
	if !s.OldFormat || head.Extensions != "" {
		j.Order = &state.Order
	}
	if state.Order <= after {
		return j, nil
	}
	wanted := true // Children follow their gather, and a page begins with an entry that is wanted.
	j.NextPageToken, err = s.page(seq, max(from, state.First), func(row *rows.Step) bool {
		if after >= 0 && row.Type.Called() {
			wanted = row.Replay().Order > after
		}
		if !wanted || row.Type.Sent() {
			return true
		}
		if *room <= 0 {
			return false
		}
		*room -= row.Size()
		j.Steps = append(j.Steps, forWorker(row))
		return true
	})
	return j, err
}

// List returns a page of a task's journal for people. It leaves out values above maxValue, unless that is 0.
func List(s Site, f *rows.Found, from uint64, maxValue int32) (_ *v1.ListStepsResponse, err error) {
	r := Open(s, f)
	list := &v1.ListStepsResponse{}
	size := int64(0)
	list.NextPageToken, err = s.page(f.Seq, from, func(row *rows.Step) bool {
		if size >= api.PageBytes || len(list.Steps) == listedSteps {
			return false
		}
		step := r.forPeople(row)
		if maxValue > 0 && step.Details.ValueBytes > maxValue {
			step.Value = nil
			row.Value = ""
		}
		list.Steps = append(list.Steps, step)
		size += row.Size()
		return true
	})
	return list, cmp.Or(r.err, err)
}

func forWorker(s *rows.Step) *v1.Step {
	step := &v1.Step{Name: s.Name, Type: v1.StepType(s.Type), State: v1.StepState(s.State), Value: convert.ValueProto(s.Value.Unpack()), Epoch: s.Epoch, Signal: s.Signal}
	replay := s.Replay()
	step.Order = unlessZero(replay.Order)
	step.FormerName = unlessZero(s.Call().FormerName)
	step.Digest = unlessZero(replay.Digest)
	step.Failures = unlessZero(replay.Failures)
	step.Elapsed = duration(replay.Elapsed)
	if s.State == rows.StepFailed {
		step.Error = cmp.Or(convert.ErrorPartsProto(s.Error), &v1.TaskError{})
	}
	if t := &s.Task; t.Queue != "" {
		step.Task = &v1.TaskRef{Id: t.ID.String(), Queue: t.Queue, Key: t.Key}
	}
	return step
}

func (r *Run) forPeople(s *rows.Step) *v1.Step {
	step := forWorker(s)
	d := &v1.StepDetails{StartedAt: timestamp(s.StartedAt), Attempts: s.Attempts, WorkerIdentity: s.Worker, WorkerVersion: s.Version, Kind: s.Task.Kind,
		ValueBytes: int32(len(step.Value.GetPayload())), Signals: rows.SplitLines(s.Signals), Children: s.Children, ChildrenEnded: s.Ended, ChildrenFailed: s.Failed}
	if s.State != rows.StepWaiting {
		d.EndedAt = timestamp(s.ChangedAt)
	}
	if s.Deadline != 0 {
		d.Deadline = timestamp(r.deadline(s) + r.Drift)
	}
	if s.Type == rows.StepSignal && s.Signal != "" {
		d.Addressee = new(addressee(s))
		step.Name = s.Signal
		step.Signal = ""
	}
	step.Details = d
	step.Error = convert.ErrorPartsProto(s.Error)
	return step
}

func timestamp(at int64) *timestamppb.Timestamp { return timestamppb.New(time.Unix(0, at)) }

// duration returns nil for 0.
func duration(nanoseconds int64) *durationpb.Duration {
	if nanoseconds == 0 {
		return nil
	}
	return durationpb.New(time.Duration(nanoseconds))
}

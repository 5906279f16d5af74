package explain

import (
	"cmp"
	"math"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/forecast"
)

func explanationProto(row *v1.StoredQueue, s *lag.State, e *lag.Explanation) *v1.QueueExplanation {
	out := &v1.QueueExplanation{
		Behind: e.Behind, Cause: v1.QueueExplanation_Cause(e.Cause), Summary: finding.Summary(e.Findings), Findings: findingsProto(row, e.Findings),
		SinceOrEarlier: e.OrEarlier, BacklogAge: durationpb.New(s.Age),
		AddRate: e.AddRate, CompleteRate: e.CompleteRate, FailRate: e.FailRate, ReleaseRate: e.ReleaseRate,
		Ready: s.Ready, Leased: s.Leased + s.Silent.Tasks, Held: s.Held + s.Suspended, Delayed: s.Delayed - s.Retrying, Retrying: s.Retrying, Dead: s.Dead, Outgoing: s.Outgoing,
		Workers: &v1.WorkerDemand{
			Present: int32(s.Workers), Wanted: int32(e.Wanted), RatePerWorker: e.PerWorker, CappedBy: v1.QueueExplanation_Cause(e.CappedBy), MoreWouldNotHelp: e.Futile,
		},
	}
	for _, f := range out.Findings {
		for _, m := range f.Remedies {
			out.NextStep = cmp.Or(out.NextStep, m.Command)
		}
	}
	if e.Behind {
		out.Since = timestamppb.New(e.Since)
	}
	if silent := s.Silent; silent.Tasks > 0 {
		out.Silent = &v1.SilentLeases{
			Tasks: silent.Tasks, WorkerCount: int32(silent.Workers), Workers: silent.Names, SilentFor: durationpb.New(silent.For),
			Until: timestamppb.New(s.Now.Add(silent.Left)), ReleaseCommand: remedyProto(row, finding.Remedy{Action: finding.ReleaseSilent}).Command,
		}
	}
	if e.DoneIn > 0 {
		out.DoneIn = durationpb.New(e.DoneIn)
	}
	if e.Pace > 0 {
		out.Workers.ToKeepUp, out.Workers.ToFinishInHour = new(int32(e.KeepUp)), new(int32(e.InHour))
	}
	return out
}

func findingsProto(row *v1.StoredQueue, all []finding.Finding) (out []*v1.Finding) {
	for _, f := range all {
		p := &v1.Finding{Cause: string(f.Cause), Text: f.Text(), Tasks: f.Tasks, Workers: int32(f.Workers), Rate: f.Rate}
		if f.Keys > 0 {
			p.Keys = new(f.Keys)
		}
		if !f.Until.IsZero() {
			p.Until = timestamppb.New(f.Until)
		}
		if f.Limit != "" {
			p.Limit = new(f.Limit)
			p.LimitUsers = limitUsersProto(f.Users)
		}
		if f.Time > 0 {
			p.Duration = durationpb.New(f.Time)
		}
		for _, m := range f.Remedies {
			p.Remedies = append(p.Remedies, remedyProto(row, m))
		}
		out = append(out, p)
	}
	return out
}

func remedyProto(row *v1.StoredQueue, m finding.Remedy) *v1.WaitReason_Remedy {
	a := m.Advice(row.GetNamespace(), row.GetName())
	return &v1.WaitReason_Remedy{Action: string(m.Action), Text: a.Text, Command: a.Command, Caution: a.Caution}
}

func reasonsProto(row *v1.StoredQueue, reasons ...forecast.Reason) (out []*v1.WaitReason) {
	for _, r := range reasons {
		p := &v1.WaitReason{Cause: v1.WaitCause(r.Cause), Text: finding.Summary(r.Findings), Findings: findingsProto(row, r.Findings), TaskId: r.TaskID}
		for i, m := range r.Remedies {
			p.Remedies = append(p.Remedies, remedyProto(row, m.Remedy))
			p.Remedies[i].Start = estimateProto(m.Start)
		}
		out = append(out, p)
	}
	return out
}

func whatIfOf(w *v1.WhatIf) (out forecast.WhatIf) {
	if w == nil {
		return out
	}
	out.MoreWorkers, out.Rate = int(w.MoreWorkers), w.RateLimit
	if w.Workers != nil {
		out.Workers = new(int(*w.Workers))
	}
	if w.NoRateLimit {
		out.Rate = new(math.Inf(1))
	}
	return out
}

func estimateProto(e forecast.Estimate) *v1.Estimate {
	if e.Never != forecast.NoCause {
		return &v1.Estimate{NeverBecause: v1.WaitCause(e.Never)}
	}
	return &v1.Estimate{Wait: durationpb.New(forecast.Duration(e.Wait)), AtLeast: e.AtLeast}
}

func basisProto(b forecast.Basis) *v1.ForecastBasis {
	p := &v1.ForecastBasis{Workers: int32(b.Workers), Capacity: int64(b.Capacity), AddRate: b.AddRate}
	if b.Measured {
		p.RunTime = durationpb.New(forecast.Duration(b.RunTime))
	}
	return p
}

func minutesProto(minutes []lag.Minute) []*v1.QueueMinute {
	out := make([]*v1.QueueMinute, len(minutes))
	for i, m := range minutes {
		out[i] = &v1.QueueMinute{
			Start: timestamppb.New(m.Start), Recorded: &durationpb.Duration{Seconds: int64(m.Seconds)}, BacklogAge: durationpb.New(m.Age), Ready: m.Ready,
			Added: int64(m.Added), Completed: int64(m.Completed), Failed: int64(m.Failed), Workers: int32(m.Workers),
		}
	}
	return out
}

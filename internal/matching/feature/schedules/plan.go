package schedules

import (
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/warnings"
)

// Normal returns a copy of a spec in which all ways to say the same look the same, so that specs can be compared.
func Normal(spec *v1.ScheduleSpec) *v1.ScheduleSpec {
	s := &v1.ScheduleSpec{Task: &v1.TaskSpec{}}
	proto.Merge(s, spec)
	if s.Missed == v1.ScheduleSpec_MISSED_ONE {
		s.Missed = v1.ScheduleSpec_MISSED_UNSPECIFIED
	}
	if s.Overlap == v1.ScheduleSpec_OVERLAP_ALLOW {
		s.Overlap = v1.ScheduleSpec_OVERLAP_UNSPECIFIED
	}
	t := s.Task
	t.IgnoreFailedDependencies = false // The task of a schedule has no dependencies.
	if t.GetPayloadFormat() == v1.PayloadFormat_PAYLOAD_FORMAT_UNSPECIFIED {
		t.PayloadFormat = nil
	}
	if !t.GetChildrenInherit() {
		t.ChildrenInherit = nil
	}
	if t.Unique.GetMode() == v1.Unique_MODE_KEEP_FIRST {
		t.Unique.Mode = v1.Unique_MODE_UNSPECIFIED
	}
	if t.OnFailure != nil && !t.OnFailure.GetOnCancel() {
		t.OnFailure.OnCancel = nil
	}
	return s
}

// Warnings returns what is ambiguous, contradictory or without effect in a spec.
func Warnings(spec *v1.ScheduleSpec) []string {
	return append(doubts(spec), warnings.Texts(warnings.OfTask(spec.GetTask(), nil))...)
}

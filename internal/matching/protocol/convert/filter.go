package convert

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// FilterOf converts a filter that the frontend has checked.
func FilterOf(p *v1.TaskFilter) search.Filter {
	f := search.Filter{Kinds: p.GetKinds(), Key: p.GetKey(), FairKey: p.GetFairnessKey(), Error: strings.ToLower(p.GetErrorContains()),
		AddedFrom: BoundOf(p.GetAddedAfter()), AddedBefore: BoundOf(p.GetAddedBefore()), AttemptsFrom: int64(p.GetMinAttempts())}
	f.ErrorGroup = p.GetErrorGroup()
	f.Payload = strings.ToLower(p.GetPayloadContains())
	f.Step = p.GetStep()
	f.NoChildren = p.GetNoChildren()
	f.Workers = p.GetWorkers()
	f.SilentFor = int64(p.GetSilentFor().AsDuration())
	f.Silent = p.GetSilent()
	for _, s := range p.GetStates() {
		f.States |= 1 << search.State(s)
	}
	for name, value := range p.GetHeaders() {
		f.Headers = append(f.Headers, rows.Header{Key: name, Value: value})
	}
	if p != nil && p.MaxAttempts != nil {
		f.AttemptsBelow = int64(p.GetMaxAttempts()) + 1
	}
	return f
}

// BoundOf returns a time in unix nanoseconds. It is 0 only if there is none, and does not overflow for distant years.
func BoundOf(t *timestamppb.Timestamp) int64 {
	if t == nil {
		return 0
	}
	// Sub saturates, and no task is as old as the epoch.
	return max(1, int64(t.AsTime().Sub(time.Unix(0, 0))))
}

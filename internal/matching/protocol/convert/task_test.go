package convert

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestBody_aTimeLongPastIsPast(t *testing.T) {
	for _, at := range []time.Time{{}, time.Date(1601, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(1677, 9, 21, 0, 12, 43, 0, time.UTC), time.Unix(0, 0)} {
		var b rows.Body
		Body(&b, routing.TaskID{}, time.Now().UnixNano(), 0, &v1.TaskSpec{RunAt: timestamppb.New(at)})
		require.Zero(t, b.RunAt, "%v", at)
	}
}

func TestBody_aDelayCountsFromTheServersClock(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		spec *v1.TaskSpec
		want time.Time
	}{
		"a delay":           {&v1.TaskSpec{Delay: durationpb.New(time.Hour)}, now.Add(time.Hour)},
		"a later run_at":    {&v1.TaskSpec{Delay: durationpb.New(time.Hour), RunAt: timestamppb.New(now.Add(2 * time.Hour))}, now.Add(2 * time.Hour)},
		"an earlier run_at": {&v1.TaskSpec{Delay: durationpb.New(time.Hour), RunAt: timestamppb.New(now.Add(time.Minute))}, now.Add(time.Hour)},
	} {
		var b rows.Body
		Body(&b, routing.TaskID{}, now.UnixNano(), 0, c.spec)
		require.Equal(t, c.want.UnixNano(), b.RunAt, name)
	}
}

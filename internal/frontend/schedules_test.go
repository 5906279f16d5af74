package frontend

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// oneSchedule is a backend that stores one spec.
type oneSchedule struct {
	Backend
	spec *v1.ScheduleSpec
}

func (b *oneSchedule) GetSchedule(context.Context, *v1.GetScheduleRequest) (*v1.GetScheduleResponse, error) {
	if b.spec == nil {
		return nil, reason.New(codes.NotFound, reason.ScheduleNotFound, nil, "none")
	}
	return &v1.GetScheduleResponse{Schedule: &v1.Schedule{Spec: b.spec}}, nil
}

func (b *oneSchedule) PutSchedule(_ context.Context, req *v1.PutScheduleRequest) (*v1.PutScheduleResponse, error) {
	b.spec = req.Spec
	return &v1.PutScheduleResponse{}, nil
}

func (b *oneSchedule) put(t *testing.T, level *feature.Gate, line, zone string) error {
	f, err := New(Options{Backend: b, Level: level})
	require.NoError(t, err)
	_, err = f.PutSchedule(t.Context(), &v1.PutScheduleRequest{Queue: "q", Name: "s", Spec: &v1.ScheduleSpec{Cron: line, TimeZone: zone, Task: &v1.TaskSpec{Kind: "k"}}})
	return err
}

func TestPutSchedule_refusesAnAmbiguousLineUnlessItIsStored(t *testing.T) {
	const line = "0 30 7 ? * 2-6"
	b := &oneSchedule{}
	require.ErrorContains(t, b.put(t, nil, line, ""), "Quartz")
	b.spec = &v1.ScheduleSpec{Cron: line}
	require.NoError(t, b.put(t, nil, line, "Asia/Tokyo"))
	require.Equal(t, reason.InvalidSchedule, reason.Of(b.put(t, nil, "0 30 8 ? * 2-6", "")))
	require.Equal(t, line, b.spec.Cron)
}

func TestPutSchedule_storesOnlyWhatEveryNodeCanRead(t *testing.T) {
	b, level := &oneSchedule{}, &feature.Gate{}
	for typed, want := range map[string]string{"": "", "utc": "UTC", "europe/berlin": "Europe/Berlin", "AMERICA/PORT-AU-PRINCE": "America/Port-au-Prince"} {
		require.NoError(t, b.put(t, level, "0 9 * * MON", typed))
		require.Equal(t, want, b.spec.TimeZone)
	}
	require.Equal(t, reason.InvalidSchedule, reason.Of(b.put(t, level, "0 9 * * MON", "local")))
	require.Equal(t, reason.FeatureNotEnabled, reason.Of(b.put(t, level, "0 9 * * Monday", "")))
	level.Raise(feature.ExtensibleRows)
	require.NoError(t, b.put(t, level, "0 9 * * Monday", ""))
}

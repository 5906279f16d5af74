package frontend

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/testclock"
)

// TestClock is the clock of a server for tests. The zero value is the machine's.
type TestClock struct {
	*testclock.Clock
	// CatchUp returns when the backend has done all that is due.
	CatchUp func(context.Context) error
}

func (f *Frontend) AdvanceClock(ctx context.Context, req *v1.AdvanceClockRequest) (*v1.AdvanceClockResponse, error) {
	return serve(ctx, f, v1.ServerService_AdvanceClock_FullMethodName, req, f.advanceClock, func() error {
		if f.clock.Clock == nil {
			return reason.New(codes.FailedPrecondition, reason.NoTestClock, nil,
				"this server runs on real time; for a clock that tests can advance, start one with: switchyard dev --test-clock")
		}
		if req.By == nil {
			return invalid(reason.InvalidDuration, "by", `by is missing; give a duration, such as "3600s"`)
		}
		return checkDuration(reason.InvalidDuration, "by", req.By, 0, testclock.MaxAhead)
	})
}

func (f *Frontend) advanceClock(ctx context.Context, req *v1.AdvanceClockRequest) (*v1.AdvanceClockResponse, error) {
	if by := req.By.AsDuration(); !f.clock.Advance(by) {
		return nil, invalid(reason.InvalidDuration, "by", "by is %v, but the clock can be advanced by only %v more", by, f.clock.Left())
	}
	if err := f.clock.CatchUp(ctx); err != nil {
		return nil, err
	}
	return &v1.AdvanceClockResponse{Now: timestamppb.New(f.clock.Now())}, nil
}

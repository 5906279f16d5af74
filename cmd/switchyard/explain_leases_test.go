package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestExplain_warnsOfWorkersThatHoldTasksAndHaveLongNotPolled(t *testing.T) {
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.Local)
	holder := func(held, polled time.Duration) *v1.Poller {
		return &v1.Poller{LastPollAt: timestamppb.New(now.Add(-polled)), Load: &v1.WorkerLoad{Held: 1, HeldMillis: []int64{held.Milliseconds()}}}
	}
	forgotten := holder(3*time.Minute, 0)
	forgotten.LastPollAt = nil
	pollers := []*v1.Poller{holder(time.Second, time.Second), holder(time.Hour, time.Second), holder(2*time.Minute, 2*time.Minute), forgotten, {}}

	require.Contains(t, silentWorkersText(&v1.QueueExplanation{Leased: 4, CompleteRate: 0.5}, pollers, now),
		"2 workers hold tasks but have not polled since 2030-01-01 11:58:00")
	require.Empty(t, silentWorkersText(&v1.QueueExplanation{Leased: 4, CompleteRate: 0.05}, pollers, now), "tasks take that long here")
}

func TestExplain_promisesNoDeliveryAfterTheLastAttempt(t *testing.T) {
	now := time.Now()
	_, lease := leaseTexts(&v1.Task{State: v1.TaskState_TASK_STATE_LEASED, Attempt: 3, MaxAttempts: 3, LeaseDeadline: timestamppb.New(now.Add(time.Minute))}, now)
	require.Contains(t, lease, "(in 1m0s) unless the worker extends it; the task is then dead")
}

package explaincmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestExplain_promisesNoDeliveryAfterTheLastAttempt(t *testing.T) {
	now := time.Now()
	_, lease := leaseTexts(&v1.Task{State: v1.TaskState_TASK_STATE_LEASED, Attempt: 3, MaxAttempts: 3, LeaseDeadline: timestamppb.New(now.Add(time.Minute))}, now)
	require.Contains(t, lease, "(in 1m0s) unless the worker extends it; the task then dies")
}

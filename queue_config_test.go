package switchyard

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestQueueConfig_carriesEverySetting(t *testing.T) {
	config := QueueConfig{
		LeaseTime: time.Second, MaxAttempts: UnlimitedAttempts, Retry: &RetryPolicy{NoBackoff: true}, TTL: time.Minute, Partitions: 2,
		RateLimit: Limit(0.5), KeyRateLimit: Limit(1.5), FairnessKeys: []FairnessKey{{Key: "a", Weight: 2}}, Scaling: &Scaling{},
		Concurrency: Limit(0), KeyConcurrency: Limit(3), KeyOverrides: map[string]int{"a": 0, "b": 4}, Ordered: true, SkipDead: true,
		DeadMaxAge: time.Hour, DeadMaxCount: 5, DeadLetterQueue: "d", MaxLength: 6, DropOldest: true, MaxDependents: 7,
		Timeout: 8, KeepResult: 9, KeepCompleted: 10, KeepCompletedBytes: 11,
	}
	sent := config.proto()
	fields := sent.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		require.True(t, sent.ProtoReflect().Has(fields.Get(i)), fields.Get(i).Name())
	}
	require.Equal(t, config, queueOf(&v1.Queue{Config: sent}).Config)
}

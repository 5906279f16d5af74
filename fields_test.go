package switchyard

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestTask_everyFieldIsSentAndReadBackFromASchedule(t *testing.T) {
	ref := TaskRef{ID: "01a22a47-9b45-7f5d-874c-a79ab0b84e25"}
	special := map[string]any{
		"ID": ref.ID, "Payload": []byte("x"), "Headers": map[string]string{"name": "value"}, "RunAt": time.Now().Add(time.Hour),
		"Retry":  &RetryPolicy{InitialBackoff: time.Second, MaxBackoff: time.Minute, Multiplier: 3, Jitter: 0.5},
		"Unique": Unique{&v1.Unique{Value: "u"}}, "After": []TaskRef{ref}, "Batch": ref, "Cost": Cost{"tokens": 2},
		"OnFailure": &FailureHandler{Kind: "k", Queue: "q", MaxAttempts: 2, Retry: &RetryPolicy{NoBackoff: true}, Timeout: 3, LeaseTime: 4},
	}
	var task Task
	for field, v := range reflect.ValueOf(&task).Elem().Fields() {
		if value, ok := special[field.Name]; ok {
			v.Set(reflect.ValueOf(value))
		} else if v.Kind() == reflect.String {
			v.SetString(field.Name)
		} else if v.Kind() == reflect.Bool {
			v.SetBool(true)
		} else {
			v.Set(reflect.ValueOf(2).Convert(field.Type))
		}
	}
	sent, err := task.spec(task.ID)
	require.NoError(t, err)
	for i, fields := 0, sent.ProtoReflect().Descriptor().Fields(); i < fields.Len(); i++ {
		// Payloads of the SDK are bytes, and only the server sets a journal.
		require.True(t, sent.ProtoReflect().Has(fields.Get(i)) || fields.Get(i).Name() == "payload_format" || fields.Get(i).Name() == "journal" || fields.Get(i).Name() == "relayed", fields.Get(i).Name())
	}

	again, err := new(taskOf(sent)).spec("")
	require.NoError(t, err)
	// A schedule refuses these.
	sent.Id = ""
	sent.RunAt = nil
	sent.Delay = nil
	sent.After = nil
	sent.Batch = nil
	sent.BatchSize = 0
	sent.IgnoreFailedDependencies = false
	require.True(t, proto.Equal(sent, again), "%v was read back as %v", sent, again)
}

func TestQueueConfig_carriesEverySetting(t *testing.T) {
	config := QueueConfig{
		LeaseTime: time.Second, MaxAttempts: UnlimitedAttempts, Retry: &RetryPolicy{NoBackoff: true}, TTL: time.Minute, Partitions: 2,
		RateLimit: Limit(0.5), KeyRateLimit: Limit(1.5), FairnessKeys: []FairnessKey{{Key: "a", Weight: 2}}, Scaling: &Scaling{},
		Concurrency: Limit(0), KeyConcurrency: Limit(3), KeyOverrides: map[string]int{"a": 0, "b": 4}, Ordered: true, SkipDead: true,
		DeadMaxAge: time.Hour, DeadMaxCount: 5, DeadLetterQueue: "d", MaxLength: 6, DropOldest: true, MaxDependents: 7,
		Timeout: 8, KeepResult: 9, KeepCompleted: 10, KeepCompletedBytes: 11, RateBurst: 12, LimitDeadRuns: true, Limit: "l", Breaker: true,
	}
	sent := config.proto()
	fields := sent.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		require.True(t, sent.ProtoReflect().Has(fields.Get(i)), fields.Get(i).Name())
	}
	require.Equal(t, config, queueOf(&v1.Queue{Config: sent}).Config)
}

func TestTaskInfo_hasTheDeathOfTheServer(t *testing.T) {
	require.Nil(t, taskInfoOf(&v1.Task{}).Death)
	require.Equal(t, DeathFailed, taskInfoOf(&v1.Task{Death: &v1.Death{Cause: v1.DeathCause_DEATH_CAUSE_FAILED}}).Death.Cause)
	death := &v1.Death{Queue: "q", Attempts: 2, Error: "e", Cause: v1.DeathCause_DEATH_CAUSE_DEPENDENCY_FAILED, Dependency: &v1.TaskRef{Id: "id", Queue: "parents"}}
	require.Equal(t, &Death{Queue: "q", Attempts: 2, Error: "e", Cause: DeathDependencyFailed, Dependency: TaskRef{ID: "id", Queue: "parents"}},
		taskInfoOf(&v1.Task{Death: death}).Death)
}

func TestOperation_hasTheSkipsOfTheServer(t *testing.T) {
	require.Empty(t, operationOf(&v1.Operation{}).Skips())
	op := operationOf(&v1.Operation{Skips: []*v1.Skip{{Reason: v1.Skip_REASON_DEAD_LETTER, Count: 2, Description: "d", Remedy: "r"}}})
	require.Equal(t, []Skip{{Reason: "dead_letter", Count: 2, Description: "d", Remedy: "r"}}, op.Skips())
}

package switchyard

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestPurgeWith_sendsNoPurgeToAServerThatWouldRemoveDeadLetters(t *testing.T) {
	f := startFake(t)
	queues := dialFake(t, f).Queues()
	_, err := queues.Create(t.Context(), "q", QueueConfig{})
	require.NoError(t, err)

	_, err = queues.PurgeWith(t.Context(), "q", PurgeOptions{KeepDeadLetters: true})
	require.Error(t, err)
	require.Zero(t, f.count("PurgeQueue"))

	_, _ = queues.PurgeWith(t.Context(), "q", PurgeOptions{})
	require.Equal(t, 1, f.count("PurgeQueue"))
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

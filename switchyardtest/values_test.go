package switchyardtest_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/switchyardtest"
	"github.com/switchyard-dev/switchyard/values"
)

func encryptingWith(t *testing.T, ids ...string) switchyard.DialOption {
	var keys string
	for _, id := range ids {
		keys += id + ":" + strings.Repeat(id, 42) + "A=\n"
	}
	codec, err := values.Encryption(keys, values.EncryptionOptions{})
	require.NoError(t, err)
	return switchyard.WithValueCodecs(codec)
}

func anotherClient(t *testing.T, s *switchyardtest.Server, opts ...switchyard.DialOption) *switchyard.Client {
	client, err := switchyard.Dial(s.Addr, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

var returnPayload = switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
	job.SetResult(switchyard.BytesValue(job.Payload))
	return nil
})

func TestValueCodecs_coverBacklogsUniqueTasksAndSchedules(t *testing.T) {
	s := switchyardtest.Start(t, switchyardtest.WithDialOptions(encryptingWith(t, "b", "a")))
	plain := anotherClient(t, s)
	task := switchyard.Task{Kind: "k", Payload: []byte("secret")}
	_, err := plain.Add(t.Context(), "q", task)
	require.NoError(t, err)
	schedule, err := s.Client.Schedules().Put(t.Context(), "q", "yearly", switchyard.Schedule{Cron: "0 0 1 1 *", Task: task})
	require.NoError(t, err)
	require.Equal(t, task.Payload, schedule.Task.Payload)
	schedule, err = plain.Schedules().Get(t.Context(), "q", "yearly")
	require.NoError(t, err)
	require.Contains(t, string(schedule.Task.Payload), "$switchyard")

	task.Unique = switchyard.KeepFirst("one")
	old := anotherClient(t, s, encryptingWith(t, "a"))
	first, err := old.Add(t.Context(), "q", task)
	require.NoError(t, err)
	second, err := s.Client.Add(t.Context(), "q", task)
	require.NoError(t, err)
	require.Equal(t, first.ID, second.ID)
	require.Len(t, s.Added("q", switchyard.Task{Payload: task.Payload}), 3)

	runs := s.Drain(t, returnPayload)
	require.Len(t, runs, 2)
	for _, run := range runs {
		require.Equal(t, task.Payload, run.Payload)
		require.Equal(t, task.Payload, run.Task.Result.Data)
	}
	info, err := old.Await(t.Context(), first.Ref())
	require.ErrorIs(t, err, switchyard.ErrValueUnavailable)
	require.Equal(t, switchyard.TaskCompleted, info.State)
	require.True(t, info.Result.IsZero())
}

// failingStore fails its next calls.
type failingStore struct {
	values.Directory
	puts, gets atomic.Int32
}

func (s *failingStore) Put(ctx context.Context, name string, data []byte) error {
	if s.puts.Add(-1) >= 0 {
		return errors.New("the store is down")
	}
	return s.Directory.Put(ctx, name, data)
}

func (s *failingStore) Get(ctx context.Context, name string) ([]byte, error) {
	if s.gets.Add(-1) >= 0 {
		return nil, errors.New("the store is down")
	}
	return s.Directory.Get(ctx, name)
}

func TestValueCodecs_anOutageOfTheStoreKillsNoTask(t *testing.T) {
	store := &failingStore{Directory: values.Directory(t.TempDir())}
	s := switchyardtest.Start(t, switchyardtest.WithDialOptions(switchyard.WithValueCodecs(values.Offload(store, values.OffloadOptions{}))))
	large := switchyard.Task{Kind: "k", Payload: make([]byte, 2<<20), MaxAttempts: 1}
	store.puts.Store(1)
	_, err := s.Client.Add(t.Context(), "q", large)
	require.ErrorContains(t, err, "the store is down")
	_, err = s.Client.Add(t.Context(), "q", large)
	require.NoError(t, err)
	store.puts.Store(2)
	s.Drain(t, returnPayload).RequireCompleted(t)

	store.gets.Store(1)
	s.Run(t, returnPayload, large).RequireSnoozed(t, 10*time.Second)
}

func TestValueCodecs_passALookalikeUnchanged(t *testing.T) {
	offload := switchyard.WithValueCodecs(values.Offload(values.Directory(t.TempDir()), values.OffloadOptions{}))
	lookalike := []byte(`["$switchyard",{"codecs":[],"data":"ajE="}]`)
	for _, opts := range [][]switchyard.DialOption{nil, {offload}} {
		s := switchyardtest.Start(t, switchyardtest.WithDialOptions(opts...))
		require.Equal(t, lookalike, s.Run(t, returnPayload, switchyard.Task{Kind: "k", Payload: lookalike, JSON: true}).Task.Result.Data)
	}
}

func TestValueCodecs_aWorkerWithoutThemLeavesTheTaskForAnother(t *testing.T) {
	s := switchyardtest.Start(t)
	_, err := anotherClient(t, s, encryptingWith(t, "a")).Add(t.Context(), "q", switchyard.Task{Kind: "k", Payload: []byte("{}"), MaxAttempts: 1})
	require.NoError(t, err)
	mux := switchyard.NewMux()
	switchyard.Handle(mux, "k", func(context.Context, *switchyard.Job, struct{ To string }) error { return nil })
	s.Drain(t, mux)[0].RequireSnoozed(t, 10*time.Second)
}

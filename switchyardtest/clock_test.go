package switchyardtest_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

const day = 24 * time.Hour

func create(t *testing.T, yard *switchyardtest.Server, queue string, config switchyard.QueueConfig) {
	t.Helper()
	_, err := yard.Client.Queues().Create(t.Context(), queue, config)
	require.NoError(t, err)
}

func tasksOf(t *testing.T, yard *switchyardtest.Server, queue string) []*switchyard.TaskInfo {
	t.Helper()
	page, err := yard.Client.TaskPage(t.Context(), queue, switchyard.TaskFilter{}, switchyard.ListOptions{})
	require.NoError(t, err)
	return page.Tasks
}

func overHTTP(t *testing.T, yard *switchyardtest.Server, method, path, body string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+yard.Addr+path, strings.NewReader(body))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}

func TestAdvance_endsDelaysAndBackoffsNoSoonerThanTheyAreOver(t *testing.T) {
	yard := switchyardtest.Start(t)
	yard.Advance(t, 1000*day) // A RunAt may be a year ahead of the server, however far that is from here.
	add(t, yard, "q", switchyard.Task{Kind: "retry", Retry: &switchyard.RetryPolicy{InitialBackoff: 2 * time.Hour, MaxBackoff: day, Jitter: switchyard.NoJitter}})
	require.Len(t, yard.Drain(t, returning(errors.New("no"))), 1)
	add(t, yard, "q", switchyard.Task{Kind: "delay", Delay: 4 * time.Hour})
	add(t, yard, "q", switchyard.Task{Kind: "run_at", RunAt: yard.Now().Add(6 * time.Hour)})
	for _, want := range []string{"retry, attempt 2", "delay, attempt 1", "run_at, attempt 1"} {
		yard.Advance(t, time.Hour)
		require.Empty(t, yard.Drain(t, returning(nil)))
		yard.Advance(t, time.Hour)
		require.Equal(t, want+": completed", yard.Drain(t, returning(nil)).String())
	}
}

func TestAdvance_expiresLeasesAndTimesToLive(t *testing.T) {
	yard := switchyardtest.Start(t)
	leased := add(t, yard, "q", switchyard.Task{Kind: "k", LeaseTime: 2 * time.Hour, MaxAttempts: 1})
	_, err := yard.Client.TaskService().PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "q"})
	require.NoError(t, err)
	waiting := add(t, yard, "q", switchyard.Task{Kind: "k", TTL: 2 * time.Hour})
	dependent := add(t, yard, "other", switchyard.Task{Kind: "k", After: switchyard.Refs(waiting)})

	yard.Advance(t, time.Hour)
	require.Equal(t, switchyard.TaskLeased, stateOf(t, yard, leased))
	require.Equal(t, switchyard.TaskReady, stateOf(t, yard, waiting))
	yard.Advance(t, time.Hour)
	require.Equal(t, switchyard.TaskDead, stateOf(t, yard, dependent), "the expiry has reached the other queue")
	require.Equal(t, switchyard.TaskDead, stateOf(t, yard, leased))
	require.Empty(t, yard.Drain(t, returning(nil)))
}

func TestAdvance_firesSchedulesAndRemovesDeadTasksOfUnloadedQueues(t *testing.T) {
	yard := switchyardtest.Start(t, switchyardtest.WithConfig(func(c *server.Config) { c.Matching.IdleTime = time.Second }))
	create(t, yard, "dead", switchyard.QueueConfig{DeadMaxAge: day})
	add(t, yard, "dead", switchyard.Task{Kind: "k", MaxAttempts: 1})
	require.Len(t, yard.Drain(t, returning(errors.New("no"))), 1)
	_, err := yard.Client.Schedules().Put(t.Context(), "cron", "s", switchyard.Schedule{
		Every: 10 * time.Hour, StartAt: yard.Now().Add(10 * time.Hour), Missed: switchyard.MissedAll, Task: switchyard.Task{Kind: "k"},
	})
	require.NoError(t, err)
	require.Len(t, tasksOf(t, yard, "dead"), 1)
	yard.Advance(t, time.Minute)
	await.True(t, "all partitions are unloaded", func() bool {
		_, metrics := overHTTP(t, yard, "GET", "/metrics", "")
		return strings.Contains(metrics, "\nswitchyard_matching_loaded_partitions 0\n")
	})

	yard.Advance(t, 35*time.Hour)
	require.NotEmpty(t, tasksOf(t, yard, "cron"))
	require.Empty(t, tasksOf(t, yard, "dead"))
	require.Len(t, yard.Drain(t, returning(nil)), 3)
}

func TestAdvance_removesResultsAndCompletedTasks(t *testing.T) {
	yard := switchyardtest.Start(t)
	run := yard.Run(t, switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error { return job.SetResultJSON(42) }),
		switchyard.Task{Kind: "k", KeepResult: 2 * time.Hour, KeepCompleted: day})
	require.Equal(t, "42", string(run.Task.Result.Data))
	after := func(d time.Duration) (*switchyard.TaskInfo, error) {
		yard.Advance(t, d)
		return yard.Client.Get(t.Context(), run.Queue, run.ID)
	}
	for _, kept := range []bool{true, false} {
		task, err := after(90 * time.Minute)
		require.NoError(t, err)
		require.Equal(t, kept, task.ResultState == switchyard.ResultKept)
	}
	_, err := after(day)
	require.ErrorIs(t, err, switchyard.ErrTaskNotFound)
}

func TestAdvance_endsTheDeduplicationOfAnID(t *testing.T) {
	yard := switchyardtest.Start(t)
	task := switchyard.Task{Kind: "k", ID: switchyard.NewID()}
	add(t, yard, "q", task)
	yard.Drain(t, returning(nil)).RequireCompleted(t)
	require.True(t, add(t, yard, "q", task).AlreadyAdded)
	yard.Advance(t, 11*time.Minute)
	require.False(t, add(t, yard, "q", task).AlreadyAdded)
}

func TestAdvance_leavesPollsWaitingAndGivesThemWhatComesDue(t *testing.T) {
	yard := switchyardtest.Start(t)
	create(t, yard, "q", switchyard.QueueConfig{Partitions: 4})
	got := make(chan string)
	worker := switchyard.NewWorker(yard.Client, "q", switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		got <- job.ID
		return nil
	}), switchyard.WorkerOptions{Polls: 1, PollWait: time.Minute, LeaseTime: 12 * time.Hour})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- worker.Run(ctx) }()
	for range 6 {
		task := add(t, yard, "q", switchyard.Task{Kind: "k", Delay: time.Hour})
		yard.Advance(t, time.Hour)
		require.Equal(t, task.ID, <-got)
	}
	stop()
	require.NoError(t, <-done)
}

func TestAdvanceClock_worksOverHTTPAndRefusesBadDurations(t *testing.T) {
	yard := switchyardtest.Start(t)
	task := add(t, yard, "q", switchyard.Task{Kind: "k", Delay: day})
	for body, want := range map[string]string{
		`{}`: "by is missing", `{"by":"-1s"}`: "must be between", `{"by":"315576000000s"}`: "INVALID_DURATION", `{"by":"soon"}`: "soon",
	} {
		code, text := overHTTP(t, yard, "POST", "/v1/clock:advance", body)
		require.Equal(t, http.StatusBadRequest, code, text)
		require.Contains(t, text, want)
	}
	require.Equal(t, switchyard.TaskDelayed, stateOf(t, yard, task))
	code, text := overHTTP(t, yard, "POST", "/v1/clock:advance", `{"by":"24h"}`)
	require.Equal(t, http.StatusOK, code, text)
	require.Equal(t, switchyard.TaskReady, stateOf(t, yard, task))

	service := v1.NewServerServiceClient(yard.Client.Conn())
	before := yard.Now()
	info, err := service.GetServerInfo(t.Context(), &v1.GetServerInfoRequest{})
	require.NoError(t, err)
	require.True(t, info.GetTestClock())
	require.WithinRange(t, info.GetNow().AsTime(), before, yard.Now())

	yard.Advance(t, 49*365*day)
	_, err = service.AdvanceClock(t.Context(), &v1.AdvanceClockRequest{By: durationpb.New(365 * day)})
	require.ErrorContains(t, err, "can be advanced by only 8736h0m0s more")
	yard.Drain(t, returning(nil)).RequireCompleted(t)
}

func TestStart_refusesToKeepTheDataOfATestClock(t *testing.T) {
	onDisk := switchyardtest.WithConfig(func(c *server.Config) { c.Memory, c.DataDir = false, t.TempDir() })
	require.Contains(t, failure(func(t testing.TB) { switchyardtest.Start(t, onDisk) }), "a test clock needs a single node with its data in memory")
}

func TestClock_startsAtTheTimeOfTheTest(t *testing.T) {
	for _, year := range []int{1980, 2100} {
		start := time.Date(year, time.March, 1, 9, 0, 0, 0, time.UTC)
		yard := switchyardtest.Start(t, switchyardtest.WithClockStart(start))
		_, err := yard.Client.Add(t.Context(), "q", switchyard.Task{Kind: "k", RunAt: start.Add(day)})
		require.NoError(t, err)
		require.Equal(t, year, yard.Now().Year())
		require.Equal(t, switchyard.TaskDelayed, tasksOf(t, yard, "q")[0].State)

		yard.Advance(t, day)
		require.Equal(t, switchyard.TaskReady, tasksOf(t, yard, "q")[0].State)
		yard.Advance(t, 49*365*day)
	}
}

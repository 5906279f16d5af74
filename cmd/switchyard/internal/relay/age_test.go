package relay

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// wait makes all rows older.
func (r *rig) wait(d time.Duration) {
	r.exec("UPDATE switchyard_outbox.tasks SET created_at = created_at - make_interval(secs => $1)", d.Seconds())
}

func (r *rig) flush() {
	r.Helper()
	defer r.run(r.relay())()
	r.awaitRows("tasks", 0)
}

func (r *rig) task(id string) *v1.Task {
	r.Helper()
	resp, err := r.yard.Client.TaskService().GetTask(r.Context(), &v1.GetTaskRequest{Queue: "q", Id: id})
	require.NoError(r, err)
	return resp.Task
}

func (r *rig) requireTimes(id string, start, expiry time.Duration) {
	r.Helper()
	task := r.task(id)
	added := task.AddedAt.AsTime()
	require.Equal(r, start, task.RunAt.AsTime().Sub(added).Round(time.Hour))
	require.Equal(r, expiry, task.ExpiresAt.AsTime().Sub(added).Round(time.Hour))
}

// texts runs the ready tasks, and returns their payloads.
func (r *rig) texts(opts ...switchyardtest.DrainOption) (texts []string) {
	var mu sync.Mutex
	r.yard.Drain(r, switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		mu.Lock()
		defer mu.Unlock()
		texts = append(texts, strings.TrimPrefix(job.Kind+" ", "k ")+string(job.Payload))
		return nil
	}), opts...)
	return texts
}

func (r *rig) awaitTexts(want ...string) {
	r.Helper()
	var got []string
	await.True(r, "the tasks have run", func() bool {
		got = append(got, r.texts()...)
		return len(got) >= len(want)
	})
	require.ElementsMatch(r, want, got)
}

func (r *rig) retryAll(retried, superseded int64) {
	r.Helper()
	gotRetried, gotSuperseded, err := r.relay().DB.Retry(r.Context(), Selection{})
	require.NoError(r, err)
	require.Equal(r, []int64{retried, superseded}, []int64{gotRetried, gotSuperseded})
}

// Tasks are made at whole hours, and their times end between these, so the test's own speed does not matter.
func TestRelay_givesTheSameRunsAfterAnOutageAsWithout(t *testing.T) {
	options := []string{
		`"delay": "150m"`, `"timeToLive": "150m"`, `"timeToLive": "210m", "onFailure": {"kind": "undo"}`, `"onFailure": {"kind": "undo"}`,
		`"unique": {"value": "window", "window": "150m"}, "timeToLive": "99h"`, `"unique": {"value": "short", "window": "30m"}, "timeToLive": "99h"`,
		`"unique": {"value": "first"}, "timeToLive": "99h"`, `"unique": {"value": "replace", "mode": "replace"}, "delay": "90m"`,
		`"unique": {"value": "debounce", "mode": "debounce", "debounce": "150m", "maxDelay": "450m"}, "timeToLive": "99h"`,
	}
	requireSameRuns(t, options)
}

func TestRelay_mergesExpiredRowsBeforeTheirFailureHandlersRun(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	var options []string
	for i, rule := range []string{
		`"mode": "keep_first"`, `"window": "90m"`, `"mode": "replace"`, `"mode": "run_again"`, `"mode": "debounce", "debounce": "30m"`,
	} {
		for _, minutes := range []int{90, 210} {
			options = append(options, fmt.Sprintf(`"unique": {"value": "%d", %s}, "timeToLive": "%dm", "onFailure": {"kind": "undo"}`, i, rule, minutes))
		}
	}
	requireSameRuns(t, options)
}

// requireSameRuns adds rows with random options for eight hours, with and without a relay. Even seeds send one row per request.
func requireSameRuns(t *testing.T, options []string) {
	runs := func(t *testing.T, seed uint64, outage bool) (byHour [][]string) {
		rng := rand.New(rand.NewPCG(seed, 0))
		r := newRig(t, switchyardtest.WithConfig(func(c *server.Config) { c.Limits.BatchItems = 1 + 99*int(seed%2) }))
		r.create("q", switchyard.QueueConfig{TTL: 330 * time.Minute})
		for hour := range 8 {
			for n := range 5 {
				r.add("q", `"text": "%d.%d", %s`, hour, n, options[rng.IntN(len(options))])
			}
			if !outage {
				r.flush()
			}
			r.wait(time.Hour)
			r.yard.Advance(t, time.Hour)
		}
		r.flush()
		for range 3 {
			r.yard.Advance(t, time.Minute)
			byHour = append(byHour, slices.Sorted(slices.Values(r.texts())))
			r.yard.Advance(t, time.Hour)
		}
		return byHour
	}
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			want := runs(t, seed, false)
			require.NotEmpty(t, want[0])
			require.Equal(t, want, runs(t, seed, true))
		})
	}
}

func TestRelay_dropsALateDuplicateOfATaskThatHasRun(t *testing.T) {
	r := newRig(t)
	for _, c := range []struct {
		age  time.Duration
		runs int
	}{{9 * time.Hour, 1}, {8 * time.Hour, 0}, {6 * time.Hour, 1}, {5 * time.Hour, 0}, {0, 1}, {time.Hour, 0}, {3 * time.Hour, 1}} {
		r.add("q", `"unique": {"value": "v", "window": "2h"}`)
		r.wait(c.age)
		r.flush()
		require.Len(t, r.texts(), c.runs, c.age)
	}
}

func TestRelay_dropsADuplicateFromBeforeAnOutageUntilTheWindowIsForgotten(t *testing.T) {
	const unique = `"unique": {"value": "v", "window": "1h"}`
	for name, c := range map[string]struct {
		hours     int
		overtaken bool
		runs      int
	}{"after a day": {24, false, 0}, "after four days": {96, false, 1}, "after later rows": {4, true, 1}} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.create("q", switchyard.QueueConfig{Partitions: 1})
			r.add("q", unique)
			r.flush()
			require.Len(t, r.texts(), 1)
			for hour := range c.hours {
				r.yard.Advance(t, time.Hour)
				if c.overtaken {
					r.add("q", `"delay": "999h", "unique": {"value": "%d"}`, hour)
					r.flush()
				}
			}
			r.add("q", unique)
			r.wait(time.Duration(c.hours)*time.Hour - 30*time.Minute)
			r.flush()
			require.Len(t, r.texts(), c.runs)
		})
	}
}

func TestRelay_tellsDependentsAndBatchesOfAnExpiredRow(t *testing.T) {
	r := newRig(t)
	parent := r.add("q", `"text": "parent", "timeToLive": "1h"`)
	final := r.add("q", `"text": "final", "batchSize": 1, "onFailure": {"kind": "undo"}`)
	r.add("q", `"timeToLive": "1h", "batch": {"id": %q}`, final)
	r.exec(`SELECT switchyard_outbox.add('filler', 'k', NULL, '{"delay": "99h"}') FROM generate_series(1, $1::int)`, pageRows)
	r.add("q", `"text": "child", "after": [{"id": %q}], "onFailure": {"kind": "undo"}`, parent)
	r.add("q", `"text": "clean up", "after": [{"id": %q}], "ignoreFailedDependencies": true`, parent)
	r.wait(2 * time.Hour)
	r.flush()
	r.awaitTexts("undo final", "undo child", "clean up")
	r.awaitRows("rejected", 2)

	// The server takes an early retry for a repeated add, which must not lose the rows.
	r.retryAll(2, 0)
	r.flush()
	r.awaitRows("rejected", 2)
	r.yard.Advance(t, time.Hour)
	r.retryAll(2, 0)
	r.flush()
	require.Contains(t, r.texts(), "parent")
}

func TestRelay_runsTheMembersOfABatchThatHasExpired(t *testing.T) {
	r := newRig(t)
	for _, handler := range []string{`null`, `{"kind": "undo"}`} {
		final := r.add("q", `"text": "final", "batchSize": 1, "timeToLive": "1h", "onFailure": %s`, handler)
		r.add("other", `"text": "member", "batch": {"queue": "q", "id": %q}`, final)
	}
	r.wait(2 * time.Hour)
	r.flush()
	r.awaitTexts("undo final", "member", "member")
	r.awaitRows("rejected", 1)
}

func TestRelay_runsNoContentThatAnExpiredRowHasReplaced(t *testing.T) {
	r := newRig(t)
	for _, timeToLive := range []string{"9h", "1h"} {
		r.add("q", `"timeToLive": %q, "unique": {"value": "v", "mode": "replace"}`, timeToLive)
	}
	r.wait(2 * time.Hour)
	r.flush()
	require.Empty(t, r.texts())
	r.awaitRows("rejected", 1)
}

func TestRelay_neverReplacesNewerContentWithOlder(t *testing.T) {
	const replace = `"text": %q, "timeToLive": "2h", "unique": {"value": "v", "mode": "replace"}`
	addDirectly := func(r *rig, text string) {
		_, err := r.yard.Client.Add(r.Context(), "q", switchyard.Task{Kind: "k", Payload: []byte(text), Unique: switchyard.Replace("v")})
		require.NoError(r, err)
	}
	reject := func(r *rig) {
		r.wait(3 * time.Hour)
		r.flush()
	}
	for name, then := range map[string]func(*rig){
		"a direct add overtakes the row": func(r *rig) {
			r.wait(time.Hour)
			addDirectly(r, "new")
		},
		"a direct add has replaced an older task": func(r *rig) {
			addDirectly(r, "oldest")
			r.yard.Advance(r, 2*time.Hour)
			r.wait(time.Hour)
			addDirectly(r, "new")
		},
		"a retry follows a direct add": func(r *rig) {
			reject(r)
			addDirectly(r, "new")
			r.retryAll(1, 0)
		},
		"a retry follows a waiting row": func(r *rig) {
			reject(r)
			r.add("q", replace, "new")
			r.retryAll(0, 1)
		},
		"a retry follows a relayed row": func(r *rig) {
			reject(r)
			r.add("q", replace, "new")
			r.flush()
			r.retryAll(0, 1)
		},
		"both are retried": func(r *rig) {
			r.add("q", replace, "new")
			reject(r)
			r.retryAll(2, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.add("q", replace, "old")
			then(r)
			r.flush()
			require.Equal(t, []string{"new"}, r.texts())
		})
	}
}

// edited changes what a server says about itself.
type edited struct {
	v1.ServerServiceClient
	edit func(*v1.GetServerInfoResponse)
}

func (e edited) GetServerInfo(ctx context.Context, req *v1.GetServerInfoRequest, opts ...grpc.CallOption) (*v1.GetServerInfoResponse, error) {
	resp, err := e.ServerServiceClient.GetServerInfo(ctx, req, opts...)
	if err == nil {
		e.edit(resp)
	}
	return resp, err
}

func TestRelay_shortensTheTimesForAServerThatTakesNoAges(t *testing.T) {
	r := newRig(t)
	delayed := r.add("q", `"delay": "3h", "timeToLive": "5h"`)
	r.add("q", `"timeToLive": "1m", "onFailure": {"kind": "undo"}`)
	r.wait(time.Hour)
	relay := r.relay()
	relay.Server = edited{relay.Server, (*v1.GetServerInfoResponse).Reset}
	r.run(relay)
	r.awaitRows("tasks", 0)
	r.awaitRows("rejected", 1)
	r.requireTimes(delayed, 2*time.Hour, 4*time.Hour)
}

package kepttasks

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/switchyard-dev/switchyard"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var queues = []string{"mail", "orders"}

// app adds numbered orders to a cluster that keeps them, and completes them.
type app struct {
	t testing.TB
	*switchyard.Client
	nodes  harness.Cluster
	orders int
	// tenants is the number of fairness keys that the orders have in turn, if any.
	tenants int
}

func start(t testing.TB, l harness.Layout) *app {
	nodes := harness.StartCluster(t, l, "BUCKET_COUNT=16", "MATCHING_KEEP_COMPLETED=24h")
	client, err := switchyard.Dial(nodes[0].Addr, switchyard.WithTimeout(await.Limit))
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return &app{t: t, Client: client, nodes: nodes}
}

func (a *app) work() {
	var working sync.WaitGroup
	a.t.Cleanup(working.Wait)
	for _, queue := range queues {
		w := switchyard.NewWorker(a.Client, queue, switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { return nil }), switchyard.WorkerOptions{})
		working.Go(func() { assert.NoError(a.t, w.Run(a.t.Context())) })
	}
}

// add adds n tasks to each queue.
func (a *app) add(n int) (refs []switchyard.TaskRef) {
	for _, queue := range queues {
		tasks := make([]switchyard.Task, n)
		for i := range tasks {
			a.orders++
			payload := fmt.Appendf(nil, `{"order":%d,"to":"customer%[1]d@example.com","items":[`, a.orders)
			for range 5 {
				payload = fmt.Appendf(payload, "%q,", switchyard.NewID())
			}
			tasks[i] = switchyard.Task{Kind: "order", Unique: switchyard.KeepFirst(fmt.Sprint("order-", a.orders)), Payload: append(payload, "null]}"...)}
			if a.tenants > 0 {
				tasks[i].FairnessKey = fmt.Sprint("tenant-", a.orders%a.tenants)
			}
		}
		added, err := a.AddMany(a.t.Context(), queue, tasks)
		require.NoError(a.t, err)
		refs = append(refs, switchyard.Refs(added...)...)
	}
	return refs
}

func (a *app) await(refs []switchyard.TaskRef) {
	_, err := a.AwaitAll(a.t.Context(), refs)
	require.NoError(a.t, err)
}

// search returns the IDs of all matches, and calls between after each page.
func (a *app) search(req *v1.SearchTasksRequest, between func()) (ids []string) {
	for {
		var page *v1.SearchTasksResponse
		await.NoError(a.t, "a page is listed", func() (err error) {
			page, err = a.TaskService().SearchTasks(a.t.Context(), req)
			return err
		})
		for _, task := range page.Tasks {
			ids = append(ids, task.Id)
		}
		req.PageToken = page.NextPageToken
		if req.PageToken == "" {
			return ids
		}
		between()
	}
}

func (a *app) run(args ...string) string {
	out, err := a.nodes[0].Run(a.t.Context(), args...)
	require.NoError(a.t, err)
	return out
}

func TestHistory_isPagedExactlyAndSurvivesARestore(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for _, engine := range []string{"raft", "postgres"} {
		t.Run(engine, func(t *testing.T) {
			layout := func() harness.Layout {
				if engine == "postgres" {
					return harness.Layout{Members: 3, Postgres: pgtest.New(t).URL()}
				}
				return harness.Layout{Members: 3}
			}
			a := start(t, layout())
			a.work()
			refs := slices.Concat(a.add(50), a.add(50), a.add(50))
			a.await(refs)
			var want []string
			for _, ref := range refs {
				want = append(want, ref.ID)
			}
			got := a.search(&v1.SearchTasksRequest{PageSize: 17}, func() { refs = append(refs, a.add(5)...) })
			require.ElementsMatch(t, want, got)

			a.await(refs)
			backups := filepath.Join(t.TempDir(), "backups")
			a.run("backup", "create", backups)
			restored := start(t, layout())
			restored.run("restore", backups)
			require.Equal(t, a.run("task", "search", "--limit", "0"), restored.run("task", "search", "--limit", "0"))
			require.Equal(t, a.run("task", "stats"), restored.run("task", "stats"))
			require.Regexp(t, fmt.Sprintf(`mail +order +%d `, len(refs)/len(queues)), restored.run("task", "stats"))
			found, err := restored.Find(t.Context(), "mail", "order-17")
			require.NoError(t, err)
			require.Equal(t, refs[16], found)
			_, err = restored.Find(t.Context(), "orders", "order-17")
			require.ErrorIs(t, err, switchyard.ErrTaskNotFound)
		})
	}
}

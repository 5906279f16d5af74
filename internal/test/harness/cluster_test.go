package harness

import (
	"context"
	"io"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func TestCluster_losesANodeAndNoTask(t *testing.T) {
	t.Parallel()
	loseTheMaster(t, Layout{Members: 3})
}

func TestCluster_onPostgresLosesANodeAndNoTask(t *testing.T) {
	t.Parallel()
	loseTheMaster(t, Layout{Members: 3, Postgres: pgtest.New(t).URL()})
}

func loseTheMaster(t *testing.T, l Layout) {
	c := StartCluster(t, l, "BUCKET_COUNT=4")
	var master int
	await.True(t, "there is a master", func() bool { master = slices.IndexFunc(c, isMaster); return master >= 0 })
	client, err := switchyard.Dial(c[(master+1)%len(c)].Addr, switchyard.WithTimeout(await.Limit))
	require.NoError(t, err)
	defer client.Close()
	add := func() []switchyard.AddResult {
		added, err := client.AddMany(t.Context(), "q", slices.Repeat([]switchyard.Task{{Kind: "k"}}, 100))
		require.NoError(t, err)
		return added
	}
	added := add()
	c[master].Kill()
	added = append(added, add()...)

	var ran sync.Map
	worker := switchyard.NewWorker(client, "q", switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		ran.Store(job.ID, true)
		return nil
	}), switchyard.WorkerOptions{LeaseTime: 3 * time.Second}) // A task whose delivery is cut off waits for that long.
	var working sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer working.Wait()
	defer stop()
	working.Go(func() { assert.NoError(t, worker.Run(ctx)) })
	for _, task := range added {
		await.True(t, task.ID+" has run", func() bool { _, ok := ran.Load(task.ID); return ok })
	}
	stop()
	working.Wait()

	require.NoError(t, c[master].Start(t.Context()))
	await.NoError(t, "the node is back", func() error { _, err := c[master].Run(t.Context(), "shard", "check"); return err })
}

func isMaster(n *Node) bool {
	response, err := prober.Get("http://" + n.Addr + "/metrics")
	if err != nil {
		return false
	}
	defer response.Body.Close()
	metrics, _ := io.ReadAll(response.Body)
	return response.StatusCode == http.StatusOK && regexp.MustCompile(`(?m)^switchyard_store_master(\{.*\})? 1$`).Match(metrics)
}

package server

import (
	"context"
	"crypto/rand"
	"fmt"
	"html"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestConsole_followsAClusterThatGrowsAndLosesMembers(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t).with(func(config *Config) { config.Console.Listen = "127.0.0.1:0" })
	all := []string{"frontend", "matching", "storage"}
	a1, _, a3 := c.add("a1", "s1", all...), c.add("a2", "s1", all...), c.add("a3", "s1", all...)
	c.bootstrap(a1)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	tags := regexp.MustCompile(`<[^>]*>`)
	see := func(patterns ...string) {
		t.Helper()
		await.NoError(t, "the page says so", func() error {
			resp, err := client.Get(a1.ConsoleURL() + "cluster")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			page, err := io.ReadAll(resp.Body)
			text := strings.Join(strings.Fields(html.UnescapeString(tags.ReplaceAllString(string(page), " "))), " ")
			for _, p := range patterns {
				if !regexp.MustCompile(p).MatchString(text) {
					return fmt.Errorf("no %q in: %s", p, text)
				}
			}
			return err
		})
	}
	see(`a2 Active – \S+ s1 \S+ [\d.]+ ms \d`, `a\d became master of s1`, `Replica set s1 was created`, `a3 started`)

	b1 := c.add("b1", "s2", all...)
	see(`It is not part of the store`)
	_, err := despiteElections(t.Context(), v1.NewClusterServiceClient(connect(t, a1.Server)).AddReplicaSet, &v1.AddReplicaSetRequest{Name: "s2"})
	require.NoError(t, err)
	see(`s1 16 of 16`, `s2 16 of 16`, `Replica set s2 joined the store`, `Stop rebalancing`)

	require.NoError(t, a3.stop())
	see(`One member is down, all buckets are in service`, `a3 is not responding`, `a3 Down`, `a3 (was stopped|stopped answering)`)

	require.NoError(t, b1.stop())
	see(`16 of 32 buckets unreachable`, `No master is responding`)
}

func TestConsole_showsBucketsWhileTheyAreCopied(t *testing.T) {
	c := newTestCluster(t).with(func(c *Config) { c.Console.Shared, c.Storage.CopyBytesPerSecond = true, 1<<20 })
	n1 := c.add("n1", "s1", allRoles...)
	c.add("n2", "s2", allRoles...)
	c.bootstrap(n1)
	conn := connect(t, n1.Server)
	cluster := v1.NewClusterServiceClient(conn)
	_, err := despiteElections(t.Context(), cluster.SetRebalancing, &v1.SetRebalancingRequest{})
	require.NoError(t, err)
	payload := make([]byte, 64<<10)
	_, _ = rand.Read(payload) // It does not fail.
	add := &v1.AddTasksRequest{Queue: "q", Tasks: slices.Repeat([]*v1.TaskSpec{{Kind: "k", Payload: payload}}, 32)}
	_, err = despiteElections(t.Context(), v1.NewTaskServiceClient(conn).AddTasks, add)
	require.NoError(t, err)

	// The buckets go to and fro until the page has been caught in the middle of a move.
	ctx, cancel := context.WithCancel(t.Context())
	var moving sync.WaitGroup
	defer moving.Wait()
	defer cancel()
	moving.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			moves, err := cluster.MoveBuckets(ctx, &v1.MoveBucketsRequest{Buckets: []*v1.BucketSpan{{First: 1, Last: 32}}, ReplicaSet: fmt.Sprint("s", 1+i%2)})
			for err == nil {
				_, err = moves.Recv()
			}
		}
	})
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	await.NoError(t, "the page shows buckets that leave and arrive", func() error {
		resp, err := client.Get(n1.ConsoleURL() + "cluster")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		// While they are copied, all buckets can still be written.
		for _, want := range []string{"All 32 buckets can be read and written.", "Buckets are moving to", "Sends ", "Receives ", `class="snd"`, `class="rcv"`} {
			if !strings.Contains(string(page), want) {
				return fmt.Errorf("the page lacks %q", want)
			}
		}
		return err
	})
}

func TestConsole_showsTheReplicaSetOfEachPartition(t *testing.T) {
	c := newTestCluster(t).with(func(c *Config) { c.Console.Shared = true })
	n1 := c.add("n1", "s1", allRoles...)
	c.bootstrap(n1)
	queues := v1.NewQueueServiceClient(connect(t, n1.Server))
	for queue, partitions := range map[string]int{"one": 1, "four": 4} {
		_, err := despiteElections(t.Context(), queues.CreateQueue, &v1.CreateQueueRequest{Queue: queue, Config: &v1.QueueConfig{Partitions: int32(partitions)}})
		require.NoError(t, err)
		_, page := get(t, n1.Server, strings.TrimPrefix(n1.ConsoleURL(), "http://"+n1.Addr())+"queue?queue="+queue)
		require.Equal(t, partitions, strings.Count(page, ">s1<"), page)
	}
}

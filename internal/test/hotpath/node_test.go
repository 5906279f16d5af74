package hotpath

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/server"
)

// startNode returns the address of a node with a data directory and the default durability.
func startNode(t *testing.T) string {
	config := server.DefaultConfig()
	config.Listen, config.DataDir = "127.0.0.1:0", t.TempDir()
	node, _ := run(t, config)
	return node.Addr()
}

func run(t *testing.T, config server.Config) (node *server.Server, stop func()) {
	node, err := server.New(config, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		assert.NoError(t, <-done)
	})
	t.Cleanup(stop)
	return node, stop
}

// cluster has nodes with all roles, which are named n0, n1 and so on.
type cluster struct {
	addresses []string
	stops     []func()
}

func (c cluster) list() string { return strings.Join(c.addresses, ",") }

func startCluster(t *testing.T, sets, members int) (c cluster) {
	var seeds []string
	var nodes []*server.Server
	for i := range sets * members {
		config := server.DefaultConfig()
		config.Listen = ports.Address(t)
		config.Admin.Shared = true
		config.DataDir = t.TempDir()
		config.Node.Name = fmt.Sprint("n", i)
		config.BucketCount = 32
		cl := &config.Cluster
		cl.ID = "test"
		cl.ReplicaSet = fmt.Sprint("s", i/members)
		cl.Listen = ports.Address(t)
		cl.Gossip = ports.Address(t)
		cl.Seeds = seeds
		cl.AlignChanges = 0
		cl.Detection = 10 * time.Second
		node, stop := run(t, config)
		seeds, nodes = append(seeds, cl.Gossip), append(nodes, node)
		c.addresses, c.stops = append(c.addresses, node.Addr()), append(c.stops, stop)
	}
	t.Cleanup(func() {
		var all sync.WaitGroup
		for _, stop := range c.stops {
			all.Go(stop)
		}
		all.Wait()
	})
	operators := v1.NewClusterServiceClient(connect(t, c.addresses[0]).Conn())
	await.True(t, "the nodes see each other", func() bool {
		resp, _ := operators.DescribeCluster(t.Context(), &v1.DescribeClusterRequest{})
		return len(resp.GetNodes()) == len(nodes)
	})
	_, err := operators.BootstrapCluster(t.Context(), &v1.BootstrapClusterRequest{})
	require.NoError(t, err)
	for _, node := range nodes {
		client := connect(t, node.Addr())
		await.NoError(t, "the node is ready", func() error {
			_, err := client.ServerInfo(t.Context(), feature.CompleteAndPoll)
			return cmp.Or(node.Ready(), err)
		})
	}
	return c
}

// scrape returns the lines of the metrics of some nodes. It avoids compression, which takes seconds with the race detector.
func scrape(t *testing.T, addresses ...string) (lines []string) {
	for _, address := range addresses {
		req, err := http.NewRequest(http.MethodGet, "http://"+address+"/metrics", nil)
		require.NoError(t, err)
		req.Header.Set("Accept-Encoding", "identity")
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		page, err := io.ReadAll(resp.Body)
		require.NoError(t, errors.Join(err, resp.Body.Close()))
		lines = append(lines, strings.Split(string(page), "\n")...)
	}
	return lines
}

// total adds up the series whose lines match a pattern after "switchyard_".
func total(t *testing.T, pattern string, lines []string) (sum float64) {
	series := regexp.MustCompile(`switchyard_` + pattern + `.* (\S+)$`)
	prefix, _ := series.LiteralPrefix()
	for _, line := range lines {
		if !strings.HasPrefix(line, prefix) {
			continue
		}
		if match := series.FindStringSubmatch(line); match != nil {
			value, err := strconv.ParseFloat(match[1], 64)
			require.NoError(t, err)
			sum += value
		}
	}
	return sum
}

// metric is the total of a pattern over some nodes.
func metric(t *testing.T, pattern string, addresses ...string) float64 {
	return total(t, pattern, scrape(t, addresses...))
}

func connect(t *testing.T, target string, options ...switchyard.DialOption) *switchyard.Client {
	client, err := switchyard.Dial(target, options...)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// dial returns a client that has reached the node, and has created the queue.
func dial(t *testing.T, address, queue string, options ...switchyard.DialOption) *switchyard.Client {
	client := connect(t, address, options...)
	_, err := client.Add(t.Context(), queue, switchyard.Task{Kind: "k"})
	require.NoError(t, err)
	return client
}

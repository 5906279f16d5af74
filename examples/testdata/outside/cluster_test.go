package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/server"
)

const (
	sets     = 3
	buckets  = 6
	patience = 2 * time.Minute
)

// The test program is also the program of the nodes.
func TestMain(m *testing.M) {
	path := os.Getenv("AGENCY_CONFIG")
	if path == "" {
		os.Exit(m.Run())
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // ends with the test, however that ends
		os.Exit(1)
	}()
	config, err := server.LoadConfig(path, nil)
	check(err)
	node, err := server.New(config, slog.Default(), schema.Register, registerNothing)
	check(err)
	check(node.Run(context.Background()))
}

const configuration = `
listen: %[1]s%[2]d:23000
data_dir: %[3]q
bucket_count: %[4]d
admin: {shared: true}
node: {name: n%[2]d}
cluster:
  id: agency
  replica_set: s%[5]d
  listen: %[1]s%[2]d:23001
  gossip: %[1]s%[2]d:23002
  seeds: ["%[1]s1:23002", "%[1]s2:23002"]
  align_changes: 0s
`

// cluster is three replica sets of processes, in a loopback network of their own.
type cluster struct {
	t            *testing.T
	dir, network string
	nodes        []*exec.Cmd
	admin        v1.ClusterServiceClient
}

func newCluster(t *testing.T, members int) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), network: fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(255)), nodes: make([]*exec.Cmd, sets*members)}
	for i := range c.nodes {
		c.start(i)
		t.Cleanup(func() {
			if c.kill(i); t.Failed() {
				log, _ := os.ReadFile(c.path(i) + ".log")
				t.Logf("node n%d:\n%s", i+1, log[max(0, len(log)-2000):])
			}
		})
	}
	conn, err := grpc.NewClient(c.network+"1:23000", grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	c.admin = v1.NewClusterServiceClient(conn)
	c.await(func(ctx context.Context) error {
		_, err := c.admin.BootstrapCluster(ctx, &v1.BootstrapClusterRequest{ReplicaSets: sets, Members: int32(members)})
		return err
	})
	return c
}

func (c *cluster) path(i int) string { return filepath.Join(c.dir, fmt.Sprint("n", i+1)) }

func (c *cluster) start(i int) {
	path := c.path(i)
	require.NoError(c.t, os.WriteFile(path+".yaml", fmt.Appendf(nil, configuration, c.network, i+1, path, buckets, i%sets), 0o600))
	log, err := os.Create(path + ".log")
	require.NoError(c.t, err)
	defer log.Close()
	node := exec.Command(os.Args[0])
	node.Env, node.Stderr = append(os.Environ(), "AGENCY_CONFIG="+path+".yaml"), log
	_, err = node.StdinPipe()
	require.NoError(c.t, err)
	require.NoError(c.t, node.Start())
	c.nodes[i] = node
}

func (c *cluster) kill(i int) {
	_ = c.nodes[i].Process.Kill()
	_ = c.nodes[i].Wait()
}

// await repeats try until it succeeds.
func (c *cluster) await(try func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	for err := try(ctx); err != nil; err = try(ctx) {
		require.NoError(c.t, ctx.Err(), "%v", err)
		time.Sleep(10 * time.Millisecond)
	}
}

// moveOne asks for a random move, and reports whether it was made.
func (c *cluster) moveOne(ctx context.Context) bool {
	b := 1 + rand.Uint32N(buckets)
	stream, err := c.admin.MoveBuckets(ctx, &v1.MoveBucketsRequest{Buckets: []*v1.BucketSpan{{First: b, Last: b}}, ReplicaSet: fmt.Sprint("s", rand.IntN(sets))})
	moved := false
	for err == nil {
		var r *v1.MoveBucketsResponse
		r, err = stream.Recv()
		moved = moved || r.GetMoved() > 0
	}
	return moved
}

// compareMembers fails if a bucket has not exactly one owner, or if members have different rows.
func (c *cluster) compareMembers(ctx context.Context) error {
	stream, err := c.admin.CheckStore(ctx, &v1.CheckStoreRequest{Deep: true})
	for r := new(v1.CheckStoreResponse); err == nil && !r.GetSummary().GetOk(); {
		r, err = stream.Recv()
		for _, f := range r.GetFindings() {
			// Such a member is rebuilt, so the next check would pass.
			require.NotEqual(c.t, "rows_differ", f.GetKind(), f.GetText())
			err = fmt.Errorf("%v", f)
		}
	}
	return err
}

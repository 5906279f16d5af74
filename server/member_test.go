package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/node/serverhook"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/store"
)

// timeout bounds every wait for a condition.
const timeout = 60 * time.Second

// testCluster is a cluster of real nodes in this process.
type testCluster struct {
	t         *testing.T
	change    func(*Config)
	functions func(node string, f *store.Functions) // nil for none but the usual ones
	network   sockets.Network                       // nil for that of the machine
	nodes     map[string]*testNode
}

type testNode struct {
	*Server
	member *node.Member
	config Config
	stop   func() error
	// wait waits until the node has ended by itself, which fails says that it will.
	wait  func() error
	fails bool
}

// add starts a node of the roles; with storage it is of the replica set.
func (c *testCluster) add(name, set string, roles ...string) *testNode {
	c.t.Helper()
	config := DefaultConfig()
	config.Listen, config.Admin.Shared = ports.Address(c.t), true
	config.Node.Name = name
	config.DataDir = filepath.Join(c.t.TempDir(), "data")
	config.BucketCount = 32
	config.Roles = roles
	config.Cluster.ID = "test"
	config.Cluster.ReplicaSet = set
	config.Cluster.Listen, config.Cluster.Gossip = ports.Address(c.t), ports.Address(c.t)
	config.Cluster.AlignChanges = 0
	config.Cluster.Detection = 3 * time.Second
	for _, n := range c.nodes {
		config.Cluster.Seeds = append(config.Cluster.Seeds, n.member.Members.Address())
	}
	if c.change != nil {
		c.change(&config)
	}
	return c.start(config)
}

// with says how the nodes that are added differ from the usual ones.
func (c *testCluster) with(change func(*Config)) *testCluster {
	c.change = change
	return c
}

func (c *testCluster) start(config Config) *testNode {
	c.t.Helper()
	register := func(f *store.Functions) {
		if c.functions != nil {
			c.functions(config.Node.Name, f)
		}
	}
	s, err := create(context.Background(), config, nil, serverhook.Options{Network: c.network}, []func(*store.Functions){register})
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	n := &testNode{Server: s, member: s.core.(*node.Member), config: config}
	n.wait = sync.OnceValue(func() error { return <-done })
	n.stop = func() error { cancel(); return n.wait() }
	c.t.Cleanup(func() {
		if err := n.stop(); err != nil && !n.fails {
			c.t.Errorf("node %s: %v", config.Node.Name, err)
		}
	})
	c.nodes[config.Node.Name] = n
	return n
}

// bootstrap makes the store of the nodes that there are.
func (c *testCluster) bootstrap(at *testNode) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	operators := v1.NewClusterServiceClient(connect(c.t, at.Server))
	await.True(c.t, "the nodes see each other", func() bool { return len(at.member.Members.View().Nodes()) == len(c.nodes) })
	if _, err := operators.BootstrapCluster(ctx, &v1.BootstrapClusterRequest{}); err != nil {
		c.t.Fatal(err)
	}
	if _, err := operators.BootstrapCluster(ctx, &v1.BootstrapClusterRequest{}); err == nil {
		c.t.Error("the store was made a second time")
	}
	for _, n := range c.nodes {
		await.True(c.t, n.config.Node.Name+" is ready", func() bool { return n.Ready() == nil })
	}
}

func newTestCluster(t *testing.T) *testCluster {
	return &testCluster{t: t, nodes: map[string]*testNode{}}
}

// despiteElections repeats a call while the cluster is unavailable, as the SDK does. On a busy machine a master can
// lose its office at any time.
func despiteElections[Req, Resp any](ctx context.Context, call func(context.Context, Req, ...grpc.CallOption) (Resp, error), req Req) (resp Resp, err error) {
	_ = await.Poll(ctx, timeout, time.Second, func() error {
		if resp, err = call(ctx, req); status.Code(err) == codes.Unavailable {
			return err
		}
		return nil
	})
	return resp, err
}

// workOff adds n tasks at one node and takes them at another.
func workOff(t *testing.T, at, from *testNode, queue string, n int) {
	t.Helper()
	req := &v1.AddTasksRequest{Queue: queue}
	for i := range n {
		req.Tasks = append(req.Tasks, &v1.TaskSpec{Id: uuid.NewString(), Kind: "k", Payload: fmt.Appendf(nil, "%d", i)})
	}
	// Tasks whose poll fails during an election come back only when their leases end.
	ctx, cancel := context.WithTimeout(t.Context(), 3*timeout)
	defer cancel()
	added, err := despiteElections(ctx, v1.NewTaskServiceClient(connect(t, at.Server)).AddTasks, req)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range added.Results {
		if r.Error != nil {
			t.Fatal(r.Error)
		}
	}
	tasks := v1.NewTaskServiceClient(connect(t, from.Server))
	seen := map[string]bool{}
	for len(seen) < n {
		polled, err := despiteElections(ctx, tasks.PollTasks, &v1.PollTasksRequest{Queue: queue, MaxTasks: 1000, Wait: durationpb.New(5 * time.Second)})
		if err != nil {
			t.Fatalf("after %d tasks: %v", len(seen), err)
		}
		var tokens [][]byte
		for _, task := range polled.Tasks {
			if seen[string(task.Payload)] {
				t.Errorf("task %s came twice", task.Payload)
			}
			seen[string(task.Payload)] = true
			tokens = append(tokens, task.LeaseToken)
		}
		if len(tokens) == 0 {
			continue
		}
		done, err := despiteElections(ctx, tasks.CompleteTasks, &v1.CompleteTasksRequest{Queue: queue, LeaseTokens: tokens})
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range done.Results {
			// A repeated completion may find that its first try got through.
			if why := r.GetError().GetReason(); why != "" && why != reason.OutcomeUnknown && why != reason.TaskAlreadyCompleted {
				t.Error(r.Error)
			}
		}
	}
}

var allRoles = []string{RoleFrontend, RoleMatching, RoleStorage}

func TestCluster_anyNodeTakesTasksForAll(t *testing.T) {
	c := newTestCluster(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.add(name, "s1", allRoles...)
	}
	c.bootstrap(c.nodes["n2"])
	workOff(t, c.nodes["n1"], c.nodes["n2"], "q", 200)
	workOff(t, c.nodes["n3"], c.nodes["n3"], "q", 200)
}

func TestCluster_rolesOnNodesOfTheirOwn(t *testing.T) {
	c := newTestCluster(t)
	c.add("store", "s1", RoleStorage)
	c.add("match1", "", RoleMatching)
	c.add("match2", "", RoleMatching)
	front := c.add("front", "", RoleFrontend)
	c.bootstrap(front)
	workOff(t, front, front, "q", 200)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	_, err := v1.NewTaskServiceClient(connect(t, c.nodes["match1"].Server)).AddTasks(ctx, &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{{Kind: "k"}}})
	if reason.Of(err) != reason.NotReady {
		t.Errorf("a node without the frontend role answers %v", err)
	}
}

func TestCluster_anAddedReplicaSetFillsAndADrainedOneCanGo(t *testing.T) {
	c := newTestCluster(t)
	n1 := c.add("n1", "s1", allRoles...)
	c.bootstrap(n1)
	workOff(t, n1, n1, "q", 50)
	n2 := c.add("n2", "s2", allRoles...)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	operators := v1.NewClusterServiceClient(connect(t, n1.Server))
	await.True(t, "the new node is seen", func() bool { return len(n1.member.Members.View().Nodes()) == 2 })
	if _, err := operators.AddReplicaSet(ctx, &v1.AddReplicaSetRequest{Name: "s2"}); err != nil {
		t.Fatal(err)
	}
	await.True(t, "half of the buckets have moved", func() bool {
		return n2.member.Storage.BucketCounts()[shard.Active] == 16 && n1.member.Storage.BucketCounts()[shard.Active] == 16
	})
	await.True(t, "the new node is ready", func() bool { return n2.Ready() == nil })
	workOff(t, n1, n2, "q", 200)

	weight := 0.0
	if _, err := operators.UpdateReplicaSet(ctx, &v1.UpdateReplicaSetRequest{Name: "s1", Weight: &weight}); err != nil {
		t.Fatal(err)
	}
	await.True(t, "all buckets have moved", func() bool { return n2.member.Storage.BucketCounts()[shard.Active] == 32 })
	workOff(t, n2, n1, "q", 200)
}

func TestCluster_aNodeWhoseStoreHasFailedEndsAndTheOthersGoOn(t *testing.T) {
	c := newTestCluster(t)
	broken := errors.New("input/output error")
	c.functions = func(node string, f *store.Functions) {
		f.Register("test.break", func(store.Tx, []byte) ([]byte, error) {
			if node == "n1" {
				return nil, engine.Fatal(broken)
			}
			return nil, nil
		})
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		c.add(name, "s1", allRoles...)
	}
	c.bootstrap(c.nodes["n1"])
	workOff(t, c.nodes["n1"], c.nodes["n2"], "q", 50)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	c.nodes["n1"].fails = true
	// The outcome depends on whether n1 is the master.
	_, _ = c.nodes["n2"].member.Router.Call(ctx, 1, router.CallRW, "test.break", nil)
	if err := c.nodes["n1"].wait(); reason.Of(err) != reason.StorageFailed || !errors.Is(err, broken) {
		t.Errorf("the node ended with: %v", err)
	}
	workOff(t, c.nodes["n2"], c.nodes["n3"], "q", 50)
}

func TestCluster_aNodeThatOthersCannotReachEnds(t *testing.T) {
	c := newTestCluster(t)
	n := c.add("n1", "s1", allRoles...)
	c.bootstrap(n)
	n.fails = true
	n.member.Listener.Close()
	if err := n.wait(); err == nil || !strings.Contains(err.Error(), "the port for other nodes was closed") {
		t.Errorf("the node ended with: %v", err)
	}
}

// again is the configuration with which a node comes back to where it was.
func (c *testCluster) again(name string) Config {
	n := c.nodes[name]
	config := n.config
	config.Listen, config.Cluster.Listen, config.Cluster.Gossip = n.Addr(), n.member.Address(), n.member.Members.Address()
	config.Cluster.Seeds = nil
	for other, o := range c.nodes {
		if other != name {
			config.Cluster.Seeds = append(config.Cluster.Seeds, o.member.Members.Address())
		}
	}
	return config
}

// end stops a node.
func (c *testCluster) end(name string) {
	c.t.Helper()
	if err := c.nodes[name].stop(); err != nil {
		c.t.Fatal(err)
	}
}

func TestCluster_aMemberThatMissedTwoSplitsComesBack(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.add(name, "s1", allRoles...)
	}
	c.bootstrap(c.nodes["n1"])
	workOff(t, c.nodes["n1"], c.nodes["n2"], "q", 50)
	ctx, cancel := context.WithTimeout(t.Context(), 2*timeout)
	defer cancel()
	operators := func() v1.ClusterServiceClient { return v1.NewClusterServiceClient(connect(t, c.nodes["n1"].Server)) }
	begin := func() {
		await.True(t, "the split has begun", func() bool {
			_, err := operators().StartBucketSplit(ctx, &v1.StartBucketSplitRequest{})
			return err == nil
		})
	}
	restart := func(count int, names ...string) {
		for _, name := range names {
			config := c.again(name)
			config.BucketCount = count
			c.end(name)
			c.start(config)
		}
		for _, name := range names {
			await.True(t, name+" is ready", func() bool { return c.nodes[name].Ready() == nil })
		}
	}
	finish := func(force bool) {
		var err error
		await.True(t, "the split is finished", func() bool {
			_, err = operators().FinishBucketSplit(ctx, &v1.FinishBucketSplitRequest{Force: force})
			return err == nil
		})
	}

	begin()
	last := c.again("n3")
	await.True(t, "n3 has begun", func() bool { return c.nodes["n3"].member.Storage.SplitProgress().Splitting() })
	c.end("n3")
	restart(64, "n1", "n2")
	// The nodes of now have never seen n3. Its replica set counts on it.
	await.True(t, "only n3 is missing", func() bool {
		_, err := operators().FinishBucketSplit(ctx, &v1.FinishBucketSplitRequest{})
		if err == nil {
			t.Fatal("it was finished without n3, which may not know the new bucket_count")
		}
		return strings.Contains(err.Error(), "n3")
	})
	finish(true)
	begin()
	restart(128, "n1", "n2")

	last.BucketCount = 128
	n3 := c.start(last)
	await.True(t, "n3 is ready", func() bool { return n3.Ready() == nil })
	await.True(t, "n3 has caught up", func() bool { return n3.member.Storage.SplitProgress().BucketCount == 64 })
	finish(false)
	workOff(t, n3, c.nodes["n2"], "q", 50)
}

func TestCluster_aNodeWithoutMajorityIsNotReadyAndRunsOn(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.add(name, "s1", allRoles...)
	}
	front := c.add("front", "", RoleFrontend)
	c.bootstrap(c.nodes["n1"])
	n3 := c.nodes["n3"]
	var configs []Config
	for _, name := range []string{"n1", "n2"} {
		configs = append(configs, c.again(name))
		c.end(name)
	}
	health := healthpb.NewHealthClient(connect(t, n3.Server))
	for _, n := range []*testNode{n3, front} {
		await.True(t, n.config.Node.Name+" is not ready", func() bool { return reason.Of(n.Ready()) == reason.NotReady })
	}
	if err := n3.Ready(); !strings.Contains(err.Error(), "s1 has no master") {
		t.Errorf("it says: %v", err)
	}
	if answer, err := health.Check(shortly(t), &healthpb.HealthCheckRequest{}); err != nil || answer.Status != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Errorf("health: %v, %v", answer, err)
	}
	if code, _ := get(t, n3.Server, "/healthz"); code != http.StatusOK {
		t.Errorf("healthz: %d", code)
	}
	for _, config := range configs {
		c.start(config)
	}
	for _, n := range c.nodes {
		await.True(t, n.config.Node.Name+" is ready again", func() bool { return n.Ready() == nil })
	}
	workOff(t, front, n3, "q", 50)
}

func TestCluster_aNodeLeavesAndComesBack(t *testing.T) {
	c := newTestCluster(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.add(name, "s1", allRoles...)
	}
	c.bootstrap(c.nodes["n1"])
	for _, name := range []string{"n1", "n2", "n3"} {
		config := c.again(name)
		c.end(name)
		delete(c.nodes, name)
		for _, o := range c.nodes {
			workOff(t, o, o, "q", 50)
		}
		back := c.start(config)
		await.True(t, name+" is ready again", func() bool { return back.Ready() == nil })
		workOff(t, back, back, "q", 50)
	}
}

func TestCluster_nodesSpeakMutualTLS(t *testing.T) {
	c := newTestCluster(t)
	files := grpctest.NewCertificates(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.with(func(config *Config) {
			config.Cluster.TLS, config.Cluster.Secret = TLSConfig(files), "sixteen bytes or more"
		}).add(name, "s1", allRoles...)
	}
	c.bootstrap(c.nodes["n1"])
	workOff(t, c.nodes["n2"], c.nodes["n3"], "q", 100)

	// Who has no certificate gets nothing.
	conn, err := grpc.NewClient(c.nodes["n1"].member.Address(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if _, err := v1.NewStorageServiceClient(conn).StorageInfo(ctx, &v1.StorageInfoRequest{}); status.Code(err) != codes.Unavailable {
		t.Errorf("without a certificate: %v", err)
	}
	// Nor does a client, although the same authority has signed its certificate. Only storage nodes vote.
	for uri, want := range map[string]codes.Code{"": codes.Unavailable, certs.NodeURI(RoleFrontend): codes.PermissionDenied} {
		config := clientTLS(t, files, certs.Request{Name: "x", Hosts: []string{"127.0.0.1"}, URI: uri})
		conn := connectTo(t, c.nodes["n1"].member.Address(), grpc.WithTransportCredentials(credentials.NewTLS(config)))
		require.Equal(t, want, overGRPC(ctx, t, conn, v1.RaftService_RequestVote_FullMethodName, ""), uri)
	}
}

func TestCluster_aNodeOfAnotherClusterIsRefused(t *testing.T) {
	c := newTestCluster(t)
	n1 := c.add("n1", "s1", allRoles...)
	for name, change := range map[string]func(*Config){
		"another cluster":      func(config *Config) { config.Cluster.ID = "other" },
		"another bucket_count": func(config *Config) { config.BucketCount = 48 },
	} {
		config := n1.config
		config.Node.Name = "n2"
		config.Listen, config.Cluster.Listen, config.Cluster.Gossip = ports.Address(t), ports.Address(t), ports.Address(t)
		config.DataDir = filepath.Join(t.TempDir(), "data")
		config.Cluster.Seeds = []string{n1.member.Members.Address()}
		change(&config)
		s, err := New(config, nil)
		if err == nil {
			t.Errorf("%s: it was let in", name)
			_ = s.Close()
			continue
		}
		var refused *membership.RefusedError
		if !errors.As(err, &refused) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

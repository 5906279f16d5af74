package server

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestCluster_aRemovedReplicaSetStaysRemoved(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t)
	n1 := c.add("n1", "s1", allRoles...)
	n2 := c.add("n2", "s2", allRoles...)
	c.bootstrap(n1)
	operators := v1.NewClusterServiceClient(connect(t, n1.Server))
	ctx, cancel := context.WithTimeout(t.Context(), 2*timeout)
	defer cancel()
	do := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	do(operators.UpdateReplicaSet(ctx, &v1.UpdateReplicaSetRequest{Name: "s2", Weight: new(0.0)}))
	await.True(t, "s2 is drained", func() bool { return n1.member.Storage.BucketCounts()[shard.Active] == 32 && n2.member.Bucketless() })
	again := c.again("n2")
	c.end("n2")
	await.True(t, "s2 is removed", func() bool {
		_, err := operators.RemoveReplicaSet(ctx, &v1.RemoveReplicaSetRequest{Name: "s2"})
		return err == nil
	})
	state := func() (string, int) {
		info, err := operators.DescribeStore(ctx, &v1.DescribeStoreRequest{})
		do(info, err)
		return info.GetLevel(), len(info.GetReplicaSets())
	}

	// Its node comes back with its old data.
	n2 = c.start(again)
	await.True(t, "n2 says that it was removed", func() bool {
		err := n2.Ready()
		if err == nil {
			t.Fatal("n2 is ready")
		}
		return strings.Contains(err.Error(), "replica set s2 was removed")
	})
	await.True(t, "an alert says so too", func() bool { level, sets := state(); return level == "yellow" && sets == 1 })
	await.True(t, "it is refused with its old data", func() bool {
		_, err := operators.AddReplicaSet(ctx, &v1.AddReplicaSetRequest{Name: "s2"})
		if err == nil {
			t.Fatal("it was added with its old data")
		}
		return strings.Contains(err.Error(), "empty data directories") // n2 may have no master yet
	})
	c.end("n2")
	await.True(t, "nobody misses it", func() bool { level, sets := state(); return level == "green" && sets == 1 })

	// A new one may have the name.
	await.True(t, "n2 has left", func() bool { _, alive := n1.member.Members.View().Node("n2"); return !alive })
	delete(c.nodes, "n2")
	n3 := c.add("n3", "s2", allRoles...)
	await.True(t, "s2 is added", func() bool {
		_, err := operators.AddReplicaSet(ctx, &v1.AddReplicaSetRequest{Name: "s2"})
		return err == nil
	})
	await.True(t, "it gets its buckets", func() bool { return n3.member.Storage.BucketCounts()[shard.Active] == 16 })

	// The former generation stops when it returns, and does not start again.
	again.Listen, again.Cluster.Listen, again.Cluster.Gossip = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	for range 2 {
		former, err := New(again, nil)
		if err == nil {
			err = former.Run(ctx)
		}
		if err == nil || !strings.Contains(err.Error(), "its name was used again") {
			t.Fatalf("the former node ended with: %v", err)
		}
	}
	await.True(t, "n3 is ready", func() bool { return n3.Ready() == nil })
}

func TestCluster_aNodeThatLostItsDiskIsReadyWhenItHasItsVoteAgain(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.add(name, "s1", allRoles...)
	}
	c.bootstrap(c.nodes["n1"])
	for _, name := range []string{"n3", "n2", "n1"} {
		config := c.again(name)
		c.end(name)
		if err := os.RemoveAll(config.DataDir); err != nil {
			t.Fatal(err)
		}
		n := c.start(config)
		health := healthpb.NewHealthClient(connect(t, n.Server))
		waited := false
		await.True(t, name+" is ready", func() bool {
			answer, err := health.Check(shortly(t), &healthpb.HealthCheckRequest{})
			if err != nil {
				t.Fatal(err)
			}
			err = n.Ready()
			for _, said := range []error{err, n.core.Status()} {
				for _, advice := range []string{"bootstrap", "recover", "backup"} {
					if said != nil && strings.Contains(said.Error(), advice) {
						t.Fatalf("%s gives advice although the others are well and fill it: %v", name, said)
					}
				}
			}
			waited = waited || err != nil && strings.Contains(err.Error(), "is copying the data")
			if (err == nil || answer.Status == healthpb.HealthCheckResponse_SERVING) && n.member.Storage.Status().Voteless {
				t.Fatalf("%s is ready without a vote", name)
			}
			return err == nil
		})
		if !waited {
			t.Errorf("%s never said that it was being filled", name)
		}
	}
	// Each was waited for, so the data has outlived all disks.
	await.True(t, "n1 has all buckets", func() bool { return c.nodes["n1"].member.Storage.BucketCounts()[shard.Active] == 32 })
}

func TestCluster_aNodeSaysThatItWasRemovedOrWaits(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.add(name, "s1", allRoles...)
	}
	c.bootstrap(c.nodes["n1"])
	operators := v1.NewClusterServiceClient(connect(t, c.nodes["n1"].Server))
	if _, err := operators.RemoveReplica(t.Context(), &v1.RemoveReplicaRequest{ReplicaSet: "s1", Node: "n3"}); err != nil {
		t.Fatal(err)
	}
	says := func(name, text string) {
		t.Helper()
		await.True(t, name+" says: "+text, func() bool {
			err := c.nodes[name].Ready()
			return err != nil && strings.Contains(err.Error(), text)
		})
	}
	says("n3", "shard add-member s1 n3")
	again := c.again("n3")
	c.end("n3")
	c.start(again)
	says("n3", "shard add-member s1 n3")
	// n1 may not have heard yet that n3 is back.
	await.NoError(t, "n3 is added again", func() error {
		_, err := operators.AddReplica(t.Context(), &v1.AddReplicaRequest{ReplicaSet: "s1", Node: "n3"})
		return err
	})
	await.True(t, "n3 is ready again", func() bool { return c.nodes["n3"].Ready() == nil })

	// All stop, and two lose their disks.
	var configs []Config
	for _, name := range []string{"n1", "n2", "n3"} {
		configs = append(configs, c.again(name))
	}
	for _, config := range configs {
		c.end(config.Node.Name)
	}
	for _, config := range configs {
		if config.Node.Name != "n3" {
			if err := os.RemoveAll(config.DataDir); err != nil {
				t.Fatal(err)
			}
		}
		c.start(config)
	}
	for _, config := range configs {
		says(config.Node.Name, "n1 and n2 have lost their data")
	}
}

// TestCluster_damagedDataIsNoReasonToBootstrap: what is damaged may be the last copy.
func TestCluster_damagedDataIsNoReasonToBootstrap(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.add(name, "s1", allRoles...)
	}
	c.bootstrap(c.nodes["n1"])
	var configs []Config
	for _, name := range []string{"n1", "n2", "n3"} {
		configs = append(configs, c.again(name))
	}
	for _, config := range configs {
		c.end(config.Node.Name)
	}
	for _, config := range configs {
		logs, err := filepath.Glob(filepath.Join(config.DataDir, "log", "*.seg"))
		if err != nil || len(logs) == 0 {
			t.Fatalf("%s has no log: %v", config.Node.Name, err)
		}
		text, err := os.ReadFile(logs[0])
		if err != nil {
			t.Fatal(err)
		}
		text[len(bytes.TrimRight(text, "\x00"))/2] ^= 1
		if err := os.WriteFile(logs[0], text, 0o600); err != nil {
			t.Fatal(err)
		}
		c.start(config)
	}
	// A node without data is there too, and all nodes are asked.
	c.add("n4", "s1", allRoles...)
	for name, says := range map[string]string{"n1": "switchyard recover " + configs[0].DataDir, "n4": "data on n1 and n2 and n3 is damaged"} {
		await.True(t, name+" says: "+says, func() bool {
			err := c.nodes[name].Ready()
			if err != nil && strings.Contains(err.Error(), "bootstrap") {
				t.Fatalf("%s says: %v", name, err)
			}
			return err != nil && strings.Contains(err.Error(), says)
		})
	}
	operators := v1.NewClusterServiceClient(connect(t, c.nodes["n4"].Server))
	_, err := operators.BootstrapCluster(t.Context(), &v1.BootstrapClusterRequest{ReplicaSets: 1, Members: 3})
	if reason.Of(err) != "NON_EMPTY" {
		t.Errorf("bootstrap: %v", err)
	}
}

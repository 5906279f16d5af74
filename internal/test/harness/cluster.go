package harness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
)

// A Layout is the shape of a cluster. With one node, as in the zero value, that is a single server.
type Layout struct {
	// Sets is the number of replica sets, and Members that of the nodes in each. Both default to 1.
	Sets, Members int
	// Postgres is the URL of an empty database. Without one, the engine is Raft.
	Postgres string
}

// A Cluster is nodes that bootstrap themselves. They are named n1, n2 and so on, and fill the sets s1, s2 in that order.
type Cluster []*Node

// NewCluster prepares nodes, each with a directory in dir. The caller must close the cluster.
func NewCluster(program, dir string, l Layout) (Cluster, error) {
	sets, members := max(l.Sets, 1), max(l.Members, 1)
	var c Cluster
	gossip := make([]string, sets*members)
	for i := range gossip {
		name := fmt.Sprint("n", i+1)
		var admin, internal string
		n, err := NewNode(program, filepath.Join(dir, name), "server")
		if err == nil {
			c = append(c, n)
			err = n.reserve(&admin, &internal, &gossip[i])
		}
		if err != nil {
			c.Close()
			return nil, err
		}
		n.Set("ADMIN_LISTEN=" + admin)
		n.ClientEnv = []string{"SWITCHYARD_ADMIN_ADDRESS=" + admin}
		if len(gossip) > 1 {
			n.Set("NODE_NAME="+name, fmt.Sprint("CLUSTER_REPLICA_SET=s", i/members+1), "CLUSTER_LISTEN="+internal, "CLUSTER_GOSSIP="+gossip[i])
		}
	}
	if len(c) > 1 {
		// A backup can be restored only into a cluster with another ID.
		c.Set(fmt.Sprintf("CLUSTER_ID=c%08x", rand.Uint32()), "CLUSTER_SEEDS="+strings.Join(gossip, ","),
			fmt.Sprint("CLUSTER_BOOTSTRAP_REPLICA_SETS=", sets), fmt.Sprint("CLUSTER_BOOTSTRAP_MEMBERS=", members))
	}
	if l.Postgres != "" {
		c.Set("POSTGRES_URL=" + l.Postgres)
	}
	return c, nil
}

// Set is Node.Set for all nodes.
func (c Cluster) Set(settings ...string) {
	for _, n := range c {
		n.Set(settings...)
	}
}

// Start launches all nodes, and waits until all are ready. ctx bounds only the wait.
func (c Cluster) Start(ctx context.Context) error {
	for _, n := range c {
		if err := n.Launch(); err != nil {
			return err
		}
	}
	for _, n := range c {
		if err := n.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Close closes all nodes.
func (c Cluster) Close() {
	for _, n := range c {
		n.Close()
	}
}

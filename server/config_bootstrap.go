package server

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// maxBootstrapSets is the number of names of replica sets that a store can have.
const maxBootstrapSets = 1000

// BootstrapConfig makes the nodes create the store and its replica sets by themselves. It is the same on all nodes.
type BootstrapConfig struct {
	// ReplicaSets is the number of replica sets, which are named s1, s2 and so on. Raising it adds some.
	ReplicaSets int `yaml:"replica_sets"`
	// Members is the number of storage nodes of each replica set.
	Members int `yaml:"members"`
}

func (c Config) validateBootstrap() error {
	b := c.Cluster.Bootstrap
	if b == (BootstrapConfig{}) {
		return nil
	}
	if err := cmp.Or(
		between("cluster.bootstrap.replica_sets", b.ReplicaSets, 1, maxBootstrapSets),
		between("cluster.bootstrap.members", b.Members, 1, engine.MaxMembers),
	); err != nil {
		return err
	}
	if set := c.Cluster.ReplicaSet; c.has(RoleStorage) && !slices.Contains(admin.Shape(b).Names(), set) {
		return fmt.Errorf("cluster.replica_set: %q is not among the replica sets of cluster.bootstrap, which are s1 to s%d", set, b.ReplicaSets)
	}
	return nil
}

// nameAfterHost fills in what differs between the nodes of a cluster that bootstraps itself, so that they can share
// one file.
func (c *Config) nameAfterHost(host string) {
	if !c.clustered() || c.Cluster.Bootstrap == (BootstrapConfig{}) || host == "" {
		return
	}
	short, _, _ := strings.Cut(host, ".")
	c.Node.Name = cmp.Or(c.Node.Name, short)
	for advertise, listen := range map[*string]string{
		&c.Advertise: c.Listen, &c.Cluster.Advertise: c.Cluster.Listen, &c.Cluster.GossipAdvertise: c.Cluster.Gossip,
	} {
		if _, port, _ := net.SplitHostPort(listen); *advertise == "" && anyHost(listen) {
			*advertise = net.JoinHostPort(host, port)
		}
	}
}

// ipMark stands for the IP address of cluster.gossip_advertise in the other advertised addresses.
const ipMark = "{ip}"

// expandIP replaces ipMark. Within a host name, the address has dashes, as in the name that Kubernetes' DNS gives a pod of a
// Deployment.
func (c *Config) expandIP() {
	gossip, _, _ := net.SplitHostPort(c.Cluster.GossipAdvertise)
	ip, err := netip.ParseAddr(gossip)
	if err != nil {
		return // Validate refuses a mark that is left.
	}
	label := strings.NewReplacer(".", "-", ":", "-").Replace(ip.String())
	if strings.HasSuffix(label, "-") {
		label += "0"
	}
	for _, address := range []*string{&c.Advertise, &c.Cluster.Advertise} {
		if port, alone := strings.CutPrefix(*address, ipMark+":"); alone {
			*address = net.JoinHostPort(ip.String(), port)
		}
		*address = strings.ReplaceAll(*address, ipMark, label)
	}
}

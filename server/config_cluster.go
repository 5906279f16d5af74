package server

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// These are the default addresses for other nodes of a cluster.
const (
	// DefaultClusterListen is the default address for gRPC between nodes.
	DefaultClusterListen = "127.0.0.1:7481"
	// DefaultGossip is the default address for gossip.
	DefaultGossip = "127.0.0.1:7482"
)

// NodeConfig identifies a node.
type NodeConfig struct {
	// Name is the unique name of the node, which must never change. It also
	// identifies the node's member in its replica set. Required in a cluster.
	Name string `yaml:"name"`
	// Zone is the zone in which the node runs. Reads prefer replicas in the
	// caller's zone.
	Zone string `yaml:"zone"`
}

// ClusterConfig makes a node part of a cluster.
type ClusterConfig struct {
	// ID is the name of the cluster, which is the same on all nodes. If it is
	// empty, the node runs alone and ignores the other settings of the cluster.
	ID string `yaml:"id"`
	// Listen is the address for gRPC between nodes, "host:port". Advertise is
	// the address that other nodes use, if it differs from Listen.
	Listen    string `yaml:"listen"`
	Advertise string `yaml:"advertise"`
	// Gossip is the address for gossip over UDP and TCP, "host:port".
	// GossipAdvertise is the address that other nodes use, if it differs from
	// Gossip. A starting node waits up to 35 s for a host name to lead to its machine.
	Gossip          string `yaml:"gossip"`
	GossipAdvertise string `yaml:"gossip_advertise"`
	// Seeds are the gossip addresses of some nodes of the cluster. The list can
	// include this node.
	Seeds []string `yaml:"seeds"`
	// Secret, if not empty, encrypts and authenticates gossip. It is the same
	// on all nodes, except while it is being replaced.
	Secret string `yaml:"secret"`
	// OtherSecrets are accepted from other nodes too, but never used for sending.
	OtherSecrets []string `yaml:"other_secrets"`
	// ReplicaSet is the replica set of a node with the role storage.
	ReplicaSet string `yaml:"replica_set"`
	// Bootstrap, if set, replaces `switchyard cluster bootstrap` and `add-set`.
	Bootstrap BootstrapConfig `yaml:"bootstrap"`
	// TLS enables mutual TLS for gRPC between nodes. Without it, connections
	// are not encrypted.
	TLS TLSConfig `yaml:"tls"`
	// AllowInsecure lets the node start although its traffic with other nodes is not protected by
	// both TLS and Secret.
	AllowInsecure bool `yaml:"allow_insecure"`
	// AlignChanges is how far in advance a node announces the second at which
	// it starts or stops owning partitions, so that all nodes switch together.
	// With 0, changes take effect immediately.
	AlignChanges time.Duration `yaml:"align_changes"`
	// Detection is the approximate time until a node that has vanished is
	// considered dead, and until a silent master is replaced.
	Detection time.Duration `yaml:"detection"`
}

// TLSConfig has the PEM files for TLS. New connections use renewed files without a restart.
type TLSConfig struct {
	// Cert and Key are the certificate of the node and its private key.
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	// CA has the certificates that sign those of the other side, which then has to show one.
	// Required between nodes.
	CA string `yaml:"ca"`
}

// RebalancerConfig has the settings of the rebalancer.
type RebalancerConfig struct {
	// Threshold is the imbalance, in percent, above which buckets start to
	// move.
	Threshold float64 `yaml:"threshold"`
	// MaxSending and MaxReceiving are the numbers of buckets that a replica set
	// sends and receives at the same time. MaxSendingBytes is the total size of
	// those that it sends.
	MaxSending      int   `yaml:"max_sending"`
	MaxReceiving    int   `yaml:"max_receiving"`
	MaxSendingBytes int64 `yaml:"max_sending_bytes"`
	// BusyShare is the share of the time that a replica set may spend on moving
	// buckets while it also serves calls. It is above 0 and at most 1.
	BusyShare float64 `yaml:"busy_share"`
}

// SpreadConfig configures spread routing, which places the partitions of a
// queue on consecutive nodes. The size can be changed gradually: each queue
// then switches at its own moment, which is the same on all nodes.
type SpreadConfig struct {
	// Size is the number of partitions that are placed on consecutive nodes, or
	// 0 to place each partition independently.
	Size int `yaml:"size"`
	// From is the previous Size. It applies until the change, whose period is
	// set by Start and End in the format of RFC 3339.
	From  int    `yaml:"from"`
	Start string `yaml:"start"`
	End   string `yaml:"end"`
}

// gradual returns the size as it changes.
func (c SpreadConfig) gradual() (routing.Gradual[int], error) {
	for _, n := range []int{c.Size, c.From} {
		if n < 0 || n > routing.MaxBatchSize {
			return routing.Gradual[int]{}, fmt.Errorf("size and from: %d is out of range; it must be between 0 and %d", n, routing.MaxBatchSize)
		}
	}
	if c.Start == "" && c.End == "" {
		return routing.Fixed(c.Size), nil
	}
	g := routing.Gradual[int]{Old: c.From, New: c.Size}
	for _, t := range []struct {
		name, text string
		to         *time.Time
	}{{"start", c.Start, &g.Start}, {"end", c.End, &g.End}} {
		at, err := time.Parse(time.RFC3339, t.text)
		if err != nil {
			return g, fmt.Errorf("%s: %q is not a time such as 2026-01-02T15:04:05Z", t.name, t.text)
		}
		*t.to = at
	}
	if g.End.Before(g.Start) {
		return g, errors.New("end: must not be before start")
	}
	return g, nil
}

// placement returns the placement of a new cluster.
func (c MatchingConfig) placement() string {
	switch {
	case c.Placement != "":
		return c.Placement
	case c.Spread != SpreadConfig{Size: routing.DefaultBatchSize}:
		return placement.ByRing
	}
	return placement.ByMaster
}

// clustered says that the node is part of a cluster.
func (c Config) clustered() bool { return c.Cluster.ID != "" }

// has says that the node has a role.
func (c Config) has(role string) bool { return slices.Contains(c.Roles, role) }

// roles returns the node's roles in the form in which members announce them.
func (c Config) roles() (r membership.Role) {
	for name, bit := range map[string]membership.Role{
		RoleFrontend: membership.Frontend, RoleMatching: membership.Matching, RoleStorage: membership.Storage,
	} {
		if c.has(name) {
			r |= bit
		}
	}
	return r
}

// validateCluster checks the settings of a cluster, or that a single node has none that it cannot use.
func (c Config) validateCluster() error {
	if _, err := c.Matching.Spread.gradual(); err != nil {
		return fmt.Errorf("matching.spread.%w", err)
	}
	if p := c.Matching.placement(); p != placement.ByMaster && p != placement.ByRing {
		return fmt.Errorf("matching.placement: must be master or ring, not %q", p)
	}
	if r := c.Rebalancer; !(r.Threshold > 0) || r.MaxSending < 1 || r.MaxReceiving < 1 || r.MaxSendingBytes < 1 || !(r.BusyShare > 0 && r.BusyShare <= 1) {
		return errors.New("rebalancer: threshold must be more than 0, max_sending, max_receiving and max_sending_bytes at least 1, and busy_share more than 0 and at most 1")
	}
	if strings.Contains(c.Advertise+c.Cluster.Advertise, ipMark) {
		return errors.New("cluster.gossip_advertise: must have an IP address, for the " + ipMark + " in advertise or cluster.advertise")
	}
	if c.Advertise != "" {
		if err := checkAddress(c.Advertise); err != nil {
			return fmt.Errorf("advertise: %w", err)
		}
	}
	// Nothing else would take the roles that a single node lacks, so it must have all of them. The
	// settings of a cluster have no effect on it, and are not checked.
	if !c.clustered() {
		for _, r := range []string{RoleFrontend, RoleMatching, RoleStorage} {
			if !c.has(r) {
				return fmt.Errorf("roles: %s is missing; a single node (without cluster.id) needs frontend, matching and storage", r)
			}
		}
		return nil
	}
	if len(c.Roles) == 0 {
		return errors.New("roles: required; use one or more of frontend, matching and storage")
	}
	if err := c.validateNames(); err != nil {
		return err
	}
	cl := c.Cluster
	if err := cmp.Or(cl.validateAddresses(), c.validateBootstrap()); err != nil {
		return err
	}
	if err := cl.validateSecrets(); err != nil {
		return err
	}
	// Half a configuration must not end in a cluster without encryption.
	if t := cl.TLS; t != (TLSConfig{}) && (t.Cert == "" || t.Key == "" || t.CA == "") {
		return errors.New("cluster.tls: set all of cert, key and ca, or none")
	}
	if cl.AlignChanges < 0 || cl.AlignChanges > time.Minute {
		return fmt.Errorf("cluster.align_changes: %v is out of range; it must be between 0 and 1m", cl.AlignChanges)
	}
	if cl.Detection < 100*time.Millisecond || cl.Detection > time.Minute {
		return fmt.Errorf("cluster.detection: %v is out of range; it must be between 100ms and 1m", cl.Detection)
	}
	return cl.validateSecurity()
}

func (cl ClusterConfig) validateSecrets() error {
	if n := len(cl.Secret); n > 0 && n < membership.MinSecret {
		return fmt.Errorf("cluster.secret: too short (%d bytes); it needs at least %d", n, membership.MinSecret)
	}
	if len(cl.OtherSecrets) > 0 && cl.Secret == "" {
		return errors.New("cluster.other_secrets: needs cluster.secret")
	}
	if n := len(cl.OtherSecrets); n > membership.MaxOtherSecrets {
		return fmt.Errorf("cluster.other_secrets: too many (%d); at most %d are allowed", n, membership.MaxOtherSecrets)
	}
	for _, secret := range cl.OtherSecrets {
		if len(secret) < membership.MinSecret {
			return fmt.Errorf("cluster.other_secrets: one is too short (%d bytes); each needs at least %d", len(secret), membership.MinSecret)
		}
	}
	return nil
}

// validateSecurity refuses ports through which an unauthenticated client could join the cluster or change its data.
func (cl ClusterConfig) validateSecurity() error {
	const otherwise = ", or set cluster.allow_insecure if you trust everybody on the network"
	encrypted := cl.TLS != TLSConfig{}
	switch {
	case cl.AllowInsecure:
	case !encrypted && !IsLoopback(cl.Listen):
		return errors.New("cluster.tls: without it, anyone who reaches cluster.listen can read and change all data; set it" + otherwise)
	case cl.Secret == "" && (encrypted || !IsLoopback(cl.Gossip)):
		return errors.New("cluster.secret: without it, anyone who reaches cluster.gossip can pose as a node; set it" + otherwise)
	}
	return nil
}

// validateNames checks the names by which the other nodes know this one. They are limited because
// every gossip message carries them.
func (c Config) validateNames() error {
	cl := c.Cluster
	for _, n := range []struct {
		name, value string
		needed      bool
		limit       int
	}{
		{"cluster.id", cl.ID, true, membership.MaxClusterID},
		{"node.name", c.Node.Name, true, membership.MaxName},
		{"node.zone", c.Node.Zone, false, membership.MaxName},
		{"cluster.replica_set", cl.ReplicaSet, c.has(RoleStorage), membership.MaxName},
	} {
		if n.needed && n.value == "" {
			return fmt.Errorf("%s: required in a cluster", n.name)
		}
		if len(n.value) > n.limit {
			return fmt.Errorf("%s: too long (%d bytes); at most %d are allowed", n.name, len(n.value), n.limit)
		}
		if i := strings.IndexFunc(n.value, notInName); i >= 0 {
			return fmt.Errorf("%s: %q contains %q; use only letters, digits and . _ -", n.name, n.value, n.value[i:i+1])
		}
	}
	return nil
}

// validateAddresses checks the addresses for other nodes, and those of the other nodes.
func (cl ClusterConfig) validateAddresses() error {
	for _, a := range []struct {
		name, value string
		needed      bool
	}{
		{"cluster.listen", cl.Listen, true}, {"cluster.advertise", cl.Advertise, false},
		{"cluster.gossip", cl.Gossip, true}, {"cluster.gossip_advertise", cl.GossipAdvertise, false},
	} {
		if a.value == "" && !a.needed {
			continue
		}
		if err := checkAddress(a.value); err != nil {
			return fmt.Errorf("%s: %w", a.name, err)
		}
		if len(a.value) > membership.MaxAddress {
			return fmt.Errorf("%s: too long (%d bytes); at most %d are allowed", a.name, len(a.value), membership.MaxAddress)
		}
	}
	// Without an address to advertise, the others get the one at which this node listens. An
	// address like 0.0.0.0 means something else on each machine.
	if cl.Advertise == "" && anyHost(cl.Listen) {
		return fmt.Errorf("cluster.advertise: required; set the address at which other nodes reach this one, because they cannot connect to %q", cl.Listen)
	}
	if cl.GossipAdvertise == "" && anyHost(cl.Gossip) {
		return fmt.Errorf("cluster.gossip_advertise: required; set the address at which other nodes reach this one, because they cannot connect to %q", cl.Gossip)
	}
	for _, s := range cl.Seeds {
		if err := checkAddress(s); err != nil {
			return fmt.Errorf("cluster.seeds: %w", err)
		}
	}
	return nil
}

func notInName(r rune) bool {
	switch {
	case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '.', r == '_', r == '-':
		return false
	}
	return true
}

// anyHost says that an address stands for all addresses of the machine.
func anyHost(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.IsUnspecified()
}

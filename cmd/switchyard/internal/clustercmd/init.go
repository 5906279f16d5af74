package clustercmd

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/certs"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/server"
)

// A node uses its port for clients and some of the following ones.
const (
	clusterPortOffset = 1
	gossipPortOffset  = 2
	portsPerNode      = 6 // the last one is for operators
)

func newClusterInitCommand(a *cli.App) *cobra.Command {
	var l layout
	c := &cobra.Command{
		Use:   "init [HOST:PORT...]",
		Short: "Generate the configuration for a new cluster",
		Long: `Write a directory for each node of a new cluster with one replica set. Each
argument is a node's client address; the node also uses the five ports
above it. Without arguments, the cluster has three nodes on one machine: at
--address, and 10 and 20 ports above it.

With --from, the first node takes over the data directory of a single server,
such as "switchyard dev". That server can keep running meanwhile: this command
does not change its directory.

The nodes get certificates and a secret for their traffic with each other. If
other machines can reach them, they also get a root key for clients.`,
		Example: `  switchyard cluster init --from switchyard-data
  switchyard cluster init --dir /srv/switchyard 10.0.0.1:7480 10.0.0.2:7480 10.0.0.3:7480`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				args = threeFrom(a.Address)
			}
			if err := l.addNodes(args); err != nil {
				return cli.UsageOf(c, err)
			}
			if err := l.write(); err != nil {
				return err
			}
			return printLayout(a, &l)
		},
	}
	c.Flags().StringVar(&l.dir, "dir", "switchyard-cluster", "`DIR` to create")
	c.Flags().StringVar(&l.from, "from", "", "data `DIR` of a single server to convert into the first node")
	return c
}

// layout describes the files of a new cluster.
type layout struct {
	dir, from string
	nodes     []nodeAddress
	exposed   bool // other machines can reach the nodes

	id, secret string
	buckets    uint32
}

type nodeAddress struct {
	host string
	port int
}

func (n nodeAddress) plus(offset int) string {
	return net.JoinHostPort(n.host, strconv.Itoa(n.port+offset))
}

// parseNodeAddress returns no host or no port for an invalid address.
func parseNodeAddress(address string) nodeAddress {
	host, text, _ := net.SplitHostPort(address)
	port, _ := strconv.Atoi(text)
	return nodeAddress{host, port}
}

func threeFrom(address string) []string {
	// It may come from a profile, which can have a scheme and several nodes.
	address, _, _ = strings.Cut(strings.TrimPrefix(address, "https://"), ",")
	first := parseNodeAddress(address)
	return []string{address, first.plus(10), first.plus(20)}
}

func nodeName(i int) string { return "n" + strconv.Itoa(i+1) }

func (l *layout) path(i int, name string) string { return filepath.Join(l.dir, nodeName(i), name) }

func (l *layout) configPath(i int) string { return l.path(i, "switchyard.yaml") }

func (l *layout) addNodes(addresses []string) error {
	if len(addresses) > engine.MaxMembers {
		return fmt.Errorf("a replica set can have at most %d members", engine.MaxMembers)
	}
	l.exposed = !server.IsLoopback(addresses[0])
	for _, address := range addresses {
		node := parseNodeAddress(address)
		host, port := node.host, node.port
		overlaps := func(n nodeAddress) bool { return n.host == host && max(n.port-port, port-n.port) < portsPerNode }
		switch {
		case host == "" || net.ParseIP(host).IsUnspecified() || port < 1 || port > 1<<16-portsPerNode:
			return fmt.Errorf("%q is not a node address such as 10.0.0.1:7480", address)
		case server.IsLoopback(address) == l.exposed:
			return errors.New("other machines cannot reach a loopback address; use loopback for all nodes or for none")
		case slices.ContainsFunc(l.nodes, overlaps):
			return fmt.Errorf("%s is too close to another node on its host; each node needs %d ports", address, portsPerNode)
		}
		l.nodes = append(l.nodes, node)
	}
	return nil
}

func (l *layout) write() (err error) {
	// With relative paths, a node that is started elsewhere would silently begin without its data.
	if l.dir, err = filepath.Abs(l.dir); err != nil {
		return err
	}
	l.id, l.secret, l.buckets = uuid.NewString(), rand.Text(), uint32(server.DefaultConfig().BucketCount)
	if l.from != "" {
		if l.from, err = filepath.Abs(l.from); err != nil {
			return err
		}
		// The cluster takes the directory's id, not the other way round. So a single server, which owns every
		// bucket, can never join a cluster that has buckets of its own.
		if l.id, l.buckets, err = raftengine.DescribeSingle(l.from); err != nil {
			return &cli.ExitError{Code: cli.ExitRefused, Err: err}
		}
	}
	if _, err := os.Lstat(l.dir); !errors.Is(err, fs.ErrNotExist) {
		return cli.Exitf(cli.ExitRefused, "%s already exists or cannot be read; choose another --dir", l.dir)
	}
	files := map[string][]byte{}
	for i := range l.nodes {
		if files[l.configPath(i)], err = yaml.Marshal(l.config(i)); err != nil {
			return err
		}
	}
	if err := writePrivate(files); err != nil {
		return err
	}
	return l.writeCredentials()
}

// config returns a node's settings.
func (l *layout) config(i int) map[string]any {
	n := l.nodes[i]
	var seeds []string
	for _, other := range l.nodes {
		seeds = append(seeds, other.plus(gossipPortOffset))
	}
	data := l.path(i, "data")
	if l.from != "" && i == 0 {
		data = l.from
	} else if l.from != "" {
		// The empty nodes find each other only through the one with the data, so they cannot be bootstrapped
		// without it. Afterwards they remember each other.
		seeds = seeds[:1]
	}
	cluster := map[string]any{"id": l.id, "listen": n.plus(clusterPortOffset), "gossip": n.plus(gossipPortOffset), "seeds": seeds}
	config := map[string]any{
		"listen": n.plus(0), "data_dir": data, "bucket_count": l.buckets, "node": map[string]any{"name": nodeName(i)}, "cluster": cluster,
	}
	// Even on loopback, because any user of the machine could otherwise join the cluster and bypass its keys.
	cluster["secret"] = l.secret
	cluster["tls"] = server.TLSConfig{Cert: l.path(i, "node.pem"), Key: l.path(i, "node-key.pem"), CA: l.path(i, accesscmd.CAFile)}
	if l.exposed {
		config["access"] = map[string]any{"root_key_file": l.path(i, "root.key")}
	}
	return config
}

// writeCredentials writes each node's certificates and keys. The CA key stays outside their directories.
func (l *layout) writeCredentials() error {
	ca, err := certs.NewAuthority("Switchyard CA", time.Now(), accesscmd.CADays*accesscmd.Day)
	if err != nil {
		return err
	}
	certPath, keyPath := filepath.Join(l.dir, accesscmd.CAFile), filepath.Join(l.dir, accesscmd.CAKeyFile)
	if err := writePrivate(map[string][]byte{certPath: ca.Cert, keyPath: ca.Key}); err != nil {
		return err
	}
	authority, err := certs.OpenAuthority(certPath, keyPath)
	if err != nil {
		return err
	}
	_, rootKey, err := access.NewKey(rand.Reader)
	if err != nil {
		return err
	}
	files := map[string][]byte{}
	for i, n := range l.nodes {
		request := certs.Request{Name: nodeName(i), Hosts: []string{n.host}, URI: certs.NodeURI(server.DefaultConfig().Roles...), Valid: accesscmd.CertDays * accesscmd.Day}
		made, err := authority.Issue(request, time.Now())
		if err != nil {
			return err
		}
		files[l.path(i, "node.pem")], files[l.path(i, "node-key.pem")] = made.Cert, made.Key
		files[l.path(i, accesscmd.CAFile)] = ca.Cert
		if l.exposed {
			files[l.path(i, "root.key")] = []byte(rootKey + "\n")
		}
	}
	return writePrivate(files)
}

// writePrivate writes files, by their paths, that only their owner can read.
func writePrivate(files map[string][]byte) error {
	for path, data := range files {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			return err
		}
	}
	return nil
}

func printLayout(a *cli.App, l *layout) error {
	var configs []string
	for i := range l.nodes {
		configs = append(configs, l.configPath(i))
	}
	if a.JSON() {
		return a.PrintJSON(map[string]any{"cluster_id": l.id, "configs": configs})
	}
	fmt.Fprintf(a.Stdout, "Traffic between the nodes is encrypted; their certificates expire in %d days.\n", accesscmd.CertDays)
	if l.exposed {
		fmt.Fprintf(a.Stdout, "Copy each node's directory in %s to the same path on its machine.\n", l.dir)
		fmt.Fprintln(a.Stdout, "Clients need an API key. Their traffic is NOT encrypted until you set tls.cert and tls.key to node.pem and node-key.pem.")
	}
	if l.from != "" {
		fmt.Fprintln(a.Stdout, "Stored API keys carry over, but settings do NOT. If access.* or tls.* protect the server, add them to every node's file first.")
		fmt.Fprintf(a.Stdout, "Stop the server that uses %s just before you start n1, which listens only on %s.\n", l.from, l.nodes[0].plus(0))
	}
	fmt.Fprint(a.Stdout, "Start the nodes:\n\n")
	for _, config := range slices.Backward(configs) {
		fmt.Fprintf(a.Stdout, "  switchyard server --config %s\n", config)
	}
	fmt.Fprint(a.Stdout, "\nThen, on the machine of n1:\n\n")
	if l.exposed {
		fmt.Fprintf(a.Stdout, "  export SWITCHYARD_API_KEY=$(cat %s)\n", l.path(0, "root.key"))
	}
	fmt.Fprintf(a.Stdout, "  switchyard --address %s cluster bootstrap --replica-sets 1 --members %d\n", l.nodes[0].plus(0), len(l.nodes))
	return nil
}

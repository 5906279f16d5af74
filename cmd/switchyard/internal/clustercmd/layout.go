package clustercmd

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/server"
)

// A node uses its port for clients and some of the following ones.
const (
	defaultPort       = 7480
	clusterPortOffset = 1
	gossipPortOffset  = 2
	healthPortOffset  = 4
	portsPerNode      = 6 // the last one is for operators
)

// Where the deb and the rpm keep things.
const (
	packageConfigDir = "/etc/switchyard"
	packageDataDir   = "/var/lib/switchyard"
	packageBackupDir = "/var/backups/switchyard"
	packageGroup     = "switchyard"
)

// The files of a node.
const (
	configFile    = "switchyard.yaml"
	certFile      = "node.pem"
	keyFile       = "node-key.pem"
	rootKeyFile   = "root.key"
	backupEnvFile = "backup.env"
	// spareEnvFile takes its place where that must not be overwritten.
	spareEnvFile = "backup.env.new"
)

// layout describes the files of a cluster. It is saved beside the CA's key, for the commands that add nodes and renew certificates.
type layout struct {
	dir string
	// replaced are the hosts of a lost cluster, whose backup.env may have been edited.
	replaced []string

	ID      string `json:"cluster_id"`
	Secret  string `json:"secret"`
	Buckets uint32 `json:"bucket_count"`
	// RootKey is empty if clients need no key.
	RootKey string `json:"root_key,omitempty"`
	// Rotations has the last replacement of each credential.
	Rotations map[string]rotation `json:"rotations,omitempty"`
	// From is the data directory that the first node has taken over.
	From string `json:"from,omitempty"`
	// Postgres is nil if the nodes have data directories.
	Postgres *databases `json:"postgres,omitempty"`
	// Secure says that clients have TLS. Package says that the nodes run from the deb or the rpm.
	Secure  bool `json:"secure"`
	Package bool `json:"package"`
	// KeepCompleted and Console are unset in the layouts of earlier releases, so that a further node is like the others.
	KeepCompleted string `json:"keep_completed,omitempty"`
	Console       bool   `json:"console,omitempty"`
	// Hosts are further names in every node's certificate.
	Hosts []string `json:"hosts,omitempty"`
	// Backup has the variables of backup.env, except those that say how to connect.
	Backup map[string]string `json:"backup,omitempty"`
	// Bootstrap is zero unless the first nodes create the store by themselves.
	Bootstrap server.BootstrapConfig `json:"-"`
	Nodes     []node                 `json:"nodes"`
	// Forgotten counts the nodes that have been removed from Nodes, whose names are not given again.
	Forgotten int `json:"forgotten,omitempty"`
}

type node struct {
	Name       string `json:"name"`
	Host       string `json:"host"`
	Port       int    `json:"port"`
	ReplicaSet string `json:"replica_set"`
}

func (n node) plus(offset int) string { return net.JoinHostPort(n.Host, strconv.Itoa(n.Port+offset)) }

func (n node) exposed() bool { return !server.IsLoopback(n.plus(0)) }

// hostName does not end in a number, so that a mistyped IP address is no name.
var hostName = regexp.MustCompile(`^(\w[\w-]{0,62}\.)*([A-Za-z_]|\d+[A-Za-z_-])[\w-]{0,62}\.?$`)

func validHost(host string) bool {
	if ip := net.ParseIP(host); ip != nil {
		return !ip.IsUnspecified()
	}
	return hostName.MatchString(host)
}

// parseNode reads HOST or HOST:PORT. The port of an invalid address is 0.
func parseNode(address string) node {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return node{Host: strings.Trim(address, "[]"), Port: defaultPort}
	}
	port, _ := strconv.Atoi(text)
	return node{Host: host, Port: port}
}

func (l *layout) addNode(address, replicaSet string) error {
	n := parseNode(address)
	n.Name, n.ReplicaSet = "n"+strconv.Itoa(len(l.Nodes)+l.Forgotten+1), replicaSet
	if err := l.checkPlace(n, address); err != nil {
		return err
	}
	l.Nodes = append(l.Nodes, n)
	return nil
}

// indexOf finds a node by its name.
func (l *layout) indexOf(name string) (int, error) {
	names := cli.Map(l.Nodes, func(n node) string { return n.Name })
	i := slices.Index(names, name)
	if i < 0 {
		return 0, cli.Exitf(cli.ExitNotFound, "there is no node %q; the nodes are %s", name, strings.Join(names, ", "))
	}
	return i, nil
}

// checkPlace returns why a new or moved node cannot be at its address.
func (l *layout) checkPlace(n node, address string) error {
	sameHost := func(o node) bool { return o.Name != n.Name && strings.EqualFold(o.Host, n.Host) }
	overlaps := func(o node) bool { return sameHost(o) && max(o.Port-n.Port, n.Port-o.Port) < portsPerNode }
	switch {
	case !validHost(n.Host) || n.Port < 1 || n.Port > 1<<16-portsPerNode:
		return fmt.Errorf("%q is not a node address such as 10.0.0.1:7480 or n1.example.com", address)
	case len(l.Nodes) > 0 && n.exposed() != l.Nodes[0].exposed():
		return errors.New("other machines cannot reach a loopback address; use loopback for all nodes or for none")
	case l.Package && slices.ContainsFunc(l.Nodes, sameHost):
		return fmt.Errorf("%s already has a node, and the package runs only one on a machine", n.Host)
	case slices.ContainsFunc(l.Nodes, overlaps):
		return fmt.Errorf("%s is too close to another node on its host; each node needs %d ports", address, portsPerNode)
	}
	return nil
}

// path returns where a node will find one of its files.
func (l *layout) path(n node, name string) string {
	if l.Package {
		return path.Join(packageConfigDir, name)
	}
	return filepath.Join(l.dir, n.Name, name)
}

// address returns the value of --address for all nodes, with one of them first.
func (l *layout) address(first node) string {
	all := []string{first.plus(0)}
	for _, n := range l.Nodes {
		if n != first {
			all = append(all, n.plus(0))
		}
	}
	if l.Secure {
		return "https://" + strings.Join(all, ",")
	}
	return strings.Join(all, ",")
}

func (l *layout) seeds() []string {
	return cli.Map(l.Nodes, func(n node) string { return n.plus(gossipPortOffset) })
}

// config returns a node's settings.
func (l *layout) config(n node) map[string]any {
	seeds := l.seeds()
	data := l.path(n, "data")
	if l.Package {
		data = packageDataDir
	}
	if l.From != "" && n == l.Nodes[0] {
		data = l.From
	} else if l.From != "" {
		// The empty nodes find each other only through the one with the data, so they cannot be bootstrapped
		// without it. Afterwards they remember each other.
		seeds = seeds[:1]
	}
	// Even on loopback the nodes get a secret and TLS, because any user of the machine could otherwise join the cluster and bypass its keys.
	cluster := map[string]any{
		"id": l.ID, "listen": n.plus(clusterPortOffset), "gossip": n.plus(gossipPortOffset), "seeds": seeds, "replica_set": n.ReplicaSet,
		"secret": l.Secret, "tls": server.TLSConfig{Cert: l.path(n, certFile), Key: l.path(n, keyFile), CA: l.path(n, accesscmd.CAFile)},
	}
	config := map[string]any{"listen": n.plus(0), "data_dir": data, "bucket_count": l.Buckets, "node": map[string]any{"name": n.Name}, "cluster": cluster}
	if others := l.otherSecrets(); len(others) > 0 {
		cluster["other_secrets"] = others
	}
	if l.Bootstrap != (server.BootstrapConfig{}) {
		cluster["bootstrap"] = l.Bootstrap
	}
	if l.Postgres != nil {
		delete(config, "data_dir")
		config["postgres"] = map[string]any{"url_file": l.path(n, postgresURLFile), "schema": l.schema(n.ReplicaSet), "must_exist": true, "wait": true}
	}
	if l.RootKey != "" {
		config["access"] = map[string]any{"root_key_file": l.path(n, rootKeyFile)}
	}
	if l.KeepCompleted != "" {
		config["matching"] = map[string]any{"keep_completed": l.KeepCompleted}
	}
	if !l.Secure {
		return config
	}
	bound := n
	if net.ParseIP(n.Host) == nil && n.exposed() {
		// A machine often takes its own name for a loopback address, or for one that is not its own.
		bound.Host = "0.0.0.0"
		config["listen"], cluster["listen"], cluster["gossip"] = bound.plus(0), bound.plus(clusterPortOffset), bound.plus(gossipPortOffset)
		config["advertise"], cluster["advertise"], cluster["gossip_advertise"] = n.plus(0), n.plus(clusterPortOffset), n.plus(gossipPortOffset)
	}
	local := n
	if n.exposed() {
		local.Host = "127.0.0.1"
	}
	config["tls"] = map[string]any{"cert": l.path(n, certFile), "key": l.path(n, keyFile)}
	config["admin"] = map[string]any{"listen": bound.plus(server.AdminPortOffset)}
	if l.Console {
		config["console"] = map[string]any{"shared": true}
	}
	config["health"] = map[string]any{"listen": local.plus(healthPortOffset)}
	return config
}

// certHosts returns the names in a node's certificate.
func (l *layout) certHosts(n node) []string {
	hosts := append([]string{strings.TrimSuffix(n.Host, ".")}, l.Hosts...)
	if l.Secure {
		hosts = append(hosts, "localhost", "127.0.0.1", "::1")
	}
	return slices.Compact(slices.Sorted(slices.Values(hosts)))
}

// envQuoter escapes a value for double quotes, which systemd and the shell read alike.
var envQuoter = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`")

// backupEnv returns the environment file of switchyard-backup.service.
func (l *layout) backupEnv(n node) []byte {
	env := map[string]string{"SWITCHYARD_ADDRESS": l.address(n), "SWITCHYARD_CA": l.path(n, accesscmd.CAFile), "SWITCHYARD_API_KEY": l.RootKey, "KEEP_LAST": "7"}
	maps.Copy(env, l.Backup)
	text := []byte("# Settings of switchyard-backup.service. /usr/share/doc/switchyard/docs/backups.md explains them.\n")
	for _, name := range slices.Sorted(maps.Keys(env)) {
		text = fmt.Appendf(text, "%s=\"%s\"\n", name, envQuoter.Replace(env[name]))
	}
	return text
}

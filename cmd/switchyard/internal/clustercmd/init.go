package clustercmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/server"
)

const defaultDir = "switchyard-cluster"

// initOptions are the flags of `cluster init` that are not part of the layout.
type initOptions struct {
	replicaSets             int
	profile                 string
	backupLocation          string
	postgres                bool
	postgresURL, fromSchema string
}

func newClusterInitCommand(a *cli.App) *cobra.Command {
	l := layout{KeepCompleted: "168h", Console: true}
	var o initOptions
	c := &cobra.Command{
		Use:   "init [HOST[:PORT]...]",
		Short: "Generate the configuration for a new cluster",
		Long: `Write the files for each node of a new cluster into a new directory. Each
argument is a node's IP address or DNS name, with port 7480 by default; the node
also uses the five ports above it. Without arguments, the cluster has three
nodes on one machine: at --address, and 10 and 20 ports above it.

The nodes get certificates and a secret for their traffic with each other. If
other machines can reach them, they also get a root key for clients.

With --secure, clients need TLS and a key too, the nodes create their store by
themselves, and you get a profile to connect with. --package does the same for
machines with the deb or the rpm: it writes HOST.tar, to unpack in
/etc/switchyard.

With --from, the first node takes over the data directory of a single server,
such as "switchyard dev". That server can keep running meanwhile: this command
does not change its directory.

With --postgres or --postgres-url, the nodes keep their data in PostgreSQL.
--from-schema then lets them take over the schema of a single server.

Keep the directory private. It has the key of the certificate authority, which
"cluster init-node" and "cluster renew" need.`,
		Example: `  switchyard cluster init --secure
  switchyard cluster init --package n1.example.com n2.example.com n3.example.com
  switchyard cluster init --from switchyard-data
  switchyard cluster init --postgres --from-schema switchyard
  switchyard cluster init --dir /srv/switchyard 10.0.0.1:7480 10.0.0.2:7480 10.0.0.3:7480`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 && !l.Package {
				args = threeFrom(a.Address)
			}
			o.postgres = o.postgres || c.Flags().Changed("postgres-url") || o.fromSchema != ""
			if err := l.plan(args, &o, a.Getenv); err != nil {
				return cli.UsageOf(c, err)
			}
			v, err := l.write(c.Context(), a, o.profile)
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(v)
			}
			l.printSteps(a.Stdout, v)
			return nil
		},
	}
	f := c.Flags()
	f.StringVar(&l.dir, "dir", defaultDir, "`DIR` to create")
	f.StringVar(&l.From, "from", "", "data `DIR` of a single server to convert into the first node")
	f.BoolVar(&o.postgres, "postgres", false, "keep the data in the database of SWITCHYARD_POSTGRES_URL")
	f.StringVar(&o.postgresURL, "postgres-url", "", "keep the data in the database at this `URL`; other users can see a flag")
	f.StringVar(&o.fromSchema, "from-schema", "", "`SCHEMA` of a single server in that database, for the cluster to take over")
	f.BoolVar(&l.Secure, "secure", false, "also set up TLS and a key for clients, and save a profile")
	f.BoolVar(&l.Package, "package", false, "like --secure, for machines with the deb or the rpm")
	f.IntVar(&o.replicaSets, "replica-sets", 1, "number of replica sets to divide the nodes into, in their order")
	f.StringSliceVar(&l.Hosts, "also-host", nil, "further `HOSTS` by which clients reach the nodes, such as a load balancer")
	f.StringVar(&o.profile, "save-profile", "", "`NAME` of the profile, or none (default: the name of --dir)")
	f.StringVar(&o.backupLocation, "backup-location", "", "with --package: s3://bucket/prefix, which gets this shell's AWS_ variables, or a directory (default "+packageBackupDir+")")
	return c
}

func threeFrom(address string) []string {
	// It may come from a profile, which can have a scheme and several nodes.
	address, _, _ = strings.Cut(strings.TrimPrefix(address, "https://"), ",")
	first := parseNode(address)
	return []string{address, first.plus(10), first.plus(20)}
}

// plan checks the arguments, and derives the nodes and the defaults from them.
func (l *layout) plan(addresses []string, o *initOptions, getenv func(string) string) (err error) {
	l.Secure = l.Secure || l.Package
	switch sets := o.replicaSets; {
	case len(addresses) == 0:
		return errors.New("--package needs the hosts of the nodes")
	case sets < 1 || len(addresses)%sets != 0:
		return fmt.Errorf("%s cannot be divided into %d replica sets of the same size", text.Plural(len(addresses), "node"), sets)
	case len(addresses)/sets > engine.MaxMembers:
		return fmt.Errorf("a replica set can have at most %d members", engine.MaxMembers)
	case sets > 1 && l.From != "":
		return errors.New("--from makes one replica set; add others afterwards")
	case sets > 1 && o.fromSchema != "":
		return errors.New("--from-schema makes one replica set; add others afterwards")
	case o.postgres && l.From != "":
		return errors.New("--from takes over a data directory; on PostgreSQL, use --from-schema")
	case o.backupLocation != "" && !l.Package:
		return errors.New("--backup-location needs --package")
	case o.profile != "" && !l.Secure:
		return errors.New("--save-profile needs --secure or --package")
	}
	members := len(addresses) / o.replicaSets
	for i, address := range addresses {
		if err := l.addNode(address, "s"+strconv.Itoa(1+i/members)); err != nil {
			return err
		}
	}
	for _, host := range l.Hosts {
		if !validHost(strings.TrimPrefix(host, "*.")) {
			return fmt.Errorf("--also-host: %q is not an IP address or a DNS name", host)
		}
	}
	// With relative paths, a node that is started elsewhere would silently begin without its data.
	if l.dir, err = filepath.Abs(l.dir); err != nil {
		return err
	}
	if o.postgres {
		url, err := postgresURL(o.postgresURL)
		if err != nil {
			return err
		}
		l.Postgres = &databases{URLs: map[string]string{firstSet: url}, Adopted: o.fromSchema}
	}
	// Nodes never bootstrap themselves around a directory that exists.
	if (l.Secure && l.From == "") || o.postgres {
		l.Bootstrap = server.BootstrapConfig{ReplicaSets: o.replicaSets, Members: members}
	}
	if o.profile == cli.None {
		o.profile = ""
	} else if l.Secure {
		o.profile = cmp.Or(o.profile, filepath.Base(l.dir))
	}
	if l.Package {
		l.Backup, err = backupVariables(cmp.Or(o.backupLocation, packageBackupDir), getenv)
	}
	return err
}

// awsVariables are copied for S3. A session token is not among them, since it would have expired by the first night.
var awsVariables = []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION", "AWS_ENDPOINT_URL"}

func backupVariables(location string, lookUp func(string) string) (map[string]string, error) {
	env := map[string]string{"SWITCHYARD_BACKUP_LOCATION": location}
	if bucket, ok := strings.CutPrefix(location, "s3://"); ok && bucket != "" {
		if lookUp("AWS_SESSION_TOKEN") != "" {
			return nil, errors.New("the AWS credentials of this shell are temporary, so nightly backups cannot use them; set lasting ones, or none")
		}
		for _, name := range awsVariables {
			if value := lookUp(name); value != "" {
				env[name] = value
			}
		}
	} else if !strings.HasPrefix(location, "/") {
		return nil, fmt.Errorf("--backup-location must be s3://bucket/prefix or an absolute path, not %q", location)
	}
	for name, value := range env {
		if strings.ContainsFunc(value, unicode.IsControl) {
			return nil, fmt.Errorf("%s contains a control character", name)
		}
	}
	return env, nil
}

type initView struct {
	ClusterID string `json:"cluster_id"`
	// Configs is empty with --package, and Archives without it.
	Configs  []string `json:"configs"`
	Archives []string `json:"archives,omitempty"`
	Address  string   `json:"address"`
	Profile  string   `json:"profile,omitempty"`

	current bool // the profile is the current one
}

// view lists the files of some nodes.
func (l *layout) view(nodes []node) initView {
	v := initView{ClusterID: l.ID, Configs: []string{}, Address: l.address(l.Nodes[0])}
	for _, n := range nodes {
		if l.Package {
			v.Archives = append(v.Archives, filepath.Join(l.dir, l.entry(n)))
		} else {
			v.Configs = append(v.Configs, l.path(n, configFile))
		}
	}
	return v
}

// write creates the secrets, the directory and the profile: all of them, or none.
func (l *layout) write(ctx context.Context, a *cli.App, profile string) (v initView, err error) {
	l.ID, l.Secret, l.Buckets = uuid.NewString(), rand.Text(), uint32(server.DefaultConfig().BucketCount)
	if l.From != "" {
		if l.From, err = filepath.Abs(l.From); err != nil {
			return v, err
		}
		// The cluster takes the directory's id, not the other way round. So a single server, which owns every
		// bucket, can never join a cluster that has buckets of its own.
		if l.ID, l.Buckets, err = raftengine.DescribeSingle(l.From); err != nil {
			return v, &cli.ExitError{Code: cli.ExitRefused, Err: err}
		}
	}
	if d := l.Postgres; d != nil {
		ctx, cancel := context.WithTimeout(ctx, a.Timeout)
		defer cancel()
		if d.Adopted != "" {
			if l.ID, l.Buckets, err = d.describeSingle(ctx); err != nil {
				return v, err
			}
		}
		d.Cluster = l.ID
	}
	if l.Secure || l.Nodes[0].exposed() {
		if _, l.RootKey, err = access.NewKey(rand.Reader); err != nil {
			return v, err
		}
	}
	made, err := certs.NewAuthority("Switchyard CA", time.Now(), accesscmd.CADays*accesscmd.Day)
	if err != nil {
		return v, err
	}
	ca, err := made.Authority()
	if err != nil {
		return v, err
	}
	all, err := l.allFiles(ca, made.Key)
	if err != nil {
		return v, err
	}
	v = l.view(l.Nodes)
	err = all.createDir(l.dir, func() (err error) {
		if v.Profile = profile; profile != "" {
			v.current, err = a.AddProfile(profile, v.Address, l.RootKey, made.Cert)
		}
		return err
	})
	return v, err
}

// printSteps says what to do next.
func (l *layout) printSteps(w io.Writer, v initView) {
	first, word := l.Nodes[0], text.ShellWord
	if l.Secure {
		fmt.Fprintf(w, "All traffic is encrypted, and clients need a key. Keep %s private: it has the CA's key and the root key.\n", l.dir)
		fmt.Fprintf(w, "The certificates expire in %d days; renew them with: switchyard cluster renew --dir %s\n", accesscmd.CertDays, word(l.dir))
	} else {
		fmt.Fprintf(w, "Traffic between the nodes is encrypted; their certificates expire in %d days.\n", accesscmd.CertDays)
	}
	if !l.Secure && first.exposed() {
		fmt.Fprintln(w, "Clients need an API key. Their traffic is NOT encrypted; for that, start again with --secure.")
	}
	from := l.From
	if l.Postgres != nil && l.Postgres.Adopted != "" {
		from = "schema " + l.Postgres.Adopted
	}
	if from != "" {
		fmt.Fprintln(w, "Stored API keys carry over, but settings do NOT. If access.* or tls.* protect the server, add them to every node's file first.")
		fmt.Fprintf(w, "Stop the server that uses %s just before you start n1, which listens only on %s.\n", from, first.plus(0))
	}
	l.printStart(w, l.Nodes)

	program, login := "switchyard", ""
	switch {
	case v.Profile != "" && v.current:
		fmt.Fprintf(w, "\nThen, with your new current profile %s:\n\n", v.Profile)
	case v.Profile != "":
		program += " --profile " + word(v.Profile)
		fmt.Fprint(w, "\nThen:\n\n")
	case l.Secure:
		program += " --address " + word(v.Address) + " --ca " + word(filepath.Join(l.dir, accesscmd.CAFile))
		login = filepath.Join(l.dir, rootKeyFile)
		fmt.Fprint(w, "\nThen:\n\n")
	default:
		if program += " --address " + word(first.plus(0)); first.exposed() {
			login = l.path(first, rootKeyFile)
		}
		fmt.Fprint(w, "\nThen, on the machine of n1:\n\n")
	}
	if login != "" {
		fmt.Fprintf(w, "  export SWITCHYARD_API_KEY=$(cat %s)\n", word(login))
	}
	if l.Bootstrap == (server.BootstrapConfig{}) {
		members := len(slices.DeleteFunc(slices.Clone(l.Nodes), func(n node) bool { return n.ReplicaSet != first.ReplicaSet }))
		fmt.Fprintf(w, "  %s cluster bootstrap --replica-sets %d --members %d\n", program, len(l.Nodes)/members, members)
	}
	if l.Secure || l.Postgres != nil {
		fmt.Fprintf(w, "  %s doctor --wait 2m\n", program)
	}
	if l.Package {
		fmt.Fprintf(w, "  ssh root@%s systemctl enable --now switchyard-backup.timer\n", first.Host)
		if location := l.Backup["SWITCHYARD_BACKUP_LOCATION"]; strings.HasPrefix(location, "/") && location != packageBackupDir {
			fmt.Fprintf(w, "\nLet the backups write to %s: add ReadWritePaths= with systemctl edit switchyard-backup.\n", location)
		}
	}
	if l.Secure && l.Console {
		fmt.Fprintf(w, "\nThe console is at https://%s/console/. Have your browser trust %s, and sign in with %s.\n",
			first.plus(server.AdminPortOffset), accesscmd.CAFile, rootKeyFile)
	}
}

// printStart says how to start some nodes. The first one comes last, since it may have to take over from a single server.
func (l *layout) printStart(w io.Writer, nodes []node) {
	if l.Package {
		fmt.Fprint(w, "Install the package on each machine. Then configure and start the nodes:\n\n")
	} else if nodes[0].exposed() {
		fmt.Fprintf(w, "Copy each node's directory in %s to the same path on its machine.\nStart the nodes:\n\n", l.dir)
	} else {
		fmt.Fprint(w, "Start the nodes:\n\n")
	}
	if l.Postgres != nil && !l.Package && os.Getenv("SWITCHYARD_POSTGRES_URL") != "" {
		fmt.Fprintln(w, "  unset SWITCHYARD_POSTGRES_URL   # the nodes read it from their "+postgresURLFile)
	}
	for _, n := range slices.Backward(nodes) {
		if l.Package {
			fmt.Fprintf(w, "  ssh root@%s 'tar -xC %s && systemctl enable --now switchyard' < %s\n", n.Host, packageConfigDir, text.ShellWord(filepath.Join(l.dir, l.entry(n))))
		} else {
			fmt.Fprintf(w, "  switchyard server --config %s\n", text.ShellWord(l.path(n, configFile)))
		}
	}
	if l.Postgres != nil {
		l.printMigrations(w, nodes)
	}
}

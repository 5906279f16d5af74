package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/server"
)

const (
	postgresURLFile = "postgres.url"
	firstSet        = "s1"
)

// databases says where the replica sets of a cluster on PostgreSQL are.
type databases struct {
	// URLs are by replica set. One that is not listed has that of the first.
	URLs map[string]string `json:"urls"`
	// Cluster is the ID of the first cluster of this layout, and Adopted the schema that it has taken over from a single server.
	Cluster string `json:"cluster_id"`
	Adopted string `json:"adopted_schema,omitempty"`
}

// postgresURL checks a URL, or returns that of the environment if it is empty.
func postgresURL(url string) (string, error) {
	environ := os.Environ()
	if url != "" {
		environ = []string{"SWITCHYARD_POSTGRES_URL=" + url}
	}
	p, err := server.LoadPostgres("", environ)
	if err == nil && p.URL == "" {
		err = errors.New("no database is given; use --postgres-url or SWITCHYARD_POSTGRES_URL")
	}
	return p.URL, err
}

// describeSingle returns the ID and the bucket count of the cluster that can adopt the schema.
func (d *databases) describeSingle(ctx context.Context) (id string, buckets uint32, err error) {
	db, err := pgdb.Connect(ctx, pgdb.Config{URL: d.URLs[firstSet], Schema: d.Adopted})
	if err != nil {
		return "", 0, &cli.ExitError{Code: cli.ExitUnavailable, Err: err}
	}
	defer db.Close()
	s, err := db.Store(ctx)
	if err == nil && s.AdoptedBy() == "" {
		err = errors.New("it has no store of a single server; see: switchyard postgres check")
	}
	if err != nil {
		return "", 0, &cli.ExitError{Code: cli.ExitRefused, Err: db.Explain(err)}
	}
	return s.AdoptedBy(), s.BucketCount, nil
}

// schema returns that of a replica set. A replacement cluster gets new ones, so that the old data can stay.
func (l *layout) schema(set string) string {
	switch d := l.Postgres; {
	case d.Cluster != l.ID:
		return fmt.Sprintf("%s_%.8s", pgdb.DefaultSchema(set), l.ID)
	case set == firstSet && d.Adopted != "":
		return d.Adopted
	}
	return pgdb.DefaultSchema(set)
}

func (d *databases) url(set string) string { return cmp.Or(d.URLs[set], d.URLs[firstSet]) }

// followURLs takes over what has been written to the nodes' files in the directory since, such as a new password.
func (l *layout) followURLs() {
	for _, n := range slices.Backward(l.Nodes) {
		if url, err := textfile.Read(filepath.Join(l.dir, n.Name, postgresURLFile)); err == nil && l.Postgres != nil {
			l.Postgres.URLs[n.ReplicaSet] = cmp.Or(strings.TrimSpace(url), l.Postgres.url(n.ReplicaSet))
		}
	}
}

// printMigrations says how to create the tables of the replica sets that begin with one of these nodes.
func (l *layout) printMigrations(w io.Writer, nodes []node) {
	fmt.Fprintf(w, "\nEach has the database's URL and password in its %s; keep that up to date.\n", postgresURLFile)
	heading := "\nThey wait for their tables. Create those, once:\n\n"
	for _, n := range nodes {
		first := l.Nodes[slices.IndexFunc(l.Nodes, func(o node) bool { return o.ReplicaSet == n.ReplicaSet })]
		if n != first || l.schema(n.ReplicaSet) == l.Postgres.Adopted {
			continue
		}
		remote := ""
		if l.Package {
			remote = "ssh root@" + n.Host + " "
		}
		fmt.Fprintf(w, "%s  %sswitchyard postgres migrate --config %s\n", heading, remote, text.ShellWord(l.path(n, configFile)))
		heading = ""
	}
}

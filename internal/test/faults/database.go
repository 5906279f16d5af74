//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

// The values of -engine.
const (
	onRaft      = "raft"
	onPostgres  = "postgres"
	onPgBouncer = "pgbouncer" // PostgreSQL, with a pooler in front of each server
)

// database is PostgreSQL as the nodes reach it: through the wires, and perhaps through poolers.
type database struct {
	name    string // its end of the wires
	url     string // for nodes only, because the wires carry nothing for strangers
	primary *machine
	standby *machine // nil if there is none
}

// machine is a server, and its pooler if it has one.
type machine struct {
	*pgtest.Server
	pooler *pgtest.Pooler
}

// entrance is the address that nodes connect to.
func (m *machine) entrance() string {
	if m.pooler != nil {
		return m.pooler.Addr()
	}
	return m.Addr()
}

// Restart restarts the server, and waits until nodes can reach it.
func (m *machine) Restart() error {
	if err := m.Server.Restart(); err != nil || m.pooler == nil {
		return err
	}
	return m.pooler.Await()
}

// fail ends all that runs on the machine.
func (m *machine) fail() error {
	if err := m.Kill(); err != nil || m.pooler == nil {
		return err
	}
	return m.pooler.Kill()
}

// standby is the kind of standby that a database has.
type standby int

const (
	noStandby standby = iota
	synchronous
	asynchronous
)

// newDatabase starts a database that lasts as long as the cluster.
func (c *cluster) newDatabase(kind standby) (*database, error) {
	primary, err := pgtest.Start("")
	if err != nil {
		return nil, err
	}
	d := &database{name: fmt.Sprint("postgres", len(c.databases)+1), url: primary.URL(), primary: &machine{Server: primary}}
	c.databases = append(c.databases, d)
	if kind != noStandby {
		second, err := primary.Standby("", kind == synchronous)
		if err != nil {
			return nil, err
		}
		d.standby, d.url = &machine{Server: second}, pgtest.Failover(primary, second)
	}
	for i, m := range d.machines() {
		front := c.nodes[0].at(databaseFronts + 2*len(c.databases) + i)
		if c.engine == onPgBouncer {
			if m.pooler, err = m.Pooler(""); err != nil {
				return nil, err
			}
		}
		if err := c.wires.front(d.name, front, m.entrance()); err != nil {
			return nil, err
		}
		d.url = strings.Replace(d.url, m.Addr(), front, 1)
	}
	return d, nil
}

func (d *database) machines() []*machine {
	if d.standby == nil {
		return []*machine{d.primary}
	}
	return []*machine{d.primary, d.standby}
}

// close ends the servers, and leaves their logs in a directory.
func (d *database) close(dir string) {
	for i, m := range d.machines() {
		_ = os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%d.log", d.name, i+1)), []byte(m.Log()), 0o600) // only for people
	}
	d.primary.Close()
}

// useDatabase puts all nodes on one new database.
func (c *cluster) useDatabase(kind standby) error {
	d, err := c.newDatabase(kind)
	for _, n := range c.nodes {
		if n.database = d; err == nil {
			err = c.configure(n)
		}
	}
	return err
}

// schema is where the node's replica set is by default.
func (n *node) schema() string { return "switchyard_" + n.set }

// toDatabase and fromDatabase are the ways between a node and its database.
func (n *node) toDatabase() way   { return way{n.name, n.database.name} }
func (n *node) fromDatabase() way { return way{n.database.name, n.name} }

// runAlone makes the node a "switchyard dev".
func (n *node) runAlone() {
	n.args = []string{"dev", "--listen", n.addr, "--data", n.data}
	if n.database != nil {
		n.args = []string{"dev", "--listen", n.addr, "--postgres-url", n.database.url}
	}
}

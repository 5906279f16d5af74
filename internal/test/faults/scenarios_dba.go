//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// The scenario in which an operator works on the database. Each job begins and ends with a green cluster. What must hold
// meanwhile is in ledger.go.

// dba is the operator.
type dba struct {
	*run
	ledger  *ledger
	primary *machine
	// survivor is not restarted by chance during a job, so that a node which knows of a loss stays up.
	survivor *node
}

// jobsPerRun is the least number of jobs in a run. The seed selects the first one, so that consecutive runs cover all.
const jobsPerRun = 3

var jobs = []struct {
	name string
	do   func(*dba) error
}{
	{"move all nodes to a copy", func(d *dba) error { return d.moveToCopy(len(d.nodes)) }},
	{"restore a dump", (*dba).restore},
	{"promote a standby that lags", (*dba).promoteLagging},
	{"move some nodes to a copy", func(d *dba) error { return d.moveToCopy(1 + d.rnd.IntN(len(d.nodes)-1)) }},
	{"promote a synchronous standby", (*dba).promoteSynchronous},
	{"change the password", (*dba).rotate},
	{"set a limit", (*dba).limit},
	{"move the database as the manual says", (*dba).moveByTheBook},
}

func (r *run) urlFile(n *node) string { return filepath.Join(r.dir, n.name+".url") }

// urlFiles gives each node a file with the URL.
func urlFiles(r *run) (err error) {
	for _, n := range r.nodes {
		n.env = append(n.env, "SWITCHYARD_POSTGRES_URL=", "SWITCHYARD_POSTGRES_URL_FILE="+r.urlFile(n), "SWITCHYARD_POSTGRES_WAIT=true")
		err = errors.Join(err, r.writeURL(n, r.databases[0].primary))
	}
	return err
}

func (r *run) writeURL(n *node, hosts ...*machine) error {
	var addresses []string
	for _, m := range hosts {
		addresses = append(addresses, m.entrance())
	}
	url := strings.Replace(hosts[0].URL(), hosts[0].Addr(), strings.Join(addresses, ","), 1)
	file := r.urlFile(n)
	return errors.Join(os.WriteFile(file+".new", []byte(url), 0o600), os.Rename(file+".new", file))
}

func databaseWork(r *run) {
	d := &dba{run: r, ledger: r.keepLedger(), primary: r.databases[0].primary}
	defer d.ledger.stop()
	for _, n := range r.nodes {
		n.mu.Lock()
		n.env = append(n.env, "SWITCHYARD_POSTGRES_MUST_EXIST=true")
		n.mu.Unlock()
	}
	job := jobs[r.seed%uint64(len(jobs))]
	for done := 0; done < jobsPerRun || r.more(); done++ {
		r.say("the operator's job: %s", job.name)
		d.survivor = r.pick()
		if err := inTurn(d.ledger.grows, func() error { return job.do(d) }, d.ledger.grows, r.whole, d.ledger.complete); err != nil {
			r.fault("%s: %v", job.name, err)
			return
		}
		job = jobs[r.rnd.IntN(len(jobs))]
	}
}

// inTurn takes steps until one fails.
func inTurn(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// bounce stops or kills a node, calls meanwhile, and waits until the node answers again, ready or not.
func (d *dba) bounce(n *node, meanwhile ...func() error) error {
	d.say("restart %s", n.name)
	if d.chance(0.5) {
		n.kill()
	} else {
		n.unsupervise()
		_, _ = n.latest().Stop(syscall.SIGTERM, stopTime/3) // Without its database, it has to be killed.
	}
	return errors.Join(inTurn(meanwhile...), n.start(), d.eventually(waitLimit, func() error {
		if status, _ := n.get("/healthz"); status == 0 {
			return fmt.Errorf("%s does not answer: %s", n.name, n.lastWords())
		}
		return nil
	}))
}

// shake perhaps restarts a node.
func (d *dba) shake() error {
	if n := d.pick(); d.chance(0.6) && n != d.survivor {
		return d.bounce(n)
	}
	return nil
}

func (d *dba) shuffled() []*node {
	nodes := slices.Clone(d.nodes)
	d.rnd.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes
}

// point returns the step that gives nodes a new URL, while they run or in a rolling restart that does not wait for readiness.
func (d *dba) point(nodes []*node, hosts ...*machine) func() error {
	return func() (err error) {
		restart := d.chance(0.6)
		for _, n := range nodes {
			write := func() error { return d.writeURL(n, hosts...) }
			if restart {
				err = errors.Join(err, d.bounce(n, write))
				recorded.Pause(d.ctx, knowTime)
			} else {
				d.say("change the URL of %s", n.name)
				err = errors.Join(err, write())
			}
		}
		return err
	}
}

// machineOf adds a pooler to a new server if the run has them.
func (d *dba) machineOf(s *pgtest.Server, err error) (*machine, error) {
	if err != nil {
		return nil, err
	}
	d.atExit(func() error { s.Close(); return nil })
	m := &machine{Server: s}
	if d.engine == onPgBouncer {
		m.pooler, err = s.Pooler("")
	}
	return m, err
}

// dump returns a dump of the primary, and when it was taken.
func (d *dba) dump() (sql []byte, has taken, err error) {
	has, err = d.atRest(func() (err error) {
		sql, err = d.primary.Dump()
		return err
	})
	return sql, has, err
}

func (d *dba) sql(statements ...string) func() error {
	return func() error {
		return pgtest.Exec(d.primary.AdminURL(), append([]string{"SET default_transaction_read_only = off"}, statements...)...)
	}
}

const (
	endSessions = "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = '" + pgtest.Role + "'"
	alterRole   = "ALTER ROLE " + pgtest.Role
	readOnly    = alterRole + " SET default_transaction_read_only = on"
)

// replace returns the step that ends the primary, and makes another machine the one to work on.
func (d *dba) replace(next *machine) func() error {
	return func() error {
		old := d.primary
		d.primary = next
		return old.fail()
	}
}

func (d *dba) moveToCopy(count int) error {
	duplicate, err := d.machineOf(pgtest.Start(""))
	if err != nil {
		return err
	}
	sql, has, err := d.dump()
	if err = errors.Join(err, duplicate.Load(sql)); err != nil {
		return err
	}
	moved := d.shuffled()[:count]
	if err := inTurn(d.ledger.spreads, d.point(moved, duplicate)); err != nil {
		return err
	}
	if count == len(d.nodes) {
		return inTurn(d.replace(duplicate), d.loses(has))
	}
	return inTurn(d.notReady(moved, "has lost commits"), d.alerts("orange", "STALE_DATABASE"), d.ledger.grows, d.point(moved, d.primary), duplicate.fail)
}

func (d *dba) moveByTheBook() error {
	next, err := d.machineOf(pgtest.Start(""))
	if err != nil {
		return err
	}
	transfer := func() error {
		sql, err := d.primary.Dump()
		return errors.Join(err, next.Load(sql))
	}
	return inTurn(d.sql(readOnly, endSessions), d.stops("read-only"), transfer, d.point(d.shuffled(), next), d.replace(next))
}

func (d *dba) restore() error {
	sql, has, err := d.dump()
	if err != nil {
		return err
	}
	// The statement can be the victim of a deadlock.
	drop := func() error { return d.eventually(waitLimit, d.sql("DROP SCHEMA "+d.survivor.schema()+" CASCADE")) }
	return inTurn(d.ledger.spreads, drop, d.stops("no store"), d.shake, func() error { return d.primary.Load(sql) }, d.loses(has))
}

func (d *dba) promoteLagging() error {
	standby, err := d.machineOf(d.primary.Standby("", false))
	if err != nil {
		return err
	}
	if err := inTurn(d.point(d.shuffled(), d.primary, standby), d.whole); err != nil {
		return err
	}
	has, err := d.atRest(standby.CatchUp, standby.Lag)
	if err != nil {
		return err
	}
	return inTurn(d.ledger.spreads, d.replace(standby), d.shake, standby.Promote, d.loses(has))
}

func (d *dba) promoteSynchronous() error {
	standby, err := d.machineOf(d.primary.Standby("", true))
	if err != nil {
		return err
	}
	// With the last of these, the old primary answers and cannot commit.
	harm := []func() error{d.primary.fail, d.primary.Freeze, standby.Lag}[d.rnd.IntN(3)]
	return inTurn(d.point(d.shuffled(), d.primary, standby), d.ledger.grows, harm, d.shake, standby.Promote, d.ledger.grows, d.replace(standby))
}

func (d *dba) rotate() error {
	err := d.primary.SetPassword(fmt.Sprint("secret", d.rnd.Uint32()))
	if pooler := d.primary.pooler; pooler != nil {
		err = errors.Join(err, pooler.Restart())
	}
	if err == nil && d.chance(0.5) {
		err = inTurn(d.sql(endSessions), d.stops("authentication failed"), d.shake)
	}
	return errors.Join(err, d.point(d.shuffled(), d.primary)())
}

func (d *dba) limit() error {
	table := func(name string) string { return d.survivor.schema() + "." + name }
	all := "ALL TABLES IN SCHEMA " + d.survivor.schema()
	limits := []struct{ set, lift, cause string }{
		{readOnly, alterRole + " RESET ALL", "read-only"},
		{"REVOKE INSERT ON " + table("journal") + " FROM " + pgtest.Role, "GRANT ALL ON " + table("journal") + " TO " + pgtest.Role, "permission denied"},
		{"REVOKE ALL ON " + table("chunks") + " FROM " + pgtest.Role, "GRANT ALL ON " + table("chunks") + " TO " + pgtest.Role, "permission denied"},
		{alterRole + " CONNECTION LIMIT 0", alterRole + " CONNECTION LIMIT -1", "too many connections"},
		{"REVOKE INSERT ON " + all + " FROM " + pgtest.Role, "GRANT ALL ON " + all + " TO " + pgtest.Role, "permission denied"},
	}
	l := limits[d.rnd.IntN(len(limits))]
	d.say("%s", l.set)
	if d.primary.pooler != nil && l == limits[3] {
		l.cause = "PostgreSQL" // PgBouncer does not pass on why it cannot log in.
	}
	// Vacuum may be changing the same row of the catalogue.
	change := func(statement string) func() error {
		return func() error { return d.eventually(waitLimit, d.sql(statement, endSessions)) }
	}
	return inTurn(change(l.set), d.stops(l.cause), d.shake, d.stops(l.cause), change(l.lift))
}

// knowTime is how long the nodes get to tell each other of a commit.
const knowTime = 1500 * time.Millisecond

//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/shop"
)

// The shop's cluster is the one of docs/deploy.md: `cluster init --secure` writes its configuration. Only the receiver
// of alerts, and the wires that a fault needs, are added to that.

const (
	// healthPort is where such a node answers /readyz without TLS.
	healthPort = clientPort + 4
	// clientFront is the wire that leads to clientPort.
	clientFront = clientPort - 1
	// nodePort is for other nodes, and nodeFront the wire that leads to it.
	nodePort, nodeFront = clientPort + 1, clientPort - 2
)

// Beside its three first nodes, the cluster has these, which start only when a fault needs them.
func (r *shopRun) replacement() *node { return r.nodes[3] }
func (r *shopRun) secondSet() []*node { return r.nodes[4:] }

func (r *shopRun) clusterFile(name ...string) string {
	return filepath.Join(r.dir, "cluster", filepath.Join(name...))
}

func (r *shopRun) startCluster() (shop.Cluster, error) {
	c := shop.Cluster{Program: r.program, CA: r.clusterFile("ca.pem"), Operate: r.operate, Released: r.plan.release != ""}
	if err := r.prepareNodes(); err != nil {
		return c, err
	}
	if err := r.configureNodes(); err != nil {
		return c, err
	}
	c.Addresses = addressesOf(r.serving, clientPort)
	if r.plan.has(lostAnswers) || r.plan.has(deafNode) {
		c.Addresses = addressesOf(r.serving, clientFront)
	}
	if r.plan.has(deafNode) {
		if err := r.wireNodes(); err != nil {
			return c, err
		}
	}
	if r.plan.monitored() {
		r.receiveWebhooks()
	}
	if r.plan.steered() {
		if err := r.steerAll(); err != nil {
			return c, err
		}
	}
	if r.plan.has(fullVolume) {
		if err := r.mountSmallDisk(r.nodes[0]); err != nil {
			return c, err
		}
	}
	r.start(r.serving...)
	if err := r.awaitHealthy(); err != nil || r.monitor == nil {
		return c, err
	}
	return c, r.startPrometheus()
}

// wireNodes has the members of the first replica set call each other through wires.
func (r *shopRun) wireNodes() error {
	for _, n := range r.nodes[:4] {
		if err := r.wires.frontNodes(n.name, n.at(nodeFront), n.at(nodePort)); err != nil {
			return err
		}
		n.setEnv("SWITCHYARD_CLUSTER_ADVERTISE=" + n.at(nodeFront))
	}
	return nil
}

// prepareNodes finds a free loopback network. Its wires listen in any run, which keeps other runs from taking it.
func (r *shopRun) prepareNodes() (err error) {
	for range 100 {
		network := fmt.Sprintf("127.%d.%d", 1+rand.IntN(254), rand.IntN(255))
		r.nodes = nil
		for i := 1; i <= 7; i++ {
			name := fmt.Sprint("n", i)
			r.nodes = append(r.nodes, &node{
				name:    name,
				addr:    fmt.Sprintf("%s.%d:%d", network, i, healthPort),
				data:    r.clusterFile(name, "data"),
				output:  filepath.Join(r.dir, name+".log"),
				program: r.program,
				args:    []string{"server", "--config", r.clusterFile(name, "switchyard.yaml")},
				wires:   r.wires,
			})
		}
		r.serving = slices.Clone(r.nodes[:3])
		err = nil
		for _, n := range r.serving {
			err = errors.Join(err, r.wires.frontClients(n.name, n.at(clientFront), n.at(clientPort)))
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	return err
}

func (r *shopRun) configureNodes() error {
	first := []string{"cluster", "init", "--secure", "--save-profile", "none"}
	if r.engine == onPostgres {
		store, err := pgtest.Start("")
		if err != nil {
			return err
		}
		r.atExit(func() error {
			store.Close()
			return nil
		})
		first = append(first, "--postgres-url", store.URL())
	}
	for _, args := range [][]string{
		append(first, addressesOf(r.serving, clientPort)...),
		{"cluster", "init-node", r.replacement().at(clientPort)},
		append([]string{"cluster", "init-node", "--replica-set", "s2"}, addressesOf(r.secondSet(), clientPort)...),
	} {
		if err := command(r.program, append(args, "--dir", r.clusterFile())...); err != nil {
			return err
		}
	}
	if r.engine == onPostgres {
		for _, n := range []*node{r.serving[0], r.secondSet()[0]} { // Each replica set has its own tables.
			if err := command(r.program, "postgres", "migrate", "--config", r.clusterFile(n.name, "switchyard.yaml")); err != nil {
				return err
			}
		}
	}
	return r.readRootKey()
}

func addressesOf(nodes []*node, port int) (addresses []string) {
	for _, n := range nodes {
		addresses = append(addresses, n.at(port))
	}
	return addresses
}

// asOperator prepares a command whose environment has the cluster and its root key.
func (r *shopRun) asOperator(program string, args ...string) *exec.Cmd {
	cmd := harness.Command(r.ctx, program, args...)
	cmd.Env = append(cmd.Env,
		"SWITCHYARD_ADDRESS="+strings.Join(addressesOf(r.serving, clientPort), ","),
		"SWITCHYARD_CA="+r.clusterFile("ca.pem"),
		"SWITCHYARD_API_KEY="+r.rootKey)
	return cmd
}

// operate runs the program as the operator.
func (r *shopRun) operate(args ...string) (string, error) {
	return harness.Output(r.asOperator(r.program, args...))
}

// query decodes the JSON output of a command.
func (r *shopRun) query(into any, args ...string) error {
	out, err := r.operate(append(args, "-o", "json")...)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), into)
}

// enter runs command lines in a shell, as they stand in the manual or in the server's advice. It repeats each until it succeeds.
func (r *shopRun) enter(lines ...string) error {
	for _, line := range lines {
		r.say("$ %s", line)
		err := await.Poll(r.ctx, waitLimit, time.Second, func() error {
			_, err := harness.Output(r.asOperator("sh", "-c", `switchyard() { "$0" "$@"; }; `+line, r.program))
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitHealthy waits until all members are ready and have a master.
func (r *shopRun) awaitHealthy() error {
	for _, n := range r.serving {
		if err := r.eventually(waitLimit, func() error { return harness.Ready(n.addr)(r.ctx) }); err != nil {
			return fmt.Errorf("%s is not ready: %w: %s", n.name, err, n.lastWords())
		}
	}
	_, err := r.findMaster()
	return err
}

func (r *shopRun) findMaster() (master *node, err error) {
	type member struct{ Node, State string }
	err = r.eventually(waitLimit, func() error {
		var members []member
		if err := r.query(&members, "shard", "members"); err != nil {
			return err
		}
		for _, n := range r.serving {
			if slices.Contains(members, member{n.name, "master"}) {
				master = n
				return nil
			}
		}
		return fmt.Errorf("there is no master among %v", members)
	})
	return master, err
}

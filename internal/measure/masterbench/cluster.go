//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

const (
	queue     = "bench"
	waitLimit = time.Minute
)

// cluster is one replica set of three, and a client that knows all its nodes.
type cluster struct {
	dir           string
	nodes         harness.Cluster
	client        *switchyard.Client
	added, failed atomic.Int64
}

func (c *cluster) start(ctx context.Context) (err error) {
	c.nodes, err = harness.NewCluster(*program, c.dir, harness.Layout{Members: 3, Postgres: *postgres})
	if err != nil {
		return err
	}
	if err := c.nodes.Start(ctx); err != nil {
		return err
	}
	var addresses []string
	for _, n := range c.nodes {
		addresses = append(addresses, n.Addr)
	}
	c.client, err = switchyard.Dial(strings.Join(addresses, ","))
	return err
}

func (c *cluster) stop() {
	if c.client != nil {
		c.client.Close()
	}
	c.nodes.Close()
}

// add adds n tasks in one call, and counts the outcome.
func (c *cluster) add(ctx context.Context, queue string, n int) error {
	tasks := make([]switchyard.Task, n)
	for i := range tasks {
		tasks[i] = switchyard.Task{Kind: "bench", Payload: []byte(strings.Repeat(rand.Text(), 8))}
	}
	call, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	_, err := c.client.AddMany(call, queue, tasks)
	if err == nil {
		c.added.Add(int64(n))
	} else if ctx.Err() == nil {
		c.failed.Add(int64(n))
	}
	return err
}

var (
	masterMetric = regexp.MustCompile(`(?m)^switchyard_store_master 1$`)
	termMetric   = regexp.MustCompile(`(?m)^switchyard_store_term (\d+)$`)
)

// master waits until there is a master, and returns it with its term.
func (c *cluster) master(ctx context.Context) (master *harness.Node, term int, err error) {
	err = await.Poll(ctx, waitLimit, 100*time.Millisecond, func() error {
		for _, n := range c.nodes {
			page, err := metrics(n)
			if err != nil {
				return err
			}
			if found := termMetric.FindSubmatch(page); found != nil && masterMetric.Match(page) {
				master = n
				term, err = strconv.Atoi(string(found[1]))
				return err
			}
		}
		return errors.New("there is no master")
	})
	return master, term, err
}

func metrics(n *harness.Node) ([]byte, error) {
	client := http.Client{Timeout: waitLimit}
	resp, err := client.Get("http://" + n.Addr + "/metrics")
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}

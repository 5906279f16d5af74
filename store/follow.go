package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// lookEvery is how often the client looks at the cluster without a reason, and lookRest how long it
	// rests between two looks whatever the reason: a look makes a node ask all others.
	lookEvery = 10 * time.Second
	lookRest  = 500 * time.Millisecond
	// askTime bounds how long one node is asked. It waits up to 2 s for others that are silent.
	askTime = 5 * time.Second
	// Pauses between the tries of Dial.
	firstPause = 20 * time.Millisecond
	lastPause  = time.Second
)

// follow looks at the cluster whenever something has changed, a call has missed a change, or the last look is
// long ago. Only it replaces the route, so it may read it without the lock.
func (c *Client) follow() {
	changed := c.route.Changed()
	for c.pause(lookRest, nil, nil) && c.pause(lookEvery, changed, c.wanted) {
		changed = c.route.Changed() // before the look: what changes during it is a reason for the next one
		if err := c.look(); err != nil && c.ctx.Err() == nil {
			c.options.Logger.Warn("cannot update the view of the cluster: no node is responding", "err", err)
		}
		c.mu.Lock()
		close(c.looked)
		c.looked = make(chan struct{})
		c.mu.Unlock()
	}
}

// pause waits for about d, one of two reasons to look, or the end of the client, and reports whether the
// client goes on.
func (c *Client) pause(d time.Duration, changed, wanted <-chan struct{}) bool {
	t := time.NewTimer(pace.Jitter(d * 4 / 3)) // clients that hear of the same change do not all ask at once
	defer t.Stop()
	select {
	case <-t.C:
	case <-changed:
	case <-wanted:
	case <-c.ctx.Done():
		return false
	}
	return true
}

// look asks a node and takes over what it says.
func (c *Client) look() error {
	told, err := c.ask(c.ctx)
	if err != nil {
		return err
	}
	c.topology.learn(told)
	// A node that does not know all buckets may just have a wrong bucket_count in its configuration. Between two
	// that do, while the count is being doubled, the larger one is the one to come.
	if !complete(told) {
		return nil
	}
	wasSure := c.sure
	c.sure = true
	buckets, now := told.GetBucketCount(), c.route.BucketCount()
	if buckets == now || wasSure && buckets < now {
		return nil
	}
	next, err := c.newRoute(buckets)
	if err != nil {
		return err
	}
	c.options.Logger.Info("bucket_count of the cluster has changed", "bucket_count", buckets)
	c.mu.Lock()
	old := c.route
	c.route = next
	next.SetDiscovery(!c.undiscovering)
	c.mu.Unlock()
	c.running.Go(func() {
		old.calls.Wait()
		old.Close()
	})
	return nil
}

// askUntilTold asks until a node of a cluster answers.
func (c *Client) askUntilTold(ctx context.Context) (*v1.DescribeStoreResponse, error) {
	for pause := pace.Doubling(firstPause, lastPause); ; {
		told, err := c.ask(ctx)
		if err == nil && told.GetClusterId() == "" {
			return nil, newError(InvalidOptions, "the node is a single node; set its cluster.id and bootstrap the cluster")
		}
		if err == nil {
			return told, nil
		}
		if !pause.Sleep(ctx) {
			return nil, newError(Unavailable, "no node answered: %w: %w", err, ctx.Err())
		}
	}
}

// ask returns what the first node says that answers: one of those that are known,
// or else one of Options.Addresses.
func (c *Client) ask(ctx context.Context) (*v1.DescribeStoreResponse, error) {
	targets := c.topology.members()
	known := len(targets)
	targets = slices.Concat(targets, c.options.Addresses)
	for _, part := range [][]string{targets[:known], targets[known:]} {
		rand.Shuffle(len(part), func(i, j int) { part[i], part[j] = part[j], part[i] })
	}
	var last error
	for _, address := range targets {
		told, err := c.describe(ctx, address)
		if reason.Of(err) == reason.AdminOnly {
			err = errors.New("this is the node's public address; use its cluster.listen")
		}
		if err == nil && c.cluster != "" && told.GetClusterId() != c.cluster {
			err = fmt.Errorf("it belongs to cluster %q, not %q", told.GetClusterId(), c.cluster)
		}
		if err == nil {
			return told, nil
		}
		last = fmt.Errorf("%s: %s", address, status.Convert(err).Message())
	}
	return nil, last
}

// describe asks one node.
func (c *Client) describe(ctx context.Context, address string) (*v1.DescribeStoreResponse, error) {
	conn, err := grpc.NewClient("passthrough:///"+address, c.security, grpc.WithDisableServiceConfig())
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	return v1.NewClusterServiceClient(conn).DescribeStore(ctx, &v1.DescribeStoreRequest{})
}

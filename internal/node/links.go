package node

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/membership/reach"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// linkWatcher finds out which nodes this one cannot call, and gossips its report. Package reach says what follows from that.
type linkWatcher struct {
	members   *membership.Membership
	transport transport
	silence   time.Duration
	logger    *slog.Logger

	probes  map[target]*linkProbe
	probing sync.WaitGroup
	news    chan struct{} // has a value when a probe has changed its mind
}

type target struct{ name, address string }

// linkProbe calls one node again and again. It has a connection of its own, so that no load can delay its answers.
type linkProbe struct {
	stop   context.CancelFunc
	missed atomic.Bool
}

// watchLinks runs until ctx ends. The node's port must be open, or it would confirm the claims of those that find it closed.
func watchLinks(ctx context.Context, members *membership.Membership, t transport, silence time.Duration, logger *slog.Logger) {
	w := &linkWatcher{members: members, transport: t, silence: silence, logger: logger, probes: map[target]*linkProbe{}, news: make(chan struct{}, 1)}
	defer w.probing.Wait()
	changes := members.SubscribeLinks()
	defer changes.Close()
	tracker := reach.Tracker{Name: members.Self().Name, Silence: silence}
	for {
		var again <-chan time.Time
		if !tracker.Settled() {
			again = cadence.Next(silence / 16)
		}
		select {
		case <-changes.C():
		case <-w.news:
		case <-again:
		case <-ctx.Done():
			return
		}
		view := members.View()
		nodes := view.Links()
		w.publish(nodes, tracker.Observe(nodes, w.probeAll(ctx, view), time.Now()))
	}
}

// probeAll keeps a probe for each node that this one may have to call, and returns the names of those that it cannot.
func (w *linkWatcher) probeAll(ctx context.Context, view *membership.View) (missed []string) {
	self := w.members.Self()
	wanted := map[target]bool{}
	for _, n := range view.Active(0) {
		serves := n.Roles.Has(membership.Matching) || n.Roles.Has(membership.Storage)
		if self.Levels.Current < feature.Sixth || n.Name == self.Name || !serves || n.InternalAddress == "" {
			continue
		}
		to := target{n.Name, n.InternalAddress}
		wanted[to] = true
		if w.probes[to] == nil {
			w.probes[to] = w.startProbe(ctx, to.address)
		}
		if w.probes[to].missed.Load() {
			missed = append(missed, n.Name)
		}
	}
	for to, p := range w.probes {
		if !wanted[to] {
			p.stop()
			delete(w.probes, to)
		}
	}
	return missed
}

func (w *linkWatcher) startProbe(ctx context.Context, address string) *linkProbe {
	ctx, stop := context.WithCancel(ctx)
	p := &linkProbe{stop: stop}
	w.probing.Go(func() { w.probe(ctx, p, address) })
	return p
}

// probe gives up on a connection soon, and leaves the verdict to a new one. So neither one dead connection nor a pause of this
// node counts against the other.
func (w *linkWatcher) probe(ctx context.Context, p *linkProbe, address string) {
	patience := w.silence * 3 / 4
	var failingSince time.Time
	for ctx.Err() == nil {
		began := time.Now()
		client := w.transport.stream(address, nil)
		for limit := patience; answers(ctx, client, limit); limit = w.silence / 4 {
			failingSince = time.Time{}
			w.note(p, false)
			pace.Sleep(ctx, cadence.Until(w.silence/2))
		}
		_ = client.Close() // It has no errors.
		if failingSince.IsZero() {
			failingSince = time.Now()
		} else if time.Since(failingSince) >= patience {
			w.note(p, true)
		}
		pace.Sleep(ctx, w.silence/4-time.Since(began))
	}
}

// answers asks for a service that nodes do not have, which their port refuses without waiting for any other part.
func answers(ctx context.Context, client *link.Client, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := healthpb.NewHealthClient(client).Check(ctx, &healthpb.HealthCheckRequest{})
	return err == nil || status.Code(err) == codes.Unimplemented
}

func (w *linkWatcher) note(p *linkProbe, missed bool) {
	if p.missed.Swap(missed) == missed {
		return
	}
	select {
	case w.news <- struct{}{}:
	default:
	}
}

func (w *linkWatcher) publish(nodes []reach.Node, report reach.Report) {
	self := w.members.Self()
	if report == self.Links {
		return
	}
	if err := w.members.Announce(func(n *membership.Node) { n.Links = report }); err != nil {
		w.logger.Warn("cannot tell the other nodes of broken links", "err", err)
		return
	}
	var callers []string
	for _, n := range nodes {
		if report.MissedBy.Has(n.Name) {
			callers = append(callers, n.Name)
		}
	}
	switch {
	case report.MissedBy == self.Links.MissedBy:
	case len(callers) > 0:
		w.logger.Warn("other nodes cannot call this one; check the network, cluster.advertise and cluster.tls", "nodes", callers, "addr", self.InternalAddress)
	default:
		w.logger.Info("no running node fails to call this one any more")
	}
}

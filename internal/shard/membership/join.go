package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	firstPause = 200 * time.Millisecond
	// refusedPause is the longest pause while bucket_counts do not fit: as soon as the store has
	// found its master, a node may learn that it is being doubled. The same goes for a name that is taken: a node that
	// was killed and comes back elsewhere waits only until it is known to be dead.
	refusedPause = time.Second
	// maxVanished bounds how many vanished nodes are looked for, and maxVanishedFor how long.
	maxVanished    = 256
	maxVanishedFor = 24 * time.Hour
	// A node that has vanished within hurryFor is looked for hurry times as often.
	hurry    = 10
	hurryFor = 10 * time.Minute
)

// vanished is a node that may come back into reach.
type vanished struct {
	address string
	at      time.Time
	told    toldTime // zero when it has told none, or did not act
}

// keepJoining looks for nodes that should be in view and are not, until ctx is over. What
// the first round meets goes to first.
func (g *gossip) keepJoining(ctx context.Context, first chan<- error) {
	backoff := retry.Doubling(firstPause, g.rejoin)
	pause := backoff.Base(1)
	for round := 0; ; round++ {
		err := g.joinOnce(ctx)
		var refused *RefusedError
		errors.As(err, &refused)
		if round == 0 {
			if refused != nil && !refused.mayPass {
				first <- err
				return
			}
			first <- nil
		}
		switch {
		case err == nil:
			pause = g.rejoin
		default:
			g.m.log.Warn("cluster: some nodes cannot be reached or reject this one; retrying", "err", err, "in", pause)
		}
		if !g.awaitRound(ctx, pace.Jitter(pause)) {
			return
		}
		pause = backoff.After(pause)
		if _, waits := g.m.Namesake(); waits || refused != nil && refused.Cause == WrongBucketCount {
			pause = min(pause, refusedPause)
		}
	}
}

// awaitRound waits for a pause, or less while a node may be about to return. Until it is found, the two sides of a healed split
// take partitions from each other.
func (g *gossip) awaitRound(ctx context.Context, pause time.Duration) bool {
	for step := g.rejoin / hurry; pause > 0; pause -= step {
		if !pace.Sleep(ctx, min(pause, step)) {
			return false
		}
		if g.missesRecentNode() {
			break
		}
	}
	return true
}

func (g *gossip) missesRecentNode() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name, v := range g.vanished {
		// Those of an earlier run are listed by their addresses.
		if name != v.address && time.Since(v.at) < hurryFor {
			return true
		}
	}
	return false
}

// joinOnce asks everybody who is missing, all at the same time. It returns an error if
// somebody refused, or this node does not know anybody though it should.
func (g *gossip) joinOnce(ctx context.Context) error {
	seeds, unresolved := g.resolveSeeds(ctx)
	targets := g.missing(seeds)
	errs := make([]error, len(targets))
	var wg sync.WaitGroup
	for i, t := range targets {
		wg.Go(func() { errs[i] = g.join(t, slices.Contains(seeds, t)) })
	}
	wg.Wait()
	var mismatch *RefusedError
	for _, err := range errs {
		refused, ok := errors.AsType[*RefusedError](err)
		if ok && refused.Cause == WrongSecret {
			mismatch = refused // It may be the other node that is wrong, which must not keep this one out.
		} else if ok {
			return err
		}
	}
	reached := len(targets) == 0 && unresolved == nil || slices.Contains(errs, nil)
	if mismatch != nil && !reached && !isClosed(g.m.joined) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.refusal = mismatch
		return mismatch
	}
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	if reached {
		g.m.enter()
	}
	if !g.m.isIn {
		return errors.Join(append(errs, unresolved)...)
	}
	return nil
}

// SetSeeds replaces Options.Seeds.
func (m *Membership) SetSeeds(seeds []string) {
	if g := m.gossip; g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.seeds = seeds[:min(len(seeds), maxSeeds)]
	}
}

// resolveSeeds returns the IP addresses of the seeds. Given a name, memberlist would hide the refusals of all its
// addresses behind a single success, even that of this node itself.
func (g *gossip) resolveSeeds(ctx context.Context) ([]string, error) {
	g.mu.Lock()
	seeds := g.seeds
	g.mu.Unlock()
	addresses, errs := make([][]string, len(seeds)), make([]error, len(seeds))
	var wg sync.WaitGroup
	for i, seed := range seeds {
		wg.Go(func() { addresses[i], errs[i] = g.names.all(ctx, seed, g.self) })
	}
	wg.Wait()
	return slices.Concat(addresses...), errors.Join(errs...)
}

func (g *gossip) join(address string, isSeed bool) error {
	_, err := g.list.Join([]string{address})
	if err == nil {
		return nil
	}
	if aboutSecrets(err.Error()) {
		return wrongSecret(address)
	}
	// The library keeps only the text of what NotifyMerge said.
	g.mu.Lock()
	defer g.mu.Unlock()
	refused := g.refusal
	if refused == nil || !strings.Contains(err.Error(), refused.Error()) {
		return err
	}
	if refused.Cause == WrongCluster && !isSeed {
		// An address that is only remembered may belong to another cluster by now. That says nothing
		// about this node, which must not be kept out by it.
		g.refusal = nil
		delete(g.seen, address)
		maps.DeleteFunc(g.vanished, func(_ string, v vanished) bool { return v.address == address })
		return fmt.Errorf("membership: %s is now used by a node of another cluster", address)
	}
	return refused
}

// missing are the addresses of seeds and vanished nodes that are not in view.
func (g *gossip) missing(seeds []string) []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	here := map[string]bool{g.self: true}
	for _, a := range g.address {
		here[a] = true
	}
	var out []string
	look := slices.Clone(seeds)
	for name, v := range g.vanished {
		if time.Since(v.at) > maxVanishedFor {
			delete(g.vanished, name)
			continue
		}
		look = append(look, v.address)
	}
	for _, a := range look {
		if !here[a] {
			here[a] = true
			out = append(out, a)
		}
	}
	return out
}

// came and went follow the addresses of nodes.
func (g *gossip) came(name, address string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.address[name] = address
	delete(g.vanished, name)
	delete(g.vanished, address) // of an earlier run
	g.noteMoved()
}

func (g *gossip) noteMoved() {
	select {
	case g.moved <- struct{}{}:
	default:
	}
}

// remember hands out the addresses of the nodes that were seen lately, until ctx is over. Nodes that sent
// a leave notice are among them: when a whole cluster is stopped, all do.
func (g *gossip) remember(ctx context.Context, fn func([]string)) {
	var last []string
	for {
		select {
		case <-g.moved:
		case <-ctx.Done():
			return
		}
		g.mu.Lock()
		for _, a := range g.address {
			g.seen[a] = time.Now()
		}
		maps.DeleteFunc(g.seen, func(a string, at time.Time) bool { return a == g.self || time.Since(at) > maxVanishedFor })
		now := slices.Sorted(maps.Keys(g.seen))
		g.mu.Unlock()
		now = now[:min(len(now), maxVanished)]
		if !slices.Equal(now, last) {
			last = now
			fn(now)
		}
	}
}

// went takes what the node last told of itself.
func (g *gossip) went(name, address string, n Node, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	told := g.told[name]
	if n.Start == NotYet {
		told = toldTime{}
	}
	delete(g.address, name)
	delete(g.told, name)
	delete(g.vanished, name)
	g.seen[address] = now
	g.noteMoved()
	if n.Stop != 0 { // it sent a leave notice
		return
	}
	for other := range g.vanished {
		if len(g.vanished) < maxVanished {
			break
		}
		delete(g.vanished, other)
	}
	g.vanished[name] = vanished{address, now, told}
}

package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

const (
	keptEvents = 100
	// Starts that are at most together apart are told as one event.
	together = 10 * time.Second
)

// Kinds of events.
const (
	eventStarted  = "started"
	eventElected  = "elected"
	eventLeft     = "left"
	eventVanished = "vanished"
	eventReturned = "returned"
	eventChanged  = "changed"
)

type event struct {
	at               time.Time
	kind, node, text string
}

// journal has the latest events that this node has seen. It is safe for concurrent use.
type journal struct {
	mu     sync.Mutex
	events []event // oldest first
	nodes  []membership.Node
}

// add needs the lock.
func (j *journal) add(e event) {
	j.events = append(j.events[max(len(j.events)-keptEvents+1, 0):], e)
}

// changed records what an operator has done through this node.
func (j *journal) changed(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.add(event{at: time.Now(), kind: eventChanged, text: fmt.Sprintf(format, args...)})
}

// see records how the nodes differ from those of the last call.
func (j *journal) see(nodes []membership.Node, now time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	has := func(list []membership.Node, name string) bool {
		return slices.ContainsFunc(list, func(n membership.Node) bool { return n.Name == name })
	}
	for _, n := range j.nodes {
		switch {
		case has(nodes, n.Name):
		case n.Stop != 0:
			j.add(event{now, eventLeft, n.Name, n.Name + " was stopped"})
		default:
			j.add(event{now, eventVanished, n.Name, n.Name + " stopped answering"})
		}
	}
	for _, n := range nodes {
		if has(j.nodes, n.Name) {
			continue
		}
		// A node that is seen for the first time may have been running for long. Its member says since when.
		for _, e := range slices.Backward(j.events) {
			if e.node == n.Name {
				j.add(event{now, eventReturned, n.Name, fmt.Sprintf("%s came back after %v", n.Name, now.Sub(e.at).Round(time.Second))})
				break
			}
		}
	}
	j.nodes = nodes
}

// Watch records which nodes go and come back, until ctx ends. The service must have Members.
func (s *Service) Watch(ctx context.Context) {
	changes := s.members.Subscribe(0)
	defer changes.Close()
	for {
		select {
		case <-changes.C():
			s.journal.see(s.nodes(), time.Now())
		case <-ctx.Done():
			return
		}
	}
}

// list returns the journal's events together with those that the members report, newest first.
func (j *journal) list(info router.Info, now time.Time) []*v1.ClusterEvent {
	j.mu.Lock()
	all := slices.Clone(j.events)
	j.mu.Unlock()
	starts := map[string]time.Time{}
	for _, set := range info.ReplicaSets {
		for _, m := range set.Members {
			if m.Uptime == 0 {
				continue
			}
			// The return of a node says more than its start.
			start := now.Add(-m.Uptime)
			if !slices.ContainsFunc(all, func(e event) bool {
				return e.kind == eventReturned && e.node == m.ID && e.at.Sub(start).Abs() < together
			}) {
				starts[m.ID] = start
			}
			// The only member of a replica set is its master as a matter of course.
			if len(set.Members) > 1 {
				for _, ago := range m.Elected {
					all = append(all, event{at: now.Add(-ago), kind: eventElected, text: m.ID + " became master of " + set.Name})
				}
			}
		}
	}
	all = append(all, startEvents(starts)...)
	slices.SortStableFunc(all, func(a, b event) int { return b.at.Compare(a.at) })
	var out []*v1.ClusterEvent
	for _, e := range all[:min(len(all), keptEvents)] {
		// Times that come from durations differ a little from call to call.
		out = append(out, &v1.ClusterEvent{Time: timestamppb.New(e.at.Truncate(time.Second)), Kind: e.kind, Text: e.text})
	}
	return out
}

// startEvents makes one event of the nodes that have started together.
func startEvents(starts map[string]time.Time) (events []event) {
	names := slices.SortedFunc(maps.Keys(starts), func(a, b string) int { return starts[a].Compare(starts[b]) })
	for len(names) > 0 {
		at, n := starts[names[0]], 1
		for n < len(names) && starts[names[n]].Sub(at) <= together {
			n++
		}
		slices.Sort(names[:n])
		text := names[n-1]
		if n > 1 {
			text = strings.Join(names[:n-1], ", ") + " and " + text
		}
		events, names = append(events, event{at: at, kind: eventStarted, text: text + " started"}), names[n:]
	}
	return events
}

// bucketChanges has the words for the changes of UpdateBuckets.
var bucketChanges = map[v1.BucketChange]string{
	v1.BucketChange_BUCKET_CHANGE_PIN: "pinned", v1.BucketChange_BUCKET_CHANGE_UNPIN: "unpinned",
	v1.BucketChange_BUCKET_CHANGE_READ_ONLY: "made read-only", v1.BucketChange_BUCKET_CHANGE_READ_WRITE: "made writable",
	v1.BucketChange_BUCKET_CHANGE_FORCE_CREATE: "created by force", v1.BucketChange_BUCKET_CHANGE_FORCE_DROP: "dropped by force",
}

// bucketsWere begins a sentence about n buckets.
func bucketsWere(n int) string {
	if n == 1 {
		return "1 bucket was"
	}
	return fmt.Sprintf("%d buckets were", n)
}

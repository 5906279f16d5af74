package failurehandlers

import (
	"context"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	// callTime bounds a read or a call, so that a partition that is down holds up only the tasks that need it.
	callTime = 5 * time.Second
	// searchedQueues bounds the search for a handler that an operator has moved.
	searchedQueues = 1000
)

// sighting is where a handler was found, and in which state. err is set for handlerrules.Unknown.
type sighting struct {
	link  *rows.HandlerLink
	state handlerrules.State
	at    routing.Partition
	err   error
}

func (s *sighting) note(state handlerrules.State, at routing.Partition, err error) {
	if state > s.state {
		*s = sighting{s.link, state, at, err}
	}
}

func noteUnknown(all []*sighting, err error) {
	for _, s := range all {
		s.note(handlerrules.Unknown, routing.Partition{}, err)
	}
}

func where(all []*sighting, keep func(handlerrules.State) bool) []*sighting {
	return slices.DeleteFunc(slices.Clone(all), func(s *sighting) bool { return !keep(s.state) })
}

func inState(all []*sighting, states ...handlerrules.State) []*sighting {
	return where(all, func(s handlerrules.State) bool { return slices.Contains(states, s) })
}

func missing(all []*sighting) []*sighting {
	return where(all, func(s handlerrules.State) bool { return !s.Located() })
}

func groupBy[T any, K comparable](all []T, key func(T) K) map[K][]T {
	groups := map[K][]T{}
	for _, each := range all {
		groups[key(each)] = append(groups[key(each)], each)
	}
	return groups
}

// readEach makes n lookups in the stored rows of a partition. It returns nothing if the partition has none.
func readEach[T any](ctx context.Context, svc *Service, at routing.Partition, n int, read func(v rows.View, uid uint64, i int) (T, error)) ([]T, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	return views.Stored(ctx, svc.Queues, at, func(v *storage.View, uid uint64) ([]T, error) {
		return readAhead(v, n, func(v rows.View, i int) (T, error) { return read(v, uid, i) })
	})
}

func readAhead[T any](v rows.View, n int, read func(v rows.View, i int) (T, error)) (found []T, err error) {
	v = rows.ReadAhead(v, n, func(v rows.View, i int) { _, _ = read(v, i) })
	found = make([]T, n)
	for i := range found {
		if found[i], err = read(v, i); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// locate returns a sighting for each handler.
func (svc *Service) locate(ctx context.Context, namespace string, links []*rows.HandlerLink) []*sighting {
	all := make([]*sighting, len(links))
	for i, l := range links {
		all[i] = &sighting{link: l}
	}
	for source, some := range groupBy(all, func(s *sighting) routing.Partition { return s.link.Source(namespace) }) {
		svc.searchOutbox(ctx, source, some)
	}
	svc.searchHomes(ctx, namespace, all)
	// One that was moved may have arrived where the search had already been.
	svc.searchHomes(ctx, namespace, inState(all, handlerrules.Left))
	if left := inState(all, handlerrules.Left, handlerrules.Moving); len(left) > 0 {
		svc.searchNamespace(ctx, namespace, left)
	}
	return all
}

// findStarted corrects the sightings of handlers that are in an outbox, but have already started. A message stays there until its
// delivery is acknowledged.
func (svc *Service) findStarted(ctx context.Context, namespace string, unsent []*sighting) {
	delivered := make([]*sighting, len(unsent))
	for i, s := range unsent {
		delivered[i] = &sighting{link: s.link}
	}
	svc.searchHomes(ctx, namespace, delivered)
	for i, s := range delivered {
		if s.state.Located() && s.state.Verdict() == handlerrules.Handled {
			*unsent[i] = *s
		}
	}
}

func (svc *Service) searchHomes(ctx context.Context, namespace string, all []*sighting) {
	for queue, some := range groupBy(all, func(s *sighting) string { return s.link.Queue }) {
		// A handler that has died may have gone down a chain of dead-letter queues.
		for seen := map[string]bool{"": true}; !seen[queue] && len(missing(some)) > 0; {
			seen[queue] = true
			queue = svc.searchQueue(ctx, routing.Root(namespace, queue), some)
		}
	}
}

func (svc *Service) searchNamespace(ctx context.Context, namespace string, all []*sighting) {
	names, err := svc.QueueNames(ctx, namespace, searchedQueues)
	if err != nil {
		noteUnknown(all, err)
	}
	for i := 0; i < len(names) && len(missing(all)) > 0; i++ {
		svc.searchQueue(ctx, routing.Root(namespace, names[i]), all)
	}
}

func (svc *Service) searchOutbox(ctx context.Context, source routing.Partition, all []*sighting) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	unsent, err := views.Stored(ctx, svc.Queues, source, func(v *storage.View, uid uint64) ([]bool, error) {
		streams, err := rows.Streams(v, uid)
		if err != nil {
			return nil, err
		}
		return readAhead(v, len(all), func(v rows.View, i int) (bool, error) { return all[i].link.Unsent(v, uid, streams) })
	})
	if err != nil {
		noteUnknown(all, err)
	}
	for i := range unsent {
		if unsent[i] {
			all[i].note(handlerrules.Unsent, source, nil)
		}
	}
}

// searchQueue looks for the missing handlers in all partitions of a queue, and returns the name of its dead-letter queue.
func (svc *Service) searchQueue(ctx context.Context, root routing.Partition, all []*sighting) string {
	row, err := svc.GetRow(ctx, root.Namespace, root.Queue)
	if err != nil {
		if reason.Of(err) != reason.QueueNotFound {
			noteUnknown(all, err)
		}
		return ""
	}
	for _, at := range background.Siblings(root, 0, max(queuerow.CountsOf(row).GetRead(), row.GetLeftPartitions())) {
		all = missing(all)
		if len(all) == 0 {
			break
		}
		states, err := readEach(ctx, svc, at, len(all), func(v rows.View, uid uint64, i int) (handlerrules.State, error) {
			_, state, err := handlerrules.Find(v, uid, all[i].link.ID)
			return state, err
		})
		if err != nil {
			noteUnknown(all, err)
		}
		for i, state := range states {
			all[i].note(state, at, nil)
		}
	}
	return row.GetConfig().GetDeadLetterQueue()
}

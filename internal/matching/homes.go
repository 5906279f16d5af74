package matching

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Only its home accepts an id, and only after its former homes have confirmed the placement and do not have it. "Where
// an id lives" in docs/partitions.md explains why that recognises every repeated add.

// homes is what a partition knows of its queue's placement.
type homes struct {
	routing.Placement
	version int64
	past    []*v1.PastPartitions
	former  *sync.Map // of *formerHome by partition number, for this version
	// keys changes only with the number of partitions, not with their backlogs, so it has a version of its own.
	keys           keyhome.Placement
	formerKeyHomes *formerKeyHomes
	moves          uint32 // see partition.AddItem.Moves
}

// formerHome is another partition that may have ids whose home is now here.
type formerHome struct {
	asking  chan struct{}                  // full while a call asks, so that the others wait for its answer
	highest atomic.Pointer[routing.TaskID] // nil until it has confirmed the placement
}

// setHomes takes over the placement of a queue's row, unless a newer one was first.
func (o *runner) setHomes(q *v1.StoredQueue) {
	h := &homes{
		Placement: queues.PlacementOf(q), version: queues.PlacementVersion(q), past: q.GetPastPartitions(), former: &sync.Map{},
		keys: queues.KeyPlacementOf(q, o.engine.early()), formerKeyHomes: &formerKeyHomes{by: map[int32]formerKeyHome{}}, moves: q.GetKeyPlacement().GetChanges(),
	}
	if old := o.homes.Load(); old != nil {
		if old.version > h.version {
			return
		}
		if old.version == h.version {
			h.former = old.former
		}
		if old.keys == h.keys {
			h.formerKeyHomes = old.formerKeyHomes
		}
	}
	o.homes.Store(h)
}

// learnPlacement reads the queue's row if the partition's placement is older than a version.
func (e *Engine) learnPlacement(ctx context.Context, o *runner, version int64) error {
	if h := o.homes.Load(); h == nil || h.version >= version {
		return nil
	}
	q, err := e.GetRow(ctx, o.id.Namespace, o.id.Queue)
	if err != nil {
		return err
	}
	if o.follow(ctx, q); o.homes.Load().version < version {
		return queues.StaleCounts(queues.CountsOf(q), o.id, "has no placement %d", version)
	}
	return nil
}

// addAtHome adds the tasks whose home is this partition and passes the others on. It returns the results of the latter
// at their indices, or nil if there are none, even with an error. passed has those of an earlier try.
func (e *Engine) addAtHome(ctx context.Context, o *runner, preq *v1.PartitionAddTasksRequest, a *partition.Add,
	passed []*v1.AddTasksResponse_Result,
) ([]*v1.AddTasksResponse_Result, error) {
	pinned := preq.GetHeader().GetCounts() == nil && preq.GetPlacement() == 0
	for { // each round has a newer placement
		a.Anew()
		h := o.homes.Load()
		if h == nil { // a sticky queue
			return nil, e.addTo(ctx, o, a)
		}
		for i, r := range passed {
			if r != nil {
				a.Items[i].Result = partition.Elsewhere
			}
		}
		away, err := e.addHere(ctx, o, h, a, pinned)
		if err == nil && away != nil {
			if passed == nil {
				passed = make([]*v1.AddTasksResponse_Result, len(a.Items))
			}
			err = e.PassOn(ctx, preq.GetRequest(), away, h.version, passed)
		}
		if err == nil || err != partition.ErrOldPlacement && reason.Of(err) != reason.StalePartitionCounts {
			return passed, err
		}
		if err := e.learnPlacement(ctx, o, h.version+1); err != nil {
			return passed, err
		}
	}
}

// addHere adds the undecided items that belong in this partition, or all of them if they are pinned. It returns the
// indices of the others by the partition to try next.
func (e *Engine) addHere(ctx context.Context, o *runner, h *homes, a *partition.Add, pinned bool) (away map[int32][]int, err error) {
	a.Placement = h.version
	var open map[string][]int
	for i := range a.Items {
		it := &a.Items[i]
		if it.Stray, it.Moves = false, h.moves; it.Result != partition.NeedsLookup || pinned {
			continue
		}
		if key := homeKey(it); key != "" {
			// Nearly always there is nobody to ask, and then a key costs no more than its hash.
			if action, _ := h.keys.Decide(o.id.Number, key, func(int32) keyhome.Holding { return keyhome.Unknown }); action != keyhome.Accept {
				open = addIndex(open, key, i)
			}
		} else if home := h.Home(it.ID); home != o.id.Number {
			it.Result, away = partition.Elsewhere, addIndex(away, home, i)
		}
	}
	if err := e.askFormerHomes(ctx, o, h, a.Items); err != nil {
		return nil, err
	}
	if open != nil {
		return e.addKeys(ctx, o, h, a, open, away)
	}
	return away, e.addTo(ctx, o, a)
}

// finishAdd handles a batch that was refused because of stale partition counts. If a part of it has been stored, it
// routes the batch again itself. The caller would do the same, but would take that part for duplicates.
func (e *Engine) finishAdd(ctx context.Context, req *v1.AddTasksRequest, a *partition.Add, passed []*v1.AddTasksResponse_Result,
	refusal error,
) (*v1.PartitionAddTasksResponse, error) {
	var stored []int
	for i := range a.Items {
		if a.Items[i].Tried || passed != nil && passed[i] != nil && passed[i].GetError() == nil && !passed[i].GetAlreadyAdded() {
			stored = append(stored, i)
		}
	}
	if stored == nil {
		return nil, refusal
	}
	resp, err := e.AddTasks(ctx, req)
	if err != nil {
		return nil, reason.Uncertain(err)
	}
	for _, i := range stored {
		resp.Results[i].AlreadyAdded = false
	}
	return &v1.PartitionAddTasksResponse{Response: resp}, nil
}

// addIndex notes an item for a partition or key, unless it was the last one noted. Most adds never need the map.
func addIndex[K comparable](by map[K][]int, k K, i int) map[K][]int {
	if by == nil {
		by = map[K][]int{}
	}
	if items := by[k]; len(items) == 0 || items[len(items)-1] != i {
		by[k] = append(items, i)
	}
	return by
}

// askFormerHomes marks the undecided items that another partition has accepted under a past placement.
func (e *Engine) askFormerHomes(ctx context.Context, o *runner, h *homes, items []partition.AddItem) error {
	if len(h.past) == 0 {
		return nil
	}
	ask := h.whomToAsk(o.id.Number, items, e.early())
	if ask == nil {
		return nil
	}
	if err := eachOf(e, ask, func(n int32, _ []int) error { return e.awaitConfirmation(ctx, o.id.Sibling(n), h) }); err != nil {
		return err
	}
	return e.markAdded(ctx, o, items, ask)
}

// eachOf calls fn for each partition in a map, several at a time, and returns the first error.
func eachOf[T any](e *Engine, by map[int32]T, fn func(int32, T) error) error {
	var g errgroup.Group
	g.SetLimit(fanOut)
	for n, v := range by {
		g.Go(func() (err error) {
			defer e.Catch(&err)
			return fn(n, v)
		})
	}
	return g.Wait()
}

// markAdded marks the items whose ids other partitions have. ask has their indices by partition.
func (e *Engine) markAdded(ctx context.Context, o *runner, items []partition.AddItem, ask map[int32][]int) error {
	var mu sync.Mutex
	return eachOf(e, ask, func(n int32, indices []int) error {
		found, err := e.askFormerHome(ctx, o.id.Sibling(n), items, indices)
		mu.Lock()
		defer mu.Unlock()
		for _, i := range found {
			items[i].Result = partition.AlreadyAdded
		}
		if err == nil && found != nil {
			err = e.recallAnswers(ctx, o.id.Sibling(n), items)
		}
		return err
	})
}

// whomToAsk returns the indices of the undecided items by the partitions, other than self, that may have them.
func (h *homes) whomToAsk(self int32, items []partition.AddItem, now int64) (ask map[int32][]int) {
	for i := range items {
		for _, p := range h.past {
			if items[i].Result != partition.NeedsLookup || homeKey(&items[i]) != "" || queues.Forgotten(p, now) {
				continue
			}
			for n, last := queues.OutlineOf(p).Homes(items[i].ID); n <= last; n++ {
				if n != self && h.formerHome(n).mayHave(items[i].ID) {
					ask = addIndex(ask, n, i)
				}
			}
		}
	}
	return ask
}

func (h *homes) formerHome(n int32) *formerHome {
	f, ok := h.former.Load(n)
	if !ok {
		f, _ = h.former.LoadOrStore(n, &formerHome{asking: make(chan struct{}, 1)})
	}
	return f.(*formerHome)
}

func (f *formerHome) mayHave(id routing.TaskID) bool {
	highest := f.highest.Load()
	return highest == nil || string(id[:]) <= string(highest[:])
}

// awaitConfirmation returns once a former home has confirmed the placement.
func (e *Engine) awaitConfirmation(ctx context.Context, id routing.Partition, h *homes) error {
	f := h.formerHome(id.Number)
	select {
	case f.asking <- struct{}{}:
		defer func() { <-f.asking }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if f.highest.Load() != nil {
		return nil
	}
	highest, err := e.Confirm(ctx, id, h.version)
	if err == nil {
		f.highest.Store(&highest)
	}
	return err
}

// askFormerHome returns those of the indices whose items a partition has.
func (e *Engine) askFormerHome(ctx context.Context, id routing.Partition, items []partition.AddItem, indices []int) ([]int, error) {
	now := e.early()
	return viewStored(ctx, e, id, func(v *storage.View, uid uint64) (found []int, err error) {
		ahead := rows.ReadAhead(v, len(indices), func(v rows.View, k int) { _, _, _ = rows.GetID(v, uid, items[indices[k]].ID) })
		for _, i := range indices {
			if ok, err := storedID(ahead, uid, items[i].ID, items[i].LookupTime(now)); err != nil {
				return nil, err
			} else if ok {
				found = append(found, i)
			}
		}
		return found, nil
	})
}

// ConfirmPlacement implements v1.MatchingServiceServer. Later owners are bound by the answer too, because they read the
// queue's row after they have taken the partition.
func (e *Engine) ConfirmPlacement(ctx context.Context, req *v1.ConfirmPlacementRequest) (*v1.ConfirmPlacementResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	err := e.withWriter(ctx, id, func(o *runner) error {
		if err := e.refuseOlder(ctx, o, req.GetPlacement()); err != nil {
			return err
		}
		return e.confirm(ctx, o)
	})
	if err != nil {
		return nil, err
	}
	highest, err := e.highestID(ctx, id)
	if err != nil {
		return nil, err
	}
	return &v1.ConfirmPlacementResponse{HighestId: highest}, nil
}

// refuseOlder has a partition refuse adds under placements before a version, and waits until its writes are durable.
func (e *Engine) refuseOlder(ctx context.Context, o *runner, version int64) error {
	if err := e.learnPlacement(ctx, o, version); err != nil {
		return err
	}
	return o.doUnnoticed(ctx, &partition.Barrier{Placement: version})
}

func (e *Engine) highestID(ctx context.Context, id routing.Partition) ([]byte, error) {
	highest, err := viewStored(ctx, e, id, func(v *storage.View, uid uint64) (routing.TaskID, error) { return rows.HighestID(v, uid) })
	return highest[:], err
}

// withWriter calls fn with the owner of a partition, unless nobody can write to it. If the partition is not in memory
// here, loading it fences whoever still has it.
func (e *Engine) withWriter(ctx context.Context, id routing.Partition, fn func(*runner) error) error {
	if err := checkNumber(id.Number); err != nil {
		return err
	}
	if _, ok, err := e.StoredMeta(ctx, id); err != nil || !ok {
		return err
	}
	// A partition that the queue has given up cannot be loaded, and has lost its owner already.
	if err := e.retryUnloaded(ctx, id, false, fn); err != nil && !givenUp(err, id) {
		return err
	}
	return nil
}

// givenUp reports whether an error says that the queue no longer has a partition.
func givenUp(err error, id routing.Partition) bool {
	counts := queues.CountsFromError(err)
	return counts != nil && id.Number >= counts.GetRead()
}

// storedID says whether a partition has or had a task so that another with its id is the
// same.
func storedID(v rows.View, uid uint64, id routing.TaskID, now int64) (bool, error) {
	row, ok, err := rows.GetID(v, uid, id)
	if err != nil || !ok {
		return false, err
	}
	return rows.IDKnown(v, uid, row, now)
}

// A partition that is not polled any more leaves its ids behind for as long as they may be
// needed: a repeated add that comes to another partition is looked for there.

// dropLeft deletes what is left of partitions that are not polled any more, once nobody can
// need it.
func (e *Engine) dropLeft(ctx context.Context, home routing.Partition, now int64) {
	row, err := e.GetRow(ctx, home.Namespace, home.Queue)
	if err != nil || row.GetLeftPartitions() == 0 {
		return
	}
	for n := queues.CountsOf(row).GetRead(); n < row.GetLeftPartitions(); n++ {
		m, ok, err := e.StoredMeta(ctx, home.Sibling(n))
		if err != nil || ok && m.Young(now) {
			return
		}
		if ok {
			if tasks, err := e.Queues.DropPartition(ctx, home.Sibling(n), false); err != nil || tasks > 0 {
				return
			}
		}
	}
	_, err = e.ChangeRow(ctx, home.Namespace, home.Queue, func(now *v1.StoredQueue) error {
		if now.GetLeftPartitions() == row.GetLeftPartitions() && now.GetReadPartitions() == row.GetReadPartitions() { // else it was changed meanwhile
			now.LeftPartitions = 0
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		e.log.Warn("cannot clear the previous partition counts of a queue", "queue", home.String(), "err", err)
	}
}

package homes

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Service serves all partitions of a node.
type Service struct {
	*owner.Table
	add AddFunc
}

// New returns the service of a node.
func New(t *owner.Table, add AddFunc) *Service {
	return &Service{Table: t, add: add}
}

// AddFunc adds the undecided items to a partition, without regard to their homes.
type AddFunc func(context.Context, *runner.Runner, *partition.Add) error

// current has what a partition knows of the placement; nil for a sticky queue.
func current(p background.Partition) *atomic.Pointer[placement] {
	return background.State[atomic.Pointer[placement]](p)
}

// Add is like AddOrPassOn, but only returns the indices of the tasks that belong elsewhere, by partition.
func (svc *Service) Add(ctx context.Context, r *runner.Runner, a *partition.Add) (away map[int32][]int, err error) {
	return svc.addHere(ctx, r, current(r).Load(), a, false)
}

// placement is what a partition knows of its queue's placement.
type placement struct {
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

// Place takes over the placement of a queue's row, unless a newer one was first.
func (svc *Service) Place(r *runner.Runner, q *v1.StoredQueue) {
	h := &placement{
		Placement: queuerow.PlacementOf(q), version: queuerow.PlacementVersion(q), past: q.GetPastPartitions(), former: &sync.Map{},
		keys: queuerow.KeyPlacementOf(q, svc.Early()), formerKeyHomes: &formerKeyHomes{by: map[int32]formerKeyHome{}}, moves: q.GetKeyPlacement().GetChanges(),
	}
	if old := current(r).Load(); old != nil {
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
	if old := current(r).Swap(h); (old == nil || old.version < h.version) && r.Counts().GetBacklogCap() > 0 && len(h.past) > 0 {
		svc.Background(func(ctx context.Context) { svc.confirmEarly(ctx, r, h) })
	}
}

// earlyReach bounds the former homes on each side that confirmEarly asks.
const earlyReach = 16

// confirmEarly has the former homes confirm a placement before an add needs that. Backlogs change it all the time, and a home that
// goes down before it has confirmed the last one holds up the adds of its neighbours.
func (svc *Service) confirmEarly(ctx context.Context, r *runner.Runner, h *placement) {
	ctx, cancel := context.WithTimeout(ctx, background.StoreTimeout)
	defer cancel()
	own, self := h.Outline(), r.ID().Number
	var reach int32
	for _, p := range h.past {
		if !queuerow.Forgotten(p, svc.Early()) {
			reach = max(reach, min(own.Reach+p.GetReach(), earlyReach))
		}
	}
	neighbours := background.Siblings(r.ID(), max(self-reach, 0), min(self+reach+1, own.Partitions))
	_ = background.Each(svc.Node, neighbours, func(n int32, id routing.Partition) error {
		if n != self && current(r).Load().version == h.version {
			_ = svc.awaitConfirmation(ctx, id, h) // An add asks again.
		}
		return nil
	})
}

// LearnPlacement reads the queue's row if the partition's placement is older than a version.
func (svc *Service) LearnPlacement(ctx context.Context, r *runner.Runner, version int64) error {
	if h := current(r).Load(); h == nil || h.version >= version {
		return nil
	}
	q, err := r.Reload(ctx)
	if err != nil {
		return err
	}
	if current(r).Load().version < version {
		return queuerow.StaleCounts(queuerow.CountsOf(q), r.ID(), "has no placement %d", version)
	}
	return nil
}

// AddOrPassOn adds the tasks whose home is this partition and passes the others on. It returns the results of the latter
// at their indices, or nil if there are none, even with an error. passed has those of an earlier try.
func (svc *Service) AddOrPassOn(ctx context.Context, r *runner.Runner, preq *v1.PartitionAddTasksRequest, a *partition.Add,
	passed []*v1.AddTasksResponse_Result,
) ([]*v1.AddTasksResponse_Result, error) {
	pinned := preq.GetHeader().GetCounts() == nil && preq.GetPlacement() == 0
	for { // each round has a newer placement
		a.Anew()
		h := current(r).Load()
		if h == nil { // a sticky queue
			return nil, svc.add(ctx, r, a)
		}
		for i, res := range passed {
			if res != nil {
				a.Items[i].Result = partition.Elsewhere
			}
		}
		away, err := svc.addHere(ctx, r, h, a, pinned)
		if err == nil && away != nil {
			if passed == nil {
				passed = make([]*v1.AddTasksResponse_Result, len(a.Items))
			}
			err = svc.PassOn(ctx, preq.GetRequest(), away, h.version, passed)
		}
		if err == nil || err != partition.ErrOldPlacement && reason.Of(err) != reason.StalePartitionCounts {
			return passed, err
		}
		if err := svc.LearnPlacement(ctx, r, h.version+1); err != nil {
			return passed, err
		}
	}
}

// addHere adds the undecided items that belong in this partition, or all of them if they are pinned. It returns the
// indices of the others by the partition to try next.
func (svc *Service) addHere(ctx context.Context, r *runner.Runner, h *placement, a *partition.Add, pinned bool) (away map[int32][]int, err error) {
	a.Placement = h.version
	var open map[string][]int
	for i := range a.Items {
		it := &a.Items[i]
		if it.Stray, it.Moves = false, h.moves; it.Result != partition.NeedsLookup || pinned {
			continue
		}
		if key := Key(it); key != "" {
			// Nearly always there is nobody to ask, and then a key costs no more than its hash.
			if !h.onlyHome(r.ID().Number, key) {
				open = addIndex(open, key, i)
			}
		} else if home := h.Home(it.ID); home != r.ID().Number {
			it.Result, away = partition.Elsewhere, addIndex(away, home, i)
		}
	}
	if err := svc.askFormerHomes(ctx, r, h, a.Items); err != nil {
		return nil, err
	}
	if open != nil {
		return svc.addKeys(ctx, r, h, a, open, away)
	}
	return away, svc.add(ctx, r, a)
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
func (svc *Service) askFormerHomes(ctx context.Context, r *runner.Runner, h *placement, items []partition.AddItem) error {
	if len(h.past) == 0 {
		return nil
	}
	ask := h.whomToAsk(r.ID().Number, items, svc.Early())
	if ask == nil {
		return nil
	}
	if err := background.Each(svc.Node, maps.All(ask), func(n int32, _ []int) error { return svc.awaitConfirmation(ctx, r.ID().Sibling(n), h) }); err != nil {
		return err
	}
	return svc.markAdded(ctx, r, items, ask)
}

// markAdded marks the items whose ids other partitions have. ask has their indices by partition.
func (svc *Service) markAdded(ctx context.Context, r *runner.Runner, items []partition.AddItem, ask map[int32][]int) error {
	var mu sync.Mutex
	return background.Each(svc.Node, maps.All(ask), func(n int32, indices []int) error {
		found, err := svc.askFormerHome(ctx, r.ID().Sibling(n), items, indices)
		mu.Lock()
		defer mu.Unlock()
		for _, i := range found {
			items[i].Result = partition.AlreadyAdded
		}
		if err == nil && found != nil {
			err = svc.RecallAnswers(ctx, r.ID().Sibling(n), items)
		}
		return err
	})
}

// WhomToAsk returns the indices of the undecided items by the other partitions that may have them.
func WhomToAsk(p background.Partition, items []partition.AddItem, now int64) map[int32][]int {
	return current(p).Load().whomToAsk(p.ID().Number, items, now)
}

func (h *placement) whomToAsk(self int32, items []partition.AddItem, now int64) (ask map[int32][]int) {
	for i := range items {
		for _, p := range h.past {
			if items[i].Result != partition.NeedsLookup || Key(&items[i]) != "" || queuerow.Forgotten(p, now) {
				continue
			}
			for n, last := queuerow.OutlineOf(p).Homes(items[i].ID); n <= last; n++ {
				if n != self && h.formerHome(n).mayHave(items[i].ID) {
					ask = addIndex(ask, n, i)
				}
			}
		}
	}
	return ask
}

func (h *placement) formerHome(n int32) *formerHome {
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
func (svc *Service) awaitConfirmation(ctx context.Context, id routing.Partition, h *placement) error {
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
	highest, err := svc.Confirm(ctx, id, h.version)
	if err == nil {
		f.highest.Store(&highest)
	}
	return err
}

// askFormerHome returns those of the indices whose items a partition has.
func (svc *Service) askFormerHome(ctx context.Context, id routing.Partition, items []partition.AddItem, indices []int) ([]int, error) {
	now := svc.Early()
	return views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (found []int, err error) {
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

// ConfirmPlacement promises to refuse adds under older placements. Later owners are bound by the answer too, because they read the
// queue's row after they have taken the partition.
func (svc *Service) ConfirmPlacement(ctx context.Context, req *v1.ConfirmPlacementRequest) (*v1.ConfirmPlacementResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	err := svc.WithWriterRunner(ctx, id, func(r *runner.Runner) error {
		if err := svc.refuseOlder(ctx, r, req.GetPlacement()); err != nil {
			return err
		}
		return r.Confirm(ctx)
	})
	if err != nil {
		return nil, err
	}
	highest, err := svc.highestID(ctx, id)
	if err != nil {
		return nil, err
	}
	return &v1.ConfirmPlacementResponse{HighestId: highest}, nil
}

// refuseOlder has a partition refuse adds under placements before a version, and waits until its writes are durable.
func (svc *Service) refuseOlder(ctx context.Context, r *runner.Runner, version int64) error {
	if err := svc.LearnPlacement(ctx, r, version); err != nil {
		return err
	}
	return r.Call(ctx, &partition.Barrier{Placement: version}, false)
}

func (svc *Service) highestID(ctx context.Context, id routing.Partition) ([]byte, error) {
	highest, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (routing.TaskID, error) { return rows.HighestID(v, uid) })
	return highest[:], err
}

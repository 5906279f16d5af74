package homes

import (
	"context"
	"maps"
	"slices"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// formerKeyHomes is what a partition has heard from the former homes of its keys, under one version of their placement.
type formerKeyHomes struct {
	mu sync.Mutex
	by map[int32]formerKeyHome
}

type formerKeyHome struct {
	strays  keyhome.Strays
	highest routing.TaskID // It has stored no id above this one for a key that has left it.
}

func (h *formerKeyHomes) holding(n int32, key string) keyhome.Holding {
	h.mu.Lock()
	defer h.mu.Unlock()
	strays := h.by[n].strays
	return strays.Holding(key)
}

// heard returns whether a former home has listed its strays, and its highest id.
func (h *formerKeyHomes) heard(n int32) (listed bool, highest routing.TaskID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := h.by[n]
	return f.strays.Listed(), f.highest
}

// Key returns what decides the home of an item, or "" if its id does.
func Key(it *partition.AddItem) string {
	return keyhome.Of(it.Constraints.GetKey(), it.Constraints.GetUnique())
}

// OnlyHome reports whether a partition is loaded here, is the home of a key, and no other one can have tasks of it. It does not block.
func (svc *Service) OnlyHome(id routing.Partition, key string) bool {
	r := svc.Loaded(id)
	if r == nil {
		return false
	}
	h := current(r).Load()
	return h != nil && h.onlyHome(id.Number, key)
}

func (h *placement) onlyHome(self int32, key string) bool {
	action, _ := h.keys.Decide(self, key, func(int32) keyhome.Holding { return keyhome.Unknown })
	return action == keyhome.Accept
}

// keyRoute routes the keys of one add. Each key is decided once, so its tasks stay together and in order.
type keyRoute struct {
	here  *runner.Runner
	svc   *Service
	h     *placement
	items []partition.AddItem
	open  map[string][]int // indices of the items, by the keys that are still undecided

	mu      sync.Mutex
	answers map[keyAt]keyhome.Holding
	away    map[int32][]int // items to pass on
	lookups map[int32][]int // accepted items, by the other partitions that may have their ids
}

type keyAt struct {
	key       string
	partition int32
}

// addKeys is addHere for an add with keys that are, or may be, away from home.
func (svc *Service) addKeys(ctx context.Context, r *runner.Runner, h *placement, a *partition.Add, open map[string][]int, away map[int32][]int) (map[int32][]int, error) {
	route := &keyRoute{here: r, svc: svc, h: h, items: a.Items, open: open, away: away, answers: map[keyAt]keyhome.Holding{}}
	// The other partitions come first. Two that waited for each other while accepting strays would never get an answer.
	for ask := route.decide(); len(ask) > 0; ask = route.decide() {
		if err := background.Each(svc.Node, maps.All(ask), func(n int32, keys []string) error { return route.ask(ctx, n, keys) }); err != nil {
			return nil, err
		}
	}
	store := func() error {
		if err := svc.markAdded(ctx, r, a.Items, route.lookups); err != nil {
			return err
		}
		return svc.add(ctx, r, a)
	}
	if len(route.open) == 0 {
		return route.away, store()
	}
	err := StrayLock(r).Do(ctx, Accepting, func() error {
		keys := slices.Collect(maps.Keys(route.open))
		held, err := background.View(ctx, r, func(v *storage.View) ([]string, error) { return heldKeys(v, r.UID(), keys) })
		if err != nil {
			return svc.StoreError(err)
		}
		route.answered(r.ID().Number, keys, held)
		route.decide()
		return store()
	})
	return route.away, err
}

// decide settles the keys that it can, and returns which to ask other partitions about. Possible strays stay open.
func (r *keyRoute) decide() map[int32][]string {
	self, ask := r.here.ID().Number, map[int32][]string{}
	for key, items := range r.open {
		action, n := r.h.keys.Decide(self, key, func(n int32) keyhome.Holding {
			if holding, ok := r.answers[keyAt{key, n}]; ok {
				return holding
			}
			return r.h.formerKeyHomes.holding(n, key)
		})
		switch action {
		case keyhome.Ask:
			if n != self {
				ask[n] = append(ask[n], key)
			}
			continue
		case keyhome.PassOn:
			for _, i := range items {
				r.items[i].Result, r.away = partition.Elsewhere, addIndex(r.away, n, i)
			}
		case keyhome.Accept:
			r.accept(key, items)
		}
		delete(r.open, key)
	}
	for _, items := range r.away {
		slices.Sort(items) // back into the order of the request
	}
	return ask
}

// accept notes where the tasks may have been added before their key came here.
func (r *keyRoute) accept(key string, items []int) {
	stray := r.h.keys.Home(key) != r.here.ID().Number
	for n := range r.h.keys.Others(r.here.ID().Number, key) {
		// Nobody was asked about a stray, so the highest id says nothing about its tasks.
		_, highest := r.h.formerKeyHomes.heard(n)
		for _, i := range items {
			it := &r.items[i]
			if it.Stray = stray; stray || string(it.ID[:]) <= string(highest[:]) {
				r.lookups = addIndex(r.lookups, n, i)
			}
		}
	}
}

func (r *keyRoute) answered(n int32, asked, held []string) {
	for _, key := range asked {
		r.answers[keyAt{key, n}] = keyhome.NotHeld
	}
	for _, key := range held {
		r.answers[keyAt{key, n}] = keyhome.Held
	}
}

// ask finds out which of the keys a former home holds, and remembers what later adds can use.
func (r *keyRoute) ask(ctx context.Context, n int32, keys []string) error {
	svc, former := r.svc, r.h.formerKeyHomes
	listed, _ := former.heard(n)
	found, err := svc.AskForKeys(ctx, r.here.ID().Sibling(n), &v1.FindKeysRequest{Placement: r.h.keys.Version, Keys: keys, List: !listed})
	if svc.Forwarded("find_keys", len(found.GetHeld()) > 0, err); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answered(n, keys, found.GetHeld())

	former.mu.Lock()
	defer former.mu.Unlock()
	f := former.by[n]
	if string(found.GetHighestId()) > string(f.highest[:]) { // Answers can overtake each other.
		copy(f.highest[:], found.GetHighestId())
	}
	if found.GetListed() {
		f.strays.List(r.h.keys, r.here.ID().Number, found.GetGuests())
	}
	for _, key := range keys {
		if r.answers[keyAt{key, n}] == keyhome.NotHeld {
			f.strays.Left(key)
		}
	}
	former.by[n] = f
	return nil
}

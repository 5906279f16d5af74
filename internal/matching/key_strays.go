package matching

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Strays are the keys that a partition still holds although their home is now elsewhere; see package keyhome.
// FindKeysResponse lists them in its field guests.

const (
	// maxStrayList is the longest list of strays. While a partition has more, homes ask it about each add.
	maxStrayList = 4096
	// strayListPause is the time between two attempts to list strays for homes. Each may have to read all keys.
	strayListPause = int64(10 * time.Second)
)

type strays struct {
	// lock keeps a partition from saying that it does not hold a key between finding the key and storing its next task.
	lock groupMutex[strayWork]
	list atomic.Pointer[strayList] // the latest attempt
}

type strayWork uint8

const (
	accepting strayWork = iota
	answering
)

type strayList struct {
	version  int64 // of the placement
	at       int64 // monotonic clock
	complete bool
	keys     []string
}

// FindKeys implements v1.MatchingServiceServer. The answer binds later owners too, like that of ConfirmPlacement.
func (e *Engine) FindKeys(ctx context.Context, req *v1.FindKeysRequest) (*v1.FindKeysResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	resp := &v1.FindKeysResponse{Listed: true} // A partition that nobody can write to has no strays.
	err := e.withWriter(ctx, id, func(o *runner) error {
		return o.strays.lock.do(ctx, answering, func() error { return e.findKeys(ctx, o, req, resp) })
	})
	if err == nil {
		resp.HighestId, err = e.highestID(ctx, id)
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (e *Engine) findKeys(ctx context.Context, o *runner, req *v1.FindKeysRequest, resp *v1.FindKeysResponse) error {
	if err := e.refuseOlder(ctx, o, req.GetPlacement()); err != nil {
		return err
	}
	p := o.homes.Load().keys
	if p.Version != req.GetPlacement() { // Other keys are strays now.
		return queues.StaleCounts(o.partitionCounts(), o.id, "has replaced placement %d", req.GetPlacement())
	}
	held, err := viewOwned(ctx, e, o, func(v *storage.View) ([]string, error) { return heldKeys(v, o.uid, req.GetKeys()) })
	list := &strayList{}
	if err == nil && req.GetList() {
		list, err = e.listStrays(ctx, o, p, len(req.GetKeys()) == 0)
	}
	if err != nil {
		return e.StoreError(err)
	}
	resp.Held, resp.Listed, resp.Guests = held, list.complete, list.keys
	return nil
}

// listStrays returns the strays of a partition. Unless fresh is set, some may have left, or the list may be missing.
func (e *Engine) listStrays(ctx context.Context, o *runner, p keyhome.Placement, fresh bool) (*strayList, error) {
	now, last := e.monotonic(), o.strays.list.Load()
	if !fresh && last != nil && last.version == p.Version && now-last.at < strayListPause {
		return last, nil
	}
	// If this takes longer than its caller can wait, the next add must get by without it.
	missing := &strayList{version: p.Version, at: now}
	o.strays.list.Store(missing)
	keys, err := viewOwned(ctx, e, o, func(v *storage.View) (map[string]bool, error) {
		keys := map[string]bool{}
		return keys, rows.Holdings(v, o.uid, func(key string) bool {
			if p.Home(key) != o.id.Number {
				keys[key] = true
			}
			return len(keys) <= maxStrayList
		})
	})
	if err != nil || len(keys) > maxStrayList {
		return missing, err
	}
	list := &strayList{p.Version, now, true, slices.Collect(maps.Keys(keys))}
	o.strays.list.Store(list)
	return list, nil
}

func heldKeys(v rows.View, uid uint64, keys []string) (held []string, err error) {
	for _, key := range keys {
		if ok, err := rows.Holds(v, uid, key); err != nil {
			return nil, err
		} else if ok {
			held = append(held, key)
		}
	}
	return held, nil
}

// holdsAnyKey reports whether the rows of a partition have a key or a unique value.
func (e *Engine) holdsAnyKey(ctx context.Context, id routing.Partition) (bool, error) {
	return viewStored(ctx, e, id, func(v *storage.View, uid uint64) (found bool, err error) {
		err = rows.Holdings(v, uid, func(string) bool { found = true; return false })
		return found, err
	})
}

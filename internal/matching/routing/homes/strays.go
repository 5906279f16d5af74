package homes

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Strays are the keys that a partition still holds although their home is now elsewhere; see package keyhome.
// FindKeysResponse lists them in its field guests.

const (
	// MaxStrayList is the longest list of strays. While a partition has more, homes ask it about each add.
	MaxStrayList = 4096
	// strayListPause is the time between two attempts to list strays for homes. Each may have to read all keys.
	strayListPause = int64(10 * time.Second)
)

type strays struct {
	lock GroupMutex[StrayWork]
	list atomic.Pointer[strayList] // the latest attempt
}

// StrayLock keeps a partition from saying that it does not hold a key between finding the key and storing its next task.
func StrayLock(p background.Partition) *GroupMutex[StrayWork] {
	return &background.State[strays](p).lock
}

// StrayWork is what a holder of the StrayLock does.
type StrayWork uint8

const (
	Accepting StrayWork = iota
	Answering
)

type strayList struct {
	version  int64 // of the placement
	at       int64 // monotonic clock
	complete bool
	keys     []string
}

// FindKeys says which keys a former home still holds. The answer binds later owners too, like that of ConfirmPlacement.
func (svc *Service) FindKeys(ctx context.Context, req *v1.FindKeysRequest) (*v1.FindKeysResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	resp := &v1.FindKeysResponse{Listed: true} // A partition that nobody can write to has no strays.
	err := svc.WithWriterRunner(ctx, id, func(r *runner.Runner) error {
		return StrayLock(r).Do(ctx, Answering, func() error { return svc.findKeys(ctx, r, req, resp) })
	})
	if err == nil {
		resp.HighestId, err = svc.highestID(ctx, id)
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (svc *Service) findKeys(ctx context.Context, r *runner.Runner, req *v1.FindKeysRequest, resp *v1.FindKeysResponse) error {
	if err := svc.refuseOlder(ctx, r, req.GetPlacement()); err != nil {
		return err
	}
	p := current(r).Load().keys
	if p.Version != req.GetPlacement() { // Other keys are strays now.
		return queuerow.StaleCounts(r.Counts(), r.ID(), "has replaced placement %d", req.GetPlacement())
	}
	held, err := background.View(ctx, r, func(v *storage.View) ([]string, error) { return heldKeys(v, r.UID(), req.GetKeys()) })
	list := &strayList{}
	if err == nil && req.GetList() {
		list, err = svc.listStrays(ctx, r, p, len(req.GetKeys()) == 0)
	}
	if err != nil {
		return svc.StoreError(err)
	}
	resp.Held, resp.Listed, resp.Guests = held, list.complete, list.keys
	return nil
}

// listStrays returns the strays of a partition. Unless fresh is set, some may have left, or the list may be missing.
func (svc *Service) listStrays(ctx context.Context, r *runner.Runner, p keyhome.Placement, fresh bool) (*strayList, error) {
	now, last := svc.Monotonic(), background.State[strays](r).list.Load()
	if !fresh && last != nil && last.version == p.Version && now-last.at < strayListPause {
		return last, nil
	}
	// If this takes longer than its caller can wait, the next add must get by without it.
	missing := &strayList{version: p.Version, at: now}
	background.State[strays](r).list.Store(missing)
	keys, err := background.View(ctx, r, func(v *storage.View) (map[string]bool, error) {
		keys := map[string]bool{}
		return keys, rows.Holdings(v, r.UID(), func(key string) bool {
			if p.Home(key) != r.ID().Number {
				keys[key] = true
			}
			return len(keys) <= MaxStrayList
		})
	})
	if err != nil || len(keys) > MaxStrayList {
		return missing, err
	}
	list := &strayList{p.Version, now, true, slices.Collect(maps.Keys(keys))}
	background.State[strays](r).list.Store(list)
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

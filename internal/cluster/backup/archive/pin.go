package archive

import (
	"cmp"
	"context"
	"crypto/rand"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Pin makes prunes spare a backup until release is called. It waits for a prune that has already begun. If the location takes no
// lock, it says so and succeeds, because a reader does no harm without one.
func (a *Archive) Pin(ctx context.Context, m *Manifest) (release func(), err error) {
	name := lockDir + "/" + reading + "-" + rand.Text() + "-" + m.ID
	if _, err := a.lock(ctx, name, reading); err != nil && ctx.Err() == nil {
		a.notify("going on without a lock, so do not prune backup %s meanwhile: %v", m.ID, err)
	}
	var renewing sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	renewing.Go(func() {
		for pace.Sleep(ctx, lockRenewal) {
			_ = a.putLock(ctx, name, reading) // Reading notices if the backup is removed.
		}
	})
	release = func() {
		cancel()
		renewing.Wait()
		a.unlock(ctx, name)
	}
	_, err = a.Get(ctx, m.ID)
	if err = cmp.Or(ctx.Err(), err); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// beingRead returns the IDs of the backups that are held. Taking a lock has removed the holds that have expired. A dry
// run takes none, and judges them by its own clock.
func (a *Archive) beingRead(ctx context.Context, dryRun bool) (ids []string, err error) {
	err = a.Location.List(ctx, lockDir, func(o Object) error {
		if dryRun && time.Since(o.Modified) > lockExpiry {
			return nil
		}
		if words := strings.SplitN(path.Base(o.Name), "-", 3); len(words) == 3 && words[0] == reading && IsID(words[2]) {
			ids = append(ids, words[2])
		}
		return nil
	})
	slices.Sort(ids)
	return slices.Compact(ids), err
}

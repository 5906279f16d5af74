package archive

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A prune deletes the files that no manifest needs, which would include those of a backup in progress. So each first writes a
// lock, and then looks for the other's. Any number of backups may run at once. A reader waits for a prune in the same way,
// but a prune does not wait for readers: it spares their backups.

const (
	creating, pruning, reading = "create", "prune", "read"

	// A lock is written again every lockRenewal. Others ignore it after lockExpiry, and its holder gives up some time before.
	lockRenewal = 10 * time.Second
	lockExpiry  = 90 * time.Second
	lockMargin  = 20 * time.Second
	// lockWait is how long a command waits for its turn.
	lockWait = time.Hour
)

var holders = map[string]string{creating: `a "backup create"`, pruning: `a "backup prune"`, reading: "a reader"}

var errLockLost = errors.New("the lock on the location could not be renewed in time")

// locked runs fn under a lock. fn must call held before each step that depends on it.
func (a *Archive) locked(ctx context.Context, purpose string, fn func(ctx context.Context, held func() error) error) error {
	name := lockDir + "/" + purpose + "-" + rand.Text()
	defer a.unlock(ctx, name)
	renewed, err := a.lock(ctx, name, purpose)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	held := func() error {
		mu.Lock()
		defer mu.Unlock()
		// The system clock also counts the time for which a machine was suspended.
		if max(time.Since(renewed), time.Since(renewed.Round(0))) > lockExpiry-lockMargin {
			return errLockLost
		}
		return nil
	}
	var renewing sync.WaitGroup
	defer renewing.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// A step that is being retried must not outlast the lock.
	renewing.Go(func() {
		for pace.Sleep(ctx, time.Second) {
			if err := held(); err != nil {
				cancel(err)
			}
		}
	})
	renewing.Go(func() {
		for pace.Sleep(ctx, lockRenewal) {
			// A lock that has lapsed stays lost, because anything may have happened meanwhile.
			if now := time.Now(); a.Location.Put(ctx, name, nil) == nil && held() == nil {
				mu.Lock()
				renewed = now
				mu.Unlock()
			}
		}
	})
	if err := fn(ctx, held); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// lock waits for the turn of a lock, and returns when it was written.
func (a *Archive) lock(ctx context.Context, name, purpose string) (time.Time, error) {
	seen := map[string]sighting{}
	for began, pause := time.Now(), pace.Jittered(100*time.Millisecond, 5*time.Second); ; {
		written := time.Now()
		if err := a.putLock(ctx, name, purpose); err != nil {
			return written, fmt.Errorf("cannot write to the location: %w", err)
		}
		other, err := a.conflict(ctx, name, purpose, seen)
		if err == nil && time.Since(written) > lockExpiry/2 && time.Since(began) < lockWait {
			continue // An outage has used up much of the lock's time.
		}
		if err != nil || other == "" {
			return written, err
		}
		a.unlock(ctx, name) // The other may be waiting for this one.
		if a.hurried {
			return written, errorOf(ErrRefused, "%s is using %s", holders[other], a.Location)
		}
		if pause.First() {
			a.notify("waiting for %s on %s; if it was killed, its lock expires within %v", holders[other], a.Location, lockExpiry)
		}
		if time.Since(began) > lockWait {
			return written, errorOf(ErrRefused, "%s has been using %s for over %v", holders[other], a.Location, lockWait)
		}
		if !pause.Sleep(ctx) {
			return written, ctx.Err()
		}
	}
}

// putLock writes a lock. A reader can do without one, so it does not wait out a location that only serves reads.
func (a *Archive) putLock(ctx context.Context, name, purpose string) error {
	if purpose == reading {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lockMargin)
		defer cancel()
	}
	return a.Location.Put(ctx, name, nil)
}

// sighting says since when, by this process's own count, a lock has borne a time.
type sighting struct{ modified, since time.Time }

// conflict returns the purpose of a lock that stands in the way of one, if there is any. It removes those that have expired.
func (a *Archive) conflict(ctx context.Context, name, purpose string, seen map[string]sighting) (other string, err error) {
	var locks []Object
	var now time.Time // by the clock of the location
	err = a.Location.List(ctx, lockDir, func(o Object) error {
		if o.Name == name {
			now = o.Modified
		} else if !strings.HasSuffix(o.Name, unfinished) {
			locks = append(locks, o)
		}
		return nil
	})
	if err == nil && now.IsZero() {
		err = fmt.Errorf("%s does not list a file that was just written, so it is not safe for backups", a.Location)
	}
	if err != nil {
		return "", err
	}
	for _, o := range locks {
		if s, ok := seen[o.Name]; !ok || !s.modified.Equal(o.Modified) {
			seen[o.Name] = sighting{o.Modified, time.Now()}
		}
		switch theirs, _, _ := strings.Cut(path.Base(o.Name), "-"); {
		case theirs != creating && theirs != pruning && theirs != reading:
		// A lock from a clock that was ahead expires by not being renewed.
		case max(now.Sub(o.Modified), time.Since(seen[o.Name].since)) > lockExpiry:
			a.unlock(ctx, o.Name)
		case theirs == reading && o.Modified.Sub(now) <= lockExpiry:
		case theirs == pruning || purpose == pruning:
			other = theirs
		}
	}
	return other, nil
}

func (a *Archive) unlock(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockRenewal)
	defer cancel()
	_ = a.Location.Delete(ctx, name) // Otherwise it expires.
}

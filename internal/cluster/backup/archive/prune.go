package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Pruned is the outcome of a prune.
type Pruned struct {
	Kept, Removed []Entry
	// Files and Bytes count the files that no backup needed any more.
	Files, Bytes int64
}

// Prune removes backups, and then the files that no other backup needs. With dryRun, it only reports them.
func (a *Archive) Prune(ctx context.Context, r Retention, dryRun bool) (p Pruned, err error) {
	prune := func(ctx context.Context, held func() error) error {
		all, err := a.List(ctx)
		if err != nil {
			return err
		}
		if r.reading, err = a.beingRead(ctx, dryRun); err != nil {
			return err
		}
		for _, id := range r.Remove {
			if slices.Contains(r.reading, id) {
				return errorOf(ErrRefused, "nothing was removed, because backup %s is being read; if that command was killed, its lock expires within %v", id, lockExpiry)
			}
			if !slices.ContainsFunc(all, func(e Entry) bool { return e.ID == id }) {
				return errorOf(ErrNotFound, "%s has no backup %.80q", a.Location, id)
			}
		}
		for _, id := range r.reading {
			a.notify("backup %s is being read, so it stays", id)
		}
		if since, leapt := r.since(plausibleTimes(all, r.Now)); leapt {
			a.notify("the clock is far ahead of the backups and may be wrong; those since %s stay until two new ones agree with it", since.UTC().Format(time.RFC3339))
		}
		p = Pruned{}
		p.Kept, p.Removed = r.split(all)
		garbage, err := a.garbage(ctx, p.Kept)
		if err == nil {
			err = a.verifySuccessors(ctx, r, p, Stores(all))
		}
		if err != nil {
			return err
		}
		// Manifests go first, so that an interrupted prune leaves no backup without its files.
		var names []string
		for _, e := range p.Removed {
			names = append(names, manifestPath(e.ID))
		}
		for _, o := range garbage {
			names, p.Files, p.Bytes = append(names, o.Name), p.Files+1, p.Bytes+o.Size
		}
		for _, name := range names {
			if err = held(); err == nil && !dryRun {
				err = a.Location.Delete(ctx, name)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	// A lock would create a directory whose name was mistyped.
	if _, err = a.List(ctx); err != nil {
		return p, err
	}
	if dryRun {
		err = prune(ctx, func() error { return nil })
	} else if err = a.locked(ctx, pruning, prune); errors.Is(err, errLockLost) && len(r.Remove) == 0 {
		a.notify("starting again: %v", err)
		err = a.locked(ctx, pruning, prune)
	}
	return p, err
}

// reclaimTime bounds the clearing up after a backup that has failed.
const reclaimTime = 2 * time.Minute

// reclaim deletes the files that no backup needs, and returns their size.
func (a *Archive) reclaim(ctx context.Context) int64 {
	ctx, cancel := context.WithTimeout(ctx, reclaimTime)
	defer cancel()
	p, err := (&Archive{Location: a.Location, Key: a.Key, hurried: true}).Prune(ctx, Retention{}, false)
	if err != nil {
		a.notify("the files of the failed backup stay until a \"backup prune\" succeeds: %v", err)
		return 0
	}
	return p.Bytes
}

// verifySuccessors reads the newest backup of each store that loses others to the retention rules.
func (a *Archive) verifySuccessors(ctx context.Context, r Retention, p Pruned, stores map[string]*Manifest) error {
	losing := map[*Manifest]bool{}
	for _, e := range p.Removed {
		if !slices.Contains(r.Remove, e.ID) {
			losing[stores[e.Manifest.Origin()]] = true
		}
	}
	for _, e := range slices.Backward(p.Kept) {
		if e.Manifest == nil || !losing[stores[e.Manifest.Origin()]] {
			continue
		}
		delete(losing, stores[e.Manifest.Origin()])
		key := a.Key
		if !e.Manifest.Encrypted() {
			key = nil
		}
		if err := a.read(ctx, key, e.Manifest, func([]byte) error { return nil }); errors.Is(err, ErrDamaged) {
			return keptDamaged(err, e.ID)
		} else if err != nil {
			return fmt.Errorf("nothing was removed, because the newest backup cannot be verified: %w", err)
		}
	}
	return nil
}

func keptDamaged(err error, ids ...string) error {
	return fmt.Errorf("nothing was removed, because %w; to remove what is damaged, add to this command: %s", err, strings.Join(ids, " "))
}

// dataFile matches what this package writes below dataDir, and nothing that a user may have put there. Its group is the key's ID.
var dataFile = regexp.MustCompile(`^data/(plain|[0-9a-f]{16})/[0-9a-f]{2}/[0-9a-f]{64}(\.\d+\.tmp)?$`)

// garbage returns the files that none of some backups needs. It fails if one of those is incomplete, because a backup that
// would be removed may then be the last good one. A damaged manifest counts for no rule, so it is passed over unless it is the newest.
func (a *Archive) garbage(ctx context.Context, kept []Entry) (garbage []Object, err error) {
	files := map[string]Object{}
	err = a.Location.List(ctx, dataDir, func(o Object) error {
		if dataFile.MatchString(o.Name) {
			files[o.Name] = o
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	needed, unreadable := map[string]bool{}, map[string]bool{}
	var broken []string
	var firstDamage error
	var lost []string
	for i, e := range kept {
		err := e.Err
		switch m := e.Manifest; {
		case errors.Is(err, ErrDamaged) && i < len(kept)-1:
			a.notify("warning: %v; it stays, with the files that are older than the damage, until you add to this command: %s", err, e.ID)
			lost = append(lost, manifestPath(e.ID))
			err = nil
		case err != nil:
		case !m.Encrypted():
			err = a.mark(ctx, nil, m, files, needed)
		case m.Key == a.Key.ID():
			err = a.mark(ctx, a.Key, m, files, needed)
		case !unreadable[m.Key]:
			unreadable[m.Key] = true
			a.notify("the files of key %.16s stay until all its backups are removed, or a prune has that key", m.Key)
		}
		if errors.Is(err, ErrDamaged) {
			broken, firstDamage = append(broken, e.ID), cmp.Or(firstDamage, err)
		} else if err != nil {
			return nil, err
		}
	}
	if len(broken) > 0 {
		return nil, keptDamaged(firstDamage, broken...)
	}
	// A damaged manifest may be put back from a copy, and does not say which files it needs.
	spared, err := a.lastChange(ctx, lost)
	if err != nil {
		return nil, err
	}
	for name, o := range files {
		if !needed[name] && (lost == nil || o.Modified.After(spared)) && !unreadable[dataFile.FindStringSubmatch(name)[1]] {
			garbage = append(garbage, o)
		}
	}
	return garbage, nil
}

// lastChange returns when the last of some manifests was changed, by the clock of the location.
func (a *Archive) lastChange(ctx context.Context, names []string) (last time.Time, err error) {
	if len(names) == 0 {
		return last, nil
	}
	err = a.Location.List(ctx, manifestDir, func(o Object) error {
		if slices.Contains(names, o.Name) && o.Modified.After(last) {
			last = o.Modified
		}
		return nil
	})
	return last, err
}

// mark adds the files of a backup to needed, and checks that they exist.
func (a *Archive) mark(ctx context.Context, key *Key, m *Manifest, files map[string]Object, needed map[string]bool) error {
	if err := authenticate(m, key); err != nil {
		return err
	}
	need := func(blobs []Blob) error {
		for _, b := range blobs {
			if !b.valid() {
				return errorOf(ErrDamaged, "it refers to a file in an invalid way")
			}
			if _, ok := files[b.path(key)]; !ok {
				return errorOf(ErrDamaged, "%s is missing", b.path(key))
			}
			needed[b.path(key)] = true
		}
		return nil
	}
	for p, err := range a.parts(ctx, key, m) {
		if err := cmp.Or(err, need(p.Blobs)); err != nil {
			return damaged(m.ID, err)
		}
	}
	return damaged(m.ID, need(m.Index))
}

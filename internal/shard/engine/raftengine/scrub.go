package raftengine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// scrubBytes is how much one call of VerifyFiles reads of the rows and of the log each, or up to one table more.
	scrubBytes = 64 << 20
	// scrubPause is the shortest pause that is worth a timer.
	scrubPause = 10 * time.Millisecond
	// reportTime is how long a member continues after it has found a damaged table. Its failure ends the
	// process, and whoever asked for the check should get the answer first. Nothing wrong is served
	// meanwhile, since reads verify their blocks too.
	reportTime = time.Second
)

// VerifyFiles verifies the tables of the rows and of the newest snapshot, and then
// those of the log. It goes from the newest table to the oldest, so that it ends however fast new ones are written.
func (e *Engine) VerifyFiles(ctx context.Context, from, rate uint64) (v engine.Verified, err error) {
	if v.RowsDamage = e.damageNow(); v.RowsDamage != "" {
		return v, nil
	}
	dir, live, err := e.liveTables()
	if err != nil {
		return v, err
	}
	snapshot, kept, err := e.snaps.tables()
	if err != nil {
		return v, err
	}
	began, read := time.Now(), 0
	pace := func(bytes int) error {
		if read += bytes; rate > 0 {
			if ahead := time.Duration(float64(read)/float64(rate)*float64(time.Second)) - time.Since(began); ahead >= scrubPause {
				pace.Sleep(ctx, ahead)
			}
		}
		return ctx.Err()
	}
	if from&sideCursor != 0 {
		return e.verifySides(v, from&^sideCursor, pace)
	}
	all := slices.Concat(live, kept)
	slices.Sort(all)
	for _, n := range slices.Backward(slices.Compact(all)) {
		if from > 0 && n > from {
			continue
		}
		if read >= scrubBytes {
			v.Next = n
			return v, nil
		}
		path := e.fs.PathJoin(snapshot, tableName(n))
		if slices.Contains(live, n) {
			if v.RowsDamage, err = e.verifyLive(dir, n, pace); v.RowsDamage != "" || err != nil {
				return v, err
			}
			if sameFile(path, e.fs.PathJoin(dir, tableName(n))) {
				continue
			}
		}
		if !slices.Contains(kept, n) {
			continue
		}
		// The snapshot may have been replaced in the meantime.
		if err := verifyTable(e.fs, path, pace); isDamage(err) {
			v.SnapshotDamage = shorten(err.Error())
			e.replaceSnapshot(err)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return v, err
		}
	}
	return e.verifySides(v, math.MaxUint64, pace)
}

// sameFile reports whether two paths are known to be links to one file.
func sameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// liveTables returns the directory of the rows, and the tables that they use at the moment.
func (e *Engine) liveTables() (dir string, numbers []uint64, err error) {
	if err := e.failure(); err != nil {
		return "", nil, err
	}
	r := e.enter()
	if r == nil {
		return "", nil, errClosed()
	}
	defer r.views.Leave()
	numbers, err = tablesOf(r.db)
	return r.dir, numbers, err
}

// verifyLive verifies a table of the rows. If it is damaged, it says how, and has this member rebuilt.
func (e *Engine) verifyLive(dir string, number uint64, pace func(int) error) (string, error) {
	err := verifyTable(e.fs, e.fs.PathJoin(dir, tableName(number)), pace)
	if errors.Is(err, fs.ErrNotExist) {
		err = damage(err)
	}
	if !isDamage(err) {
		return "", err
	}
	// Nothing keeps a table from being compacted, or the rows from being replaced, while it is read.
	if now, live, err := e.liveTables(); err != nil || now != dir || !slices.Contains(live, number) {
		return "", err
	}
	text := shorten(err.Error())
	e.badTable.Store(&text)
	e.opts.Logger.Error("a table of the rows is damaged", "error", text)
	// The only member would gain nothing by stopping, and can still deliver the tasks in other blocks.
	if e.opts.Transport != nil && e.hasOthers() {
		time.AfterFunc(reportTime, func() {
			if !e.closing.Load() {
				e.fail(fmt.Errorf("rows: %w", err))
			}
		})
	}
	return text, nil
}

// sendFailed handles damage that was found in a file of a snapshot that was being sent. Snapshots share
// tables with the rows, so a new one helps only if the rows do not have the same damage.
func (e *Engine) sendFailed(name string, cause error) {
	number, _ := tableNumber(name)
	// After an error, the next attempt to send a snapshot leads here again.
	if text, err := e.verifyLive(e.rows.Load().dir, number, nil); text == "" && err == nil {
		e.replaceSnapshot(cause)
	}
}

func (e *Engine) replaceSnapshot(cause error) {
	e.opts.Logger.Error("the snapshot is damaged; taking a new one from the rows", "error", cause)
	e.renewSnapshot()
}

// tables returns the directory and the tables of the newest snapshot.
func (s *snapshotStore) tables() (dir string, numbers []uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil {
		return "", nil, nil
	}
	dir = s.fs.PathJoin(s.dir, s.newest.ID, snapshotRows)
	names, err := s.fs.List(dir)
	for _, name := range names {
		if n, ok := tableNumber(name); ok {
			numbers = append(numbers, n)
		}
	}
	return dir, numbers, err
}

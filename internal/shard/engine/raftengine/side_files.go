package raftengine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A replica set heals damaged rows on a majority of its members, but not damaged logs. So an ingested table must not
// stay one file with the log for long. During a move, truncation drops most side files; afterwards the log gets its own
// copies of the rest. Truncating those too would cost a member that was away during the move a whole snapshot.

const (
	// unshareAfter is how long after the last ingested table the copying begins.
	unshareAfter = 5 * time.Second
	// sideCursor marks a position of VerifyFiles as a log index rather than the number of a table.
	sideCursor = 1 << 63
)

// tendSideFiles separates the side files from the rows, and acts on their damage, until the engine stops.
func (e *Engine) tendSideFiles() {
	defer e.background.Done()
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-e.stop
		cancel()
	}()
	// The last run may have ended before it had made its copies.
	quiet := time.NewTimer(0)
	defer quiet.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.linked:
			// A move is still under way, and truncation will probably drop these files before a copy is of use.
			quiet.Reset(e.opts.unshareAfter)
		case <-quiet.C:
			if !e.unshare(ctx) {
				quiet.Reset(e.opts.unshareAfter)
			}
		case err := <-e.badSide:
			e.leaveIfSpared(ctx, err)
		}
	}
}

// unshare gives the log its own copy of each side file, and reports whether it has finished.
func (e *Engine) unshare(ctx context.Context) bool {
	for _, index := range e.wal.Sideloaded() {
		// The copies are only a precaution, so they yield to a new move and never take the last free space.
		if ctx.Err() != nil || e.failure() != nil || len(e.linked) > 0 || e.room.now() != roomAmple {
			return false
		}
		began := time.Now()
		if err := e.wal.Unshare(index); isDamage(err) {
			e.sideDamaged(err)
		} else if err != nil {
			e.opts.Logger.Warn("cannot copy a file that the log shares with the rows; will retry", "error", err)
			return false
		}
		// This leaves the disk to the log's syncs half of the time.
		pace.Sleep(ctx, time.Since(began))
	}
	return true
}

// verifySides verifies the side files of the entries up to from, newest first. It is the last part of VerifyFiles.
func (e *Engine) verifySides(v engine.Verified, from uint64, pace func(int) error) (engine.Verified, error) {
	var indexes []uint64
	if e.wal != nil {
		indexes = e.wal.Sideloaded()
	}
	read := 0
	for _, index := range slices.Backward(indexes) {
		if index > from {
			continue
		}
		// The cursor is a log index rather than a position in the list, which may change before the next call.
		if read >= scrubBytes {
			v.Next = sideCursor | index
			return v, nil
		}
		n, err := e.wal.VerifySide(index)
		// Damage is a result of the check. An error would only say that the check could not be made.
		if isDamage(err) {
			v.RowsDamage = e.sideDamaged(err)
			return v, nil
		}
		read += n
		if err := errors.Join(err, pace(n)); err != nil {
			return v, err
		}
	}
	e.badTable.Store(nil)
	return v, nil
}

// sideDamaged reports a damaged side file, and returns its description.
func (e *Engine) sideDamaged(err error) string {
	text := shorten(err.Error())
	e.badTable.Store(&text)
	e.opts.Logger.Error("a table in the log is damaged", "error", text)
	select {
	case e.badSide <- err:
	default:
	}
	return text
}

// leaveIfSpared has this member rebuilt if the others can do without it. Otherwise it continues: it could not start again
// with this log, but may never need the damaged entry. The next verification asks again.
func (e *Engine) leaveIfSpared(ctx context.Context, cause error) {
	if e.opts.Transport == nil || !e.hasOthers() || !pace.Sleep(ctx, reportTime) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, e.opts.timeForElections(passOnTries))
	defer cancel()
	// Only another master can spare this member.
	if e.lead.master.Load() != nil {
		if err := e.HandOver(ctx, ""); err != nil {
			e.opts.Logger.Warn("mastership could not be handed over", "error", err)
		}
	}
	if e.askAtStart(ctx) == errSpared && !e.closing.Load() {
		e.fail(fmt.Errorf("log: %w", cause))
	}
}

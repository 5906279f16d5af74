package history

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// firstRecheck and lastRecheck bound how long a result outlasts its last dependent, in nanoseconds.
	firstRecheck, lastRecheck = int64(5 * time.Second), int64(10 * time.Minute)
	// addTime is how long a reader counts although its task cannot be found. It is registered before it is stored.
	addTime = int64(time.Minute)
)

// nextIndex returns the index that a round deals with, given the first time in each.
func nextIndex(first [rows.KeptIndexes]int64, evict bool) int {
	switch {
	case evict && first[rows.ExtraIndex] != 0:
		return rows.ExtraIndex
	case evict && first[rows.BodyIndex] != 0:
		return rows.BodyIndex
	}
	next := rows.ResultIndex
	for index, at := range first {
		if at != 0 && (first[next] == 0 || at < first[next]) {
			next = index
		}
	}
	return next
}

// remainder returns what stays of a task that is due in an index, or nil. needed says that a dependent may still read its result.
func (t *due) remainder(index int, now int64, needed bool) *rows.Kept {
	k := remains{*t.Kept, t.Retention()}
	switch index {
	case rows.BodyIndex:
		k.dropBody()
	case rows.ExtraIndex:
		k.dropExtras(now, needed)
	default:
		if k.r.Has(rows.Unmeasured) && now >= k.CompletedAt+rows.OutcomeWindow {
			k.setSizes(t.journalSize, t.archiveSize)
		}
		if at := t.ResultDue(); at != 0 && at <= now {
			k.endResult(now, needed)
		}
	}
	if !k.HasResult() && !k.Whole() && now >= k.CompletedAt+rows.OutcomeWindow {
		return nil
	}
	k.SetRetention(k.r)
	return &k.Kept
}

// remains is a kept task while it is changed.
type remains struct {
	rows.Kept
	r rows.Retention
}

func (k *remains) dropBody() {
	k.BodyUntil = 0
	k.BodySize = 0
	k.Failures = 0
	k.StartedAt = 0
	k.Worker = ""
	k.Version = ""
	k.r = rows.Retention{Ending: k.r.Ending, Flags: k.r.Flags & rows.ExtraResult}
}

func (k *remains) dropExtras(now int64, needed bool) {
	if k.r.Has(rows.ExtraBody) {
		k.dropBody()
	}
	k.r.Flags &^= rows.MayHaveArchive
	k.r.ArchiveSize = 0
	if k.r.Has(rows.ExtraResult) {
		k.r.Flags &^= rows.ExtraResult | rows.ResultFollowsBody
		k.ResultUntil = min(k.ResultUntil, now)
		k.endResult(now, needed)
	}
}

func (k *remains) setSizes(journal, archive int64) {
	k.r.Flags &^= rows.Unmeasured
	k.r.ArchiveSize = archive
	if k.r.Has(rows.ExtraBody) {
		k.r.JournalSize = journal
	}
}

// endResult deals with a result whose time is over.
func (k *remains) endResult(now int64, needed bool) {
	k.RecheckAt = 0
	switch {
	case needed:
		k.RecheckAt = now + min(max((now-k.ResultUntil)/4, firstRecheck), lastRecheck)
	case k.r.Has(rows.ResultFollowsBody) && k.BodyUntil > now:
		k.r.Flags |= rows.ExtraResult
		k.ResultUntil = k.BodyUntil
	default:
		k.ResultSize = 0
	}
}

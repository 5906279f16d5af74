package bulkrules

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Handled failures and started runs are skipped if the request says so, and otherwise counted.

// spare reports whether it has left out a task that the action could change.
func (r *reader) spare(f *rows.Found) (bool, error) {
	switch r.Action {
	case Cancel, Drop:
		return r.spareStarted(f)
	case Redrive, Move:
		return r.spareHandled(f)
	default:
		return false, nil
	}
}

func (r *reader) spareStarted(f *rows.Found) (bool, error) {
	started, err := handlerrules.Started(r.v, r.uid, &f.StoredTask)
	if err != nil || !started {
		return false, err
	}
	if r.KeepStarted {
		r.Skip(SkipStarted)
	} else {
		r.flag(f)
	}
	return r.KeepStarted, nil
}

func (r *reader) spareHandled(f *rows.Found) (bool, error) {
	if !handlerrules.Concerns(&f.StoredTask) {
		return false, nil
	}
	verdict, err := r.Verdict(r.v, r.uid, f)
	skips := verdict.Skips(r.SkipHandled)
	switch {
	case verdict == handlerrules.Obsolete:
		r.Part.Examined++
	case skips:
		r.Skip(SkipHandled)
	case verdict.Counts(r.SkipHandled):
		r.flag(f)
	}
	// The page is read again when the verdicts are known, and must then end at the same task.
	if skips {
		r.bytes += f.Size + f.ErrorSize
	}
	if skips || r.DryRun {
		r.verdicts++
	}
	return skips, err
}

func (r *reader) flag(f *rows.Found) {
	if r.DryRun {
		r.Part.Flag()
		return
	}
	if r.Flagged == nil {
		r.Flagged = map[uint64]bool{}
	}
	r.Flagged[f.Seq] = true
}

// Takes reports whether the operation changes a task of any partition, judging by the task alone.
func (p *Plan) Takes(f *rows.Found) bool {
	if len(p.IDs) > 0 && !slices.Contains(p.IDs, f.ID) {
		return false
	}
	verdict, err := p.match(f)
	return err == nil && verdict == search.Match && p.skip(f) == NoSkip
}

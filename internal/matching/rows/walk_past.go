package rows

import (
	"cmp"
	"iter"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
)

// What a search reads of a task besides its state and its body. ReadState and ReadHead must have succeeded.

// IsChild reports whether the task has a caller. It needs only ReadHead.
func (e *Entry) IsChild() bool { return BodyHasFlag(e.body, flagCaller) }

func (e *Entry) hasSteps() bool { return BodyHasFlag(e.body, FlagSteps) }

// Headers yields the names and values of the headers.
func (h *Head) Headers() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for r := (Reader{Rest: h.headers}); len(r.Rest) > 0 && !r.Bad; {
			if !yield(r.strBytes(), r.strBytes()) {
				return
			}
		}
	}
}

// Result returns the task's result, or nil if none is kept. It is for a walk only.
func (e *Entry) Result() ([]byte, error) {
	if !e.Kept.HasResult() {
		return nil, nil
	}
	e.w.Effort += lookupEffort + int(e.Kept.ResultSize)/effortBytes
	value, err := GetResult(e.w.v, e.w.m.UID, e.Seq)
	if value == nil {
		return nil, err
	}
	return value.Bytes, err
}

// PastError is the error of an attempt, or the last one of a step, which may have succeeded since.
type PastError struct {
	Type, Text string
	// AtStep says that it is of the entry of the journal with this name.
	AtStep bool
	Step   string
}

// FindPastError returns an error of the task for which wanted is true, or nil. It is for a walk only, and not for a remote view.
func (e *Entry) FindPastError(wanted func(*PastError) bool) (*PastError, error) {
	if found, err := e.findStepError(wanted); found != nil || err != nil {
		return found, err
	}
	attempts, err := e.failedAttempts()
	for _, a := range slices.Backward(attempts) {
		if past := (&PastError{Type: a.ErrorType(), Text: a.Error}); wanted(past) {
			return past, err
		}
	}
	return nil, err
}

func (e *Entry) findStepError(wanted func(*PastError) bool) (found *PastError, _ error) {
	if !e.hasSteps() {
		return nil, nil
	}
	uid := e.w.m.UID
	var bad error
	err := e.w.scan(SpaceJournals, journalKey(uid, e.Seq, partSteps), journalKey(uid, e.Seq, partSteps+1), func(_, value []byte) bool {
		var s Step
		bad = Decode(value, &s)
		if bad != nil || (s.Error.Type == "" && s.Error.Message == "") {
			return bad == nil
		}
		if past := (&PastError{Type: s.Error.Type, Text: s.Error.Message, AtStep: true, Step: s.Name}); wanted(past) {
			found = past
		}
		return found == nil
	})
	return found, cmp.Or(err, bad)
}

// failedAttempts returns all that GetTask shows, the oldest first. Most tasks cost no read.
func (e *Entry) failedAttempts() ([]Attempt, error) {
	w := e.w
	var earlier Archive
	var err error
	if _, moved := e.Head.Header(api.HeaderOriginID); moved {
		w.Effort += 2 * lookupEffort
		earlier, err = e.Earlier(w.v, w.m.UID)
	} else if e.Seq <= w.m.LastArchived {
		w.Effort += lookupEffort
		earlier, err = GetArchive(w.v, w.m.UID, e.Seq)
	}
	if err != nil {
		return nil, err
	}
	task := &e.StoredTask
	if e.Gone {
		task = &StoredTask{Seq: e.Seq, Attempt: e.Kept.Failures}
	}
	last, err := Attempts(w.v, w.m.UID, task)
	all := append(earlier.Attempts, last...)
	w.Effort += len(all) * lookupEffort
	return all, err
}

package handlerrules

import (
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// State is how far a failure handler has come. If several partitions know its ID, the highest state counts.
type State uint8

// The states of a handler.
const (
	Forgotten State = iota // it ended long ago, or its queue was deleted
	Left                   // it was moved, and has arrived in another queue
	Moving                 // it was moved, and may still be in the outbox
	Unknown                // a partition that may have it cannot be read
	Finished               // it was completed or removed
	Unsent                 // it is in the outbox of the partition where its task died
	Unstarted              // it waits or is dead, and can be withdrawn
	Stepped                // it waits or is dead, and has recorded steps
	Running
)

// Gone reports whether the handler can never run again, once all queues have been searched.
func (s State) Gone() bool { return s == Forgotten || s == Left || s == Finished }

// Located reports whether there is no need to look for the handler elsewhere.
func (s State) Located() bool { return s >= Finished }

// Find looks for a handler in one partition. The task is returned without its body.
func Find(v rows.View, uid uint64, id routing.TaskID) (rows.Found, State, error) {
	f, ok, err := rows.FindTask(v, uid, id)
	f.Body = rows.Body{}
	switch {
	case err != nil:
		return f, Unknown, err
	case !ok:
		return f, Forgotten, nil
	case f.Ended == rows.EndingMoved:
		streams, err := rows.Streams(v, uid)
		if slices.ContainsFunc(streams, func(l rows.StoredStream) bool { return l.Tasks }) {
			return f, Moving, err
		}
		return f, Left, err
	case f.Gone:
		return f, Finished, nil
	case f.State == rows.StoredLeased:
		return f, Running, nil
	}
	if stepped, err := hasRecorded(v, uid, &f.StoredTask); stepped || err != nil {
		return f, Stepped, err
	}
	return f, Unstarted, nil
}

// hasRecorded reports whether a task has got past a step or begun a wait. Signals and failed tries of a step do not count.
func hasRecorded(v rows.View, uid uint64, t *rows.StoredTask) (found bool, err error) {
	if !t.Constraints.Has(rows.FlagSteps) {
		return false, nil
	}
	head := &rows.Journal{Seq: t.Seq}
	if _, err := rows.Get(v, uid, head); err != nil || head.Epoch > 0 {
		return true, err
	}
	err = rows.Each(v, uid, &rows.Step{Seq: t.Seq}, &rows.Step{Seq: t.Seq, Number: rows.SeqEnd}, func(s *rows.Step) bool {
		if s.Type == rows.StepRun {
			found = s.State == rows.StepCompleted || s.State == rows.StepAbandoned
		} else {
			found = !s.Type.Sent()
		}
		return !found
	})
	return found, err
}

// Started reports whether a task is a run that is under way, or a child of one.
func Started(v rows.View, uid uint64, t *rows.StoredTask) (bool, error) {
	if t.State == rows.StoredDead {
		return false, nil
	}
	if t.Constraints.Has(rows.FlagGathered) {
		return true, nil
	}
	return hasRecorded(v, uid, t)
}

// Ended is a withdrawal that is over, or has come too late.
type Ended struct {
	*rows.Withdrawal
	// Release is its task, if that waits for no other handler.
	Release *rows.StoredTask
	// Waits is its task, if the handler has just been found to have started. The withdrawal then stays.
	Waits *rows.StoredTask
}

// CalledOff reports for each withdrawal whether its task was removed while it waited for the handler, which then has to go on.
func CalledOff(v rows.View, uid uint64, all []*rows.Withdrawal) ([]bool, error) {
	off := make([]bool, len(all))
	for i, w := range all {
		if w.Started {
			f, err := rows.FindDeferred(v, uid, w.Seq)
			if err != nil {
				return nil, err
			}
			off[i] = f.Gone
		}
	}
	return off, nil
}

// End returns those of some withdrawals that are over, given the state of each one's handler.
func End(v rows.View, uid uint64, all []*rows.Withdrawal, states []State) (ended []Ended, _ error) {
	over := map[uint64]int{}
	for i, w := range all {
		if !states[i].Gone() && states[i] < Stepped {
			continue
		}
		f, err := rows.FindDeferred(v, uid, w.Seq)
		if err != nil {
			return nil, err
		}
		if f.Gone {
			ended = append(ended, Ended{Withdrawal: w}) // Nobody waits for a handler that has started.
			continue
		}
		if !states[i].Gone() {
			if !w.Started && f.Held.Reasons&rows.HeldByHandler != 0 {
				ended = append(ended, Ended{Withdrawal: w, Waits: new(f.StoredTask)})
			}
			continue
		}
		open, err := rows.WithdrawalsOf(v, uid, w.Seq)
		if err != nil {
			return nil, err
		}
		e := Ended{Withdrawal: w}
		over[w.Seq]++
		if over[w.Seq] == len(open) {
			e.Release = new(f.StoredTask)
		}
		ended = append(ended, e)
	}
	return ended, nil
}

// The bounds of the pause between two looks at an unfinished handler.
const (
	ShortestPause = 50 * time.Millisecond
	LongestPause  = 10 * time.Second
)

// Pause returns when to look at an unfinished handler again. now is on the partition's clock.
func Pause(w *rows.Withdrawal, now int64) time.Duration {
	return min(max(time.Duration(now-w.Since)/10, ShortestPause), LongestPause)
}

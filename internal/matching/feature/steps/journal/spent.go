package journal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/base/stepkey"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The waits of a fresh journal have the names of the old ones, so a continuation must not leave them the signals of those.

// fate is what a continuation does with a signal that a wait has been for. The greatest that any wait gives it applies.
type fate int

const (
	late fate = iota + 1
	// stillAwaited is kept: the handler has given up its wait only in order to continue.
	stillAwaited
	received
)

// namedSignals limits those in a warning.
const namedSignals = 5

// discardSpentSignals discards the signals that were meant for the waits among some entries, and warns of those that none has received.
// newNames are those that the waits have in the handler's code, if they are recorded under others.
func (r *Run) discardSpentSignals(entries []*entry, newNames []string) {
	fates := r.fates(entries)
	for _, name := range newNames {
		if signal := r.named(name, true); signal != nil {
			fates[signal] = max(fates[signal], late)
		}
	}
	names := map[fate][]string{}
	for _, signal := range slices.SortedFunc(maps.Keys(fates), byNumber) {
		f := fates[signal]
		if len(names[f]) < namedSignals {
			names[f] = append(names[f], cmp.Or(signal.Signal, signal.Name))
		}
		if f != stillAwaited {
			r.discard(signal)
		}
	}
	if names[stillAwaited] != nil {
		r.warn(fmt.Sprintf("the continuation has kept signals whose waits it ended: %q; later waits will receive them, so send approvals to addresses", names[stillAwaited]))
	}
	if names[late] != nil {
		r.warn(fmt.Sprintf("the continuation has discarded signals that came too late for their waits: %q", names[late]))
	}
}

func (r *Run) fates(entries []*entry) map[*entry]fate {
	fates := map[*entry]fate{}
	last := lastOutcome(entries)
	for _, s := range entries {
		if s.isAnswer() {
			fates[s] = r.fateOfAnswer(s)
		}
		if s.Type != rows.StepReceive {
			continue
		}
		for _, name := range s.signals() {
			if signal := r.named(name, true); signal != nil {
				fates[signal] = max(fates[signal], s.fateOf(signal, last, entries))
			}
		}
	}
	return fates
}

// lastOutcome returns the step that has ended last and was not abandoned, or nil.
func lastOutcome(entries []*entry) (last *entry) {
	for _, s := range entries {
		if s.State != rows.StepAbandoned && s.replay.Order > 0 && (last == nil || s.replay.Order > last.replay.Order) {
			last = s
		}
	}
	return last
}

// fateOf returns what a wait means for a signal that it has been for. last is the lastOutcome.
func (s *entry) fateOf(signal, last *entry, entries []*entry) fate {
	switch {
	case s.took(signal.Name, signal.Value):
		return received
	case s.State != rows.StepAbandoned:
		return late
	case last == nil:
		return stillAwaited
	case last.replay.Order > s.replay.Order: // The handler has gone on without it.
		return late
	case last.ChangedAt < s.StartedAt && s.Attempts > 0: // They have not been open together.
		return stillAwaited
	case last.timedOut() && last.ChangedAt <= signal.StartedAt, last.Type == rows.StepReceive && !last.timedOut():
		return late // A deadline or another signal has decided against it.
	case last.ChangedAt > signal.StartedAt && slices.ContainsFunc(entries, func(other *entry) bool { return other.overtook(s, signal) }):
		return late // The handler could have seen it, so it ignores the loser of a race.
	}
	return stillAwaited
}

// overtook reports whether another wait has ended between the start of one and the arrival of its signal.
func (s *entry) overtook(wait, signal *entry) bool {
	ended := s.Deadline != 0 && s.State != rows.StepAbandoned && s.replay.Order > 0
	return ended && s.ChangedAt >= wait.StartedAt && s.ChangedAt <= signal.StartedAt
}

// timedOut reports whether a step has ended at its deadline.
func (s *entry) timedOut() bool {
	return s.Type == rows.StepSleep || ((s.Type == rows.StepReceive || s.Type == rows.StepNextMessage) && s.Signal == "")
}

// warnOfKeptSignals names those that steps which are about to run again have waited for.
func (r *Run) warnOfKeptSignals(steps []*entry) {
	var names []string
	for _, s := range steps {
		for _, name := range s.signals() {
			if s.Type == rows.StepReceive && len(names) < namedSignals && !slices.Contains(names, name) && r.named(name, true) != nil {
				names = append(names, name)
			}
		}
	}
	if names != nil {
		r.warn(fmt.Sprintf("a redrive has kept the signals %q, which the steps that run again will receive; send approvals to addresses", names))
	}
}

// voidAnswers abandons those whose waits have got other addresses in a redrive, and warns of them.
func (r *Run) voidAnswers() {
	var waits []string
	for _, s := range r.current() {
		if !s.isAnswer() || s.State == rows.StepAbandoned {
			continue
		}
		key, identity, _ := strings.Cut(s.Name, "\n")
		if _, current := r.addressed(stepkey.Address{Key: key, Identity: identity}); !current {
			r.save(s, rows.StepAbandoned)
			waits = append(waits, identity)
		}
	}
	if waits != nil {
		r.warn(fmt.Sprintf("a redrive has voided the answers to %q and their addresses; unless a step that runs again sends new ones, redrive from the step that did",
			waits[:min(len(waits), namedSignals)]))
	}
}

// unreceivedAnswers returns a warning for a task that has ended, or nil.
func (r *Run) unreceivedAnswers() []string {
	if r.state.Sent == 0 {
		return nil
	}
	var waits []string
	for _, s := range r.current() {
		if s.isAnswer() && s.State != rows.StepAbandoned && len(waits) < namedSignals && r.identified(addressee(&s.Step)) == nil {
			waits = append(waits, addressee(&s.Step))
		}
	}
	if waits == nil {
		return nil
	}
	return []string{fmt.Sprintf("no wait has received the answers to %q", waits)}
}

func (r *Run) fateOfAnswer(answer *entry) fate {
	if wait := r.identified(addressee(&answer.Step)); wait != nil && wait.took(answer.Signal, answer.Value) {
		return received
	}
	return late
}

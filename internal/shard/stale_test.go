package shard

import (
	"strings"
	"testing"
	"time"
)

func TestAgainst_deletesOnlyOnProof(t *testing.T) {
	at := func(s State, transfer uint64) Row { return Row{State: s, Transfer: transfer} }
	for name, x := range map[string]struct {
		ours, theirs Row
		want         Verdict
	}{
		"moved away":                   {at(Active, 0), at(Active, 1), Superseded},
		"moved away and on":            {at(Active, 0), at(Sent, 2), Superseded},
		"moved away and back":          {at(Active, 0), at(Absent, 2), Uncontested},
		"the move was completed":       {at(Sending, 1), at(Active, 1), Superseded},
		"has just arrived":             {at(Active, 1), at(Sent, 1), Uncontested},
		"is arriving":                  {at(Receiving, 1), at(Active, 1), Uncontested},
		"will never arrive":            {at(Receiving, 1), at(Active, forcedJump), Superseded},
		"the other has to drop its":    {at(Active, 2), at(Active, 1), Contested},
		"equal numbers":                {at(Active, 0), at(Active, 0), Contested},
		"the other has a later epoch":  {at(Active, 1), at(Active, forcedJump), Contested},
		"sent, and then created again": {at(Sent, 1), at(Active, forcedJump), Contested},
	} {
		if got := x.ours.Against(x.theirs); got != x.want {
			t.Errorf("%s: verdict %d, want %d", name, got, x.want)
		}
	}
}

// restoreWorld is one bucket on two replica sets. The history of a copy has a letter for each write.
type restoreWorld struct {
	live, backup [2]struct {
		Row
		history string
	}
	fenced [2]bool
	clock  int64
}

// next returns the worlds after replica set i is backed up, recovered, or does its next piece of work.
func (w restoreWorld) next(t *testing.T, i int) []restoreWorld {
	w.clock++
	saved, restored, recovered := w, w, w
	saved.backup[i] = w.live[i]
	restored.live[i], restored.fenced[i] = w.backup[i], true
	recovered.fenced[i] = true
	ours, theirs := &w.live[i], &w.live[1-i]
	switch verdict := ours.Against(theirs.Row); {
	case !ours.Owns():
		w.fenced[i] = false
	case !w.fenced[i] && !w.fenced[1-i]:
		if theirs.Owns() {
			t.Fatalf("two owners serve: %+v", w)
		}
		ours.Transfer++
		*theirs, ours.State = *ours, Absent
		theirs.history += string(rune('a' + w.clock))
	case w.fenced[i] && verdict == Superseded:
		if !strings.HasPrefix(theirs.history, ours.history) {
			t.Fatalf("replica set %d deletes writes that the other lacks: %+v", i, w)
		}
		ours.State = Absent
	case w.fenced[i] && verdict == Uncontested:
		ours.Row, w.fenced[i] = ours.resumed(EpochFloor(theirs.Transfer, time.Unix(epochZero+10*w.clock, 0))), false
		ours.history += string(rune('a' + w.clock))
	}
	return []restoreWorld{saved, restored, recovered, w}
}

func TestRestores_inAnyOrderDeleteOnlyAncestorsOfAnotherCopy(t *testing.T) {
	var first restoreWorld
	first.live[0].State, first.backup[0].State = Active, Active
	worlds := map[restoreWorld]bool{first: true}
	for range 8 {
		later := map[restoreWorld]bool{}
		for w := range worlds {
			for _, n := range append(w.next(t, 0), w.next(t, 1)...) {
				later[n] = true
			}
		}
		worlds = later
	}
}

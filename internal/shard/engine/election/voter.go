package election

import (
	"cmp"
	"time"
)

// Voter is a member's part in the rounds of pre-votes that come before every election, except a hand-over. It keeps two
// members that need each other's vote from standing in one term, because a split vote costs a whole election timeout.
//
// A member stands only if it has granted no pre-vote since it asked for its own, and then grants none for that term. For both
// to stand, each would have to answer the other before asking, which cannot be. Of two whose requests cross, the one with the
// longer log goes on, or else the one with the lesser identity.
//
// An election can take many seconds on slow disks, and a second candidate would undo it. So a candidate announces it at once, and
// again at every tick while it can still win. Whoever hears that neither stands nor grants a pre-vote. In a group of more than
// three, two can stand without each other, so a member keeps a pre-vote for one candidate until its announcement should have come.
//
// Every refusal ends with time, so a member whose own requests are lost cannot keep another from being elected.
type Voter struct {
	Self string
	// Timeout is that of an election.
	Timeout time.Duration

	// asked is when this member asked for pre-votes. It is zero once that round is over or void.
	asked time.Time
	// refused says that a voter has refused since this member last asked.
	refused bool
	// term is the last one in which this member stood, and stood is when.
	term  uint64
	stood time.Time
	// deferred is when this member began to refuse candidates that others outdo, after the contact at deferredAfter.
	deferred, deferredAfter time.Time
	// promised is the last request that this member granted, and promisedAt is when it first did.
	promised   Request
	promisedAt time.Time
	// announced is when an election was last announced, by this member or another.
	announced time.Time
}

// Position is the end of a log.
type Position struct{ Term, Index uint64 }

// Request asks for a pre-vote. One for term 0, which every release refuses, announces the election of its candidate instead.
type Request struct {
	Candidate string
	Term      uint64
	Last      Position
}

// State is that of the member that is asked.
type State struct {
	Contact Contact
	// MasterLost says that it has given up on the master of Contact.
	MasterLost bool
	// Busy says that it is storing entries, a term or a vote, or has just stored one of the last two.
	Busy   bool
	Last   Position
	Survey Survey
}

// Ask begins a round of pre-votes.
func (v *Voter) Ask(now time.Time) {
	v.asked = now
	v.refused = false
}

// Refused notes a refusal. The round goes on, since other voters may be slow to answer, but it keeps nobody from standing.
func (v *Voter) Refused() { v.refused = true }

// Announce notes that an election is under way. That voids this member's round.
func (v *Voter) Announce(now time.Time) {
	v.announced = now
	v.asked = time.Time{}
}

// AwaitsElection reports whether an election was announced a moment ago, and no master has been heard since.
func (v *Voter) AwaitsElection(c Contact, now time.Time) bool {
	won := c.Master != "" && c.At.After(v.announced)
	return !won && now.Sub(v.announced) < v.Timeout/2
}

// Overdue reports whether a round that began at asked has waited so long that it goes before no other.
func (v *Voter) Overdue(asked, now time.Time) bool { return now.Sub(asked) >= v.Timeout/2 }

// AskAgain reports whether the round is still open, so that those who have refused may be asked again.
func (v *Voter) AskAgain() bool {
	v.refused = false
	return !v.asked.IsZero()
}

// Finish ends the round, and reports whether this member now stands in the term.
func (v *Voter) Finish(won bool, term uint64, now time.Time) bool {
	stands := won && !v.asked.IsZero()
	v.asked = time.Time{}
	if stands {
		v.Stand(term, now)
	}
	return stands
}

// Stand notes that Raft has begun an election, which in a hand-over it does without a round.
func (v *Voter) Stand(term uint64, now time.Time) {
	v.term = term
	v.stood = now
}

// Stood returns the last term in which this member stood.
func (v *Voter) Stood() uint64 { return v.term }

// Withdraw notes that Raft has not begun the election after all.
func (v *Voter) Withdraw() { v.Stand(0, time.Time{}) }

// Verdict is the answer to a request for a pre-vote, and the reason for a refusal.
type Verdict string

const (
	Granted     Verdict = "granted"
	HasMaster   Verdict = "it has a master"
	OldTerm     Verdict = "the term is over"
	Busy        Verdict = "it is busy with a write"
	ShorterLog  Verdict = "the candidate lacks entries"
	KnowsFitter Verdict = "it knows a fitter member"
	Announced   Verdict = "an election is under way"
	Stands      Verdict = "it stands itself"
	GoesFirst   Verdict = "it goes first"
	Promised    Verdict = "it has promised another"
)

// Answer decides on another member's request, by the rules of a real vote and then by those above.
func (v *Voter) Answer(r Request, s State, now time.Time) Verdict {
	if r.Term == 0 {
		v.Announce(now)
		return Announced
	}
	otherMaster := s.Contact.Master != "" && s.Contact.Master != r.Candidate
	ahead := cmp.Or(cmp.Compare(r.Last.Term, s.Last.Term), cmp.Compare(r.Last.Index, s.Last.Index))
	preferred := ahead > 0 || r.Candidate < v.Self
	if otherMaster {
		s.Survey.Lost = s.Contact.Master
	}
	switch {
	// So a member that was cut off for a while cannot disturb the others when it returns.
	case otherMaster && !s.MasterLost:
		return HasMaster
	case r.Term < s.Contact.Term:
		return OldTerm
	case s.Busy:
		return Busy
	case ahead < 0:
		return ShorterLog
	case v.AwaitsElection(s.Contact, now):
		return Announced
	case s.Survey.Outdone(r.Candidate) && v.defers(s.Contact, now):
		return KnowsFitter
	case r.Term <= v.term && now.Sub(v.stood) < v.Timeout:
		return Stands
	// A round without answers lasts at least a whole timeout, so the other member gets the rest of it.
	case !preferred && !v.asked.IsZero() && !v.refused && !v.Overdue(v.asked, now):
		return GoesFirst
	case s.Survey.voters() > 3 && r.Candidate != v.promised.Candidate && now.Sub(v.promisedAt) < Tick:
		return Promised
	}
	v.asked = time.Time{}
	v.promise(r, now)
	return Granted
}

// promise notes a request that was granted. A candidate that asks again has found no majority, and gets no more time.
func (v *Voter) promise(r Request, now time.Time) {
	if r.Candidate != v.promised.Candidate || r.Term != v.promised.Term {
		v.promised = r
		v.promisedAt = now
	}
}

// defers reports whether this member still waits for a fitter candidate, which may lack entries, or never stand.
func (v *Voter) defers(c Contact, now time.Time) bool {
	if v.deferred.IsZero() || !c.At.Equal(v.deferredAfter) {
		v.deferred = now
		v.deferredAfter = c.At
	}
	return now.Sub(v.deferred) < v.Timeout
}

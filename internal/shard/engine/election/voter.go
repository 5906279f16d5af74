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
// In a group of more than three, two can stand without each other. So a member keeps its first pre-vote of a term for that
// candidate alone, until the request for the vote itself should have come, or the candidate shows that it finds no majority.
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
	// promised is the first request that this member granted in the latest term, and promisedAt is when. That is zero once the
	// promise is void.
	promised   Request
	promisedAt time.Time
	// slowest is the longest sync that the latest answers have reported, and slowestAt is when.
	slowest   time.Duration
	slowestAt time.Time
}

const (
	// syncsPerPromise covers the up to three writes of a candidate, and one sync to spare. Raft stores the candidate's own vote
	// before it asks the members that follow in the configuration.
	syncsPerPromise = 3*SyncsPerWrite + 1
	// longestPromise bounds a promise, in timeouts. The last sync says little of the next if the disk was stalled.
	longestPromise = 5
)

// Position is the end of a log.
type Position struct{ Term, Index uint64 }

// Request asks for a pre-vote.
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
	// Busy says that it is storing a term or a vote, has just done so, or waits for a disk that is stalled.
	Busy   bool
	Last   Position
	Survey Survey
	// SyncTime is how long its last sync took.
	SyncTime time.Duration
}

// Ask begins a round of pre-votes.
func (v *Voter) Ask(now time.Time) {
	v.asked = now
	v.refused = false
}

// Refused notes a refusal. The round goes on, since other voters may be slow to answer, but it keeps nobody from standing.
func (v *Voter) Refused() { v.refused = true }

// Heard notes how long the last sync of a voter that has answered took.
func (v *Voter) Heard(sync time.Duration, now time.Time) {
	if sync >= v.slowest || now.Sub(v.slowestAt) >= v.Timeout {
		v.slowest = sync
		v.slowestAt = now
	}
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

// Stood returns the last term in which this member stood, and when.
func (v *Voter) Stood() (term uint64, at time.Time) { return v.term, v.stood }

// Withdraw notes that Raft has not begun the election after all.
func (v *Voter) Withdraw() { v.Stand(0, time.Time{}) }

// Verdict is the answer to a request for a pre-vote, and the reason for a refusal.
type Verdict string

const (
	Granted     Verdict = "granted"
	HasMaster   Verdict = "it has a master"
	OldTerm     Verdict = "the term is over"
	Busy        Verdict = "it is busy with a vote"
	ShorterLog  Verdict = "the candidate lacks entries"
	KnowsFitter Verdict = "it knows a fitter member"
	Stands      Verdict = "it stands itself"
	GoesFirst   Verdict = "it goes first"
	Promised    Verdict = "it has promised another"
)

// Answer decides on another member's request, by the rules of a real vote and then by those above.
func (v *Voter) Answer(r Request, s State, now time.Time) Verdict {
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
	case s.Survey.Outdone(r.Candidate) && v.defers(s.Contact, now):
		return KnowsFitter
	case r.Term <= v.term && now.Sub(v.stood) < v.Timeout:
		return Stands
	// A round without answers lasts at least a whole timeout, so the other member gets the rest of it.
	case !preferred && !v.asked.IsZero() && !v.refused && !v.Overdue(v.asked, now):
		return GoesFirst
	case v.awaitsAnother(r, s, now):
		return Promised
	}
	v.asked = time.Time{}
	v.promise(r, now)
	return Granted
}

// promise notes a request that was granted.
func (v *Voter) promise(r Request, now time.Time) {
	switch {
	case r.Term > v.promised.Term:
		v.promised = r
		v.promisedAt = now
	// Members that have each promised another would otherwise wait for each other.
	case r.Candidate == v.promised.Candidate && now.Sub(v.promisedAt) >= v.Timeout:
		v.promisedAt = time.Time{}
	}
}

// awaitsAnother reports whether another candidate may still be storing its term and its own vote. Disks are taken to be alike.
func (v *Voter) awaitsAnother(r Request, s State, now time.Time) bool {
	storing := min(Tick+syncsPerPromise*s.SyncTime, longestPromise*v.Timeout)
	// A member that has heard of that term from the candidate itself asks for the next one, and would undo the election.
	contested := r.Term == v.promised.Term || r.Term > v.promised.Term && s.Contact.Term < v.promised.Term
	return s.Survey.voters() > 3 && contested && r.Candidate != v.promised.Candidate && now.Sub(v.promisedAt) < storing
}

// defers reports whether this member still waits for a fitter candidate, which may lack entries, or never stand.
func (v *Voter) defers(c Contact, now time.Time) bool {
	if v.deferred.IsZero() || !c.At.Equal(v.deferredAfter) {
		v.deferred = now
		v.deferredAfter = c.At
	}
	return now.Sub(v.deferred) < v.Timeout || v.awaitsSlowVoters(c, now)
}

// awaitsSlowVoters reports whether the votes for this member may still be on their way to the disks.
func (v *Voter) awaitsSlowVoters(c Contact, now time.Time) bool {
	return c.Term == v.term && now.Sub(v.stood) < min(syncsPerElection*v.slowest, LongestTimeout(v.Timeout))
}

package election

import "time"

const (
	// SyncsPerWrite is what one write of a term or a vote takes: a sync of the file, and one of its directory.
	SyncsPerWrite = 2
	// syncsPerElection covers the writes of the candidate and of a voter, and one to spare. Each has two, or three before 0.6.
	syncsPerElection = 7 * SyncsPerWrite
	// maxDoublings bounds the election timeout, and so the wait for the next election once a fault has passed.
	maxDoublings = 4
)

// Pace decides how long an election may take. The candidate and then each voter sync a term and a vote, so
// on a slow disk or a busy machine a fixed timeout would end every election before its votes arrive.
//
// Only terms count. A member that is cut off loses its pre-votes, stays in its term, and keeps its timeout.
type Pace struct {
	// settled is the last term that had a master, or the one in which this member started.
	settled   uint64
	doublings uint64
	// voters is the longest sync of those whose pre-votes have made this member stand, until there is a master.
	voters time.Duration
	// refusals counts the voters that have not voted for this member in term, and lost says that the rest are too few.
	term     uint64
	refusals int
	lost     bool
	// asked is the last term in which the voters were asked for their syncs.
	asked uint64
}

// LongestTimeout is the most that a Pace makes of an election timeout.
func LongestTimeout(base time.Duration) time.Duration { return base << maxDoublings }

// NewPace returns the pace of a member that starts in a term.
func NewPace(term uint64) Pace { return Pace{settled: term} }

// Observe notes the state of Raft, and reports whether yet another election has failed and prolonged the timeout.
func (p *Pace) Observe(term uint64, hasMaster bool) (keepsFailing bool) {
	// The old master's name may outlast its term's last pre-votes.
	if hasMaster && term > p.settled {
		p.settled = term
		p.voters = 0
	}
	p.lost = p.lost && term == p.term && !hasMaster
	before := p.doublings
	// One split vote is normal, and is repeated as fast as ever.
	p.doublings = min(max(term-p.settled, 1)-1, maxDoublings)
	return p.doublings != before && p.doublings > 1
}

// Expect notes the longest sync of the voters that the next election needs.
func (p *Pace) Expect(sync time.Duration) {
	p.voters = sync
	p.lost = false
}

// Refused notes that one of the other voters has refused its vote in a term, or that the request has failed.
func (p *Pace) Refused(term uint64, others int) {
	if term < p.term {
		return
	}
	if term > p.term {
		p.term = term
		p.refusals = 0
	}
	p.refusals++
	p.lost = others-p.refusals < (others+1)/2
}

// ShouldAsk reports, once in a term, that the voters should be asked how long their syncs take. The candidate of a hand-over
// has had no pre-votes to tell it, and would give up on a slow voter whose vote is on its way.
func (p *Pace) ShouldAsk(term uint64, waited, base time.Duration) bool {
	if p.voters > 0 || p.lost || p.asked >= term || waited < base/2 {
		return false
	}
	p.asked = term
	return true
}

// Reported notes the answer of one voter to that question.
func (p *Pace) Reported(sync time.Duration) { p.voters = max(p.voters, sync) }

// Timeout returns how long an election may take on a disk whose last sync took that long. One that is lost gets no more time.
func (p *Pace) Timeout(base, sync time.Duration) time.Duration {
	if p.lost {
		return base
	}
	doublings := p.doublings
	for doublings < maxDoublings && base<<doublings < syncsPerElection*max(sync, p.voters) {
		doublings++
	}
	return base << doublings
}

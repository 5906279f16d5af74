package election

import (
	"slices"
	"time"
)

const (
	// SyncsPerWrite is what one write of a term or a vote takes: a sync of the file, and one of its directory.
	SyncsPerWrite = 2
	// syncsPerElection covers the writes of the candidate and of a voter, and one to spare. Each has two, or three before 0.6.
	syncsPerElection = 7 * SyncsPerWrite
	// maxDoublings bounds the election timeout, and so the wait for the next election once a fault has passed.
	maxDoublings = 4
	// longestWrite bounds, in timeouts, how long others wait for a candidate's write. The last sync says little of the next if the
	// disk was stalled.
	longestWrite = 5
)

// Pace decides how long an election may take. The candidate and then each voter sync a term and a vote, so
// on a slow disk or a busy machine a fixed timeout would end every election before its votes arrive.
//
// Only terms count. A member that is cut off loses its pre-votes, stays in its term, and keeps its timeout.
type Pace struct {
	// settled is the last term that had a master, or the one in which this member started.
	settled   uint64
	doublings uint64
	// voters is the longest sync that the voters of this member's election have reported, until there is a master.
	voters time.Duration
	// refusals counts the voters that have not voted for this member in term, and lost says that the rest are too few, or
	// that this member has given up.
	term     uint64
	refusals int
	lost     bool
	// stalled has the voters whose disks have stalled in term, and doubtful says that the election cannot be won without them.
	stalled  []string
	doubtful bool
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
	p.doubtful = p.doubtful && term == p.term && !hasMaster
	before := p.doublings
	// One split vote is normal, and is repeated as fast as ever.
	p.doublings = min(max(term-p.settled, 1)-1, maxDoublings)
	return p.doublings != before && p.doublings > 1
}

// Expect notes the longest sync of the voters that the next election needs.
func (p *Pace) Expect(sync time.Duration) {
	p.voters = sync
	p.lost = false
	p.doubtful = false
}

// Refused notes that one of the other voters has refused its vote in a term, or that the request has failed.
func (p *Pace) Refused(term uint64, others int) {
	if p.enter(term) {
		p.refusals++
		p.count(others)
	}
}

// Stalled notes that the disk of one of the other voters has stalled in a term. Its vote still gets its time, since the disk may
// only be very slow, and there may be no majority without it.
func (p *Pace) Stalled(term uint64, voter string, others int) {
	if p.enter(term) && !slices.Contains(p.stalled, voter) {
		p.stalled = append(p.stalled, voter)
		p.count(others)
	}
}

// enter begins the count of a later term, and reports whether term is the one that is counted.
func (p *Pace) enter(term uint64) bool {
	if term > p.term {
		p.term = term
		p.refusals = 0
		p.lost = false
		p.stalled = nil
	}
	return term == p.term
}

func (p *Pace) count(others int) {
	spare := others - (others+1)/2
	p.lost = p.lost || p.refusals > spare
	p.doubtful = p.refusals+len(p.stalled) > spare
}

// Doubts reports whether the election waits for a stalled disk. Raft asks each voter once, so one that has refused, or could not be
// reached, may be ready for the next term. The candidate therefore asks for pre-votes meanwhile.
func (p *Pace) Doubts() bool { return p.doubtful && !p.lost }

// GiveUp notes that a candidate in doubt has found a majority for the next term.
func (p *Pace) GiveUp() { p.lost = p.lost || p.doubtful }

// CanWin reports whether a candidate should keep the others waiting, if its write in progress has lasted that long.
func (p *Pace) CanWin(base, sync, writing time.Duration) bool {
	return !p.doubtful && writing <= min(base+2*SyncsPerWrite*sync, longestWrite*base)
}

// Reported notes the sync in a voter's answer to an announcement. Its disk may have turned slow since the pre-votes, and the
// candidate of a hand-over has had none.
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

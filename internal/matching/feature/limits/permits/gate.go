package permits

import (
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/asks"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/retry"
)

const (
	// permitTime is how long a permit waits for a poll. No other question is asked meanwhile.
	permitTime = int64(300 * time.Millisecond)
	// reviewPause is the least time between two looks at the tasks while they wait in line, or while there is nothing to ask.
	reviewPause = int64(10 * time.Millisecond)
	// reportEvery is how often a partition with running tasks or backoffs asks anyway.
	reportEvery = int64(time.Second)
	never       = math.MaxInt64
)

var errorPauses = retry.Doubling(50*time.Millisecond, 500*time.Millisecond)

// Gate has what a partition knows of the limit of its queue. All times are in nanoseconds of the monotonic clock.
type Gate struct {
	// Name is that of the limit, or empty for the queue's own breaker.
	Name  string
	terms *asks.Terms // nil until the first answer
	// last is the last answer.
	last *asks.Answer

	serial, answered uint64
	// sent is the question that is under way, or nil, and sentAt the time of the last one.
	sent   *asks.Question
	sentAt int64
	// wants are those of the last question. waiting is the fingerprint of those that are in line, or 0.
	wants   []*Permit
	waiting uint64
	// askAt is when to ask for them again. No question is asked before notBefore, and skipped says that one may have been due.
	askAt, notBefore int64
	skipped          bool
	errorPause       time.Duration

	// permits have been granted, and last until permitsUntil.
	permits      []*Permit
	permitsUntil int64
	// What the next question reports. unsettled says that the last answer had grants.
	unsettled   bool
	unused      []int32
	running     int
	corrections []*asks.Correction
	outcomes    []*asks.Outcome

	visitors []Taker
	takes    []*Take
	// ended are the takes that have their results.
	ended []*Take
	// riders counts the leases that share a request with another one.
	riders int
	// reserves has what the next start of a task takes beyond its own cost, by its sequence number.
	reserves map[uint64]Cost
	// fruitless counts the runs of a task; see maxFruitlessRuns.
	fruitless map[uint64]int
	backoffs  backoffs
}

// Permit is a request that is wanted or granted: the start of some tasks, or a further call.
type Permit struct {
	Tasks []*ready.Task
	// Batch says that it needs a poll which passes tasks of this kind to one call.
	Batch bool
	Kind  string

	take   *Take
	want   *asks.Want
	bodies [][]byte // of the tasks, when their costs were read
	// bytes and sums add up their sizes and their costs. counted has a bit for each rate of which one has taken the 1 of the request.
	bytes   int
	sums    []float64
	counted uint8
	// These are set by the grant.
	grant int32
	epoch int64
	probe bool
	rates []string
}

// Unchanged reports whether a task of the permit still has the body whose cost was granted.
func (p *Permit) Unchanged(i int) bool { return &p.Tasks[i].Body[0] == &p.bodies[i][0] }

// Permits returns those that wait for a poll. The list is valid until one is used or returned.
func (g *Gate) Permits() []*Permit { return g.permits }

// Return gives a permit back.
func (g *Gate) Return(p *Permit) {
	g.unused = append(g.unused, p.grant)
	g.drop(p)
}

func (g *Gate) drop(p *Permit) {
	g.permits = slices.DeleteFunc(g.permits, func(other *Permit) bool { return other == p })
}

// Tick ends the permits and the takes whose time is over.
func (g *Gate) Tick(now int64) {
	for len(g.permits) > 0 && now >= g.permitsUntil {
		p := g.permits[0]
		g.visitors = slices.DeleteFunc(g.visitors, func(t Taker) bool { return t.Suits(p) }) // They are busy or gone.
		g.Return(p)
	}
	for _, t := range slices.Clone(g.takes) {
		if now >= t.Until {
			g.refuse(t)
		}
	}
}

// CountsRunning reports whether the number of running tasks may keep others from starting.
func (g *Gate) CountsRunning() bool { return g.terms.GetHasConcurrency() || g.last.GetRecovering() }

// Waiting reports whether tasks wait for the limit although there are workers.
func (g *Gate) Waiting() bool { return g.waiting != 0 || (g.terms == nil && g.errorPause > 0) }

// Expecting reports whether permits may come in a moment that have not been refused yet.
func (g *Gate) Expecting() bool {
	if g.errorPause > 0 {
		return false
	}
	return (g.sent != nil && (g.terms == nil || len(g.wants) > 0)) || (g.waiting == 0 && len(g.permits) == 0 && g.skipped)
}

// Postpone notes that Next cannot be called in this turn.
func (g *Gate) Postpone() { g.skipped = true }

// Next returns the question to ask now, or nil. Its caller adds the names of the limit and the partition, and calls Answered.
func (g *Gate) Next(s *Situation) *asks.Question {
	if g.skipped = g.sent != nil || len(g.permits) > 0 || s.Now < g.notBefore; g.skipped {
		return nil
	}
	wants, room := g.collect(s)
	running := s.Leases - g.riders
	news := g.unsettled || len(g.corrections)+len(g.outcomes) > 0 || (running != g.running && (g.CountsRunning() || running == 0))
	switch {
	case g.terms == nil && (s.Ready.Len() > 0 || running > 0):
	case news, fingerprint(wants, room) != g.waiting:
	case s.Now >= g.askAt && (len(wants) > 0 || running > 0 || g.backoffs.len() > 0):
	default:
		if g.waiting != 0 {
			g.notBefore = s.Now + reviewPause
		}
		return nil
	}
	g.serial++
	g.sent = &asks.Question{
		Serial: g.serial, Answered: g.answered, Unused: g.unused, Running: int32(running), Corrections: g.corrections, Outcomes: g.outcomes,
		Version: g.terms.GetVersion(), Room: int32(room),
	}
	for _, w := range wants {
		g.sent.Wants = append(g.sent.Wants, w.want)
	}
	g.sentAt = s.Now
	g.wants = wants
	g.running = running
	g.corrections = nil
	g.outcomes = nil
	return g.sent
}

// Answered takes the answer to the question, which is nil after an error. It returns the tasks whose backoff is to end.
func (g *Gate) Answered(now int64, answer *asks.Answer) []Backoff {
	sent, wants := g.sent, g.wants
	g.sent = nil
	g.wants = nil
	if answer == nil {
		g.failed(now, sent, wants)
		return nil
	}
	g.last = answer
	g.answered = sent.Serial
	g.unused = nil
	g.errorPause = 0
	g.unsettled = len(answer.Grants) > 0
	g.permitsUntil = min(now+permitTime, g.sentAt+int64(allowance.LoanTime))
	g.waiting = 0
	g.askAt = now + reportEvery
	switch {
	case answer.Terms != nil:
		g.terms = answer.Terms
	case !g.unsettled && len(wants) > 0:
		g.waiting = fingerprint(wants, int(sent.Room))
		g.askAt = now + answer.Wait
		g.notBefore = now + reviewPause
	}
	for i, grant := range answer.Grants {
		g.granted(now, wants[grant.Want], int32(i), grant)
	}
	for _, i := range answer.Refused {
		g.refuse(wants[i].take)
	}
	return g.backoffs.review(now, g.sentAt, answer)
}

// failed repeats only the corrections that raise a cost. The limit's owner may have got the others, and twice would be too much.
func (g *Gate) failed(now int64, sent *asks.Question, wants []*Permit) {
	for _, c := range sent.Corrections {
		if raised := Cost(c.More).beyond(nil); len(raised) > 0 {
			g.addCorrection(&asks.Correction{Flow: c.Flow, More: raised})
		}
	}
	g.errorPause = errorPauses.After(g.errorPause)
	g.notBefore = now + int64(g.errorPause)
	g.askAt = g.notBefore
	g.running = -1
	g.waiting = fingerprint(wants, int(sent.Room))
}

func (g *Gate) granted(now int64, p *Permit, index int32, grant *asks.Grant) {
	p.grant = index
	p.epoch = g.last.GetEpoch()
	p.probe = grant.Probe
	p.rates = g.terms.GetRates()
	switch {
	case now >= g.permitsUntil, p.take != nil && !slices.Contains(g.takes, p.take):
		g.unused = append(g.unused, index)
	case p.take != nil:
		g.allow(now, p.take)
	default:
		p.Tasks = p.Tasks[:grant.Tasks]
		g.permits = append(g.permits, p)
	}
}

// Wake returns when Tick or Next has something to do without an event.
func (g *Gate) Wake() int64 {
	at := int64(never)
	for _, t := range g.takes {
		at = min(at, t.Until)
	}
	switch {
	case g.sent != nil:
		return at
	case len(g.permits) > 0:
		return min(at, g.permitsUntil)
	case g.skipped:
		return min(at, g.notBefore)
	case g.waiting != 0 || g.running != 0 || g.backoffs.len() > 0:
		return min(at, max(g.askAt, g.notBefore))
	}
	return at
}

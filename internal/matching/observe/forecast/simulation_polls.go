package forecast

import (
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Partitions take turns, with two exceptions, which priorities make the rule. Every other poll goes to a partition that is
// behind (package fanout). And the root passes its polls on to a partition that offers it a more urgent or older task
// (package partition).

// These are the defaults of partition.Forwarding, in seconds.
const (
	pollerAbsence = 0.2
	olderBy       = 1
)

// polls is what decides where the next poll goes.
type polls struct {
	turn float64 // the virtual time of the partitions' turns
	// at is the partition whose turn the present poll uses, or nil if it goes to one that is behind.
	at *part
	// heads records what the last poll of each partition saw. It is nil if there is only one partition.
	heads []routing.Head
	// favoured is true if the last poll went to a partition that is behind, and helped is the last one that was.
	favoured bool
	helped   int32
	// limited is true if polls were left waiting when no more tasks could start.
	limited bool
}

// offer describes the oldest of the most urgent tasks of a partition. The zero value stands for none.
type offer struct {
	priority uint8
	from     float64
}

// before reports whether an offer has tasks that are more urgent than those of another, or older by some seconds.
func (o offer) before(other offer, by float64) bool {
	return o.priority != 0 && (other.priority == 0 || o.priority < other.priority || o.priority == other.priority && o.from+by < other.from)
}

func (s *simulation) beginPolls() {
	if len(s.parts) == 1 {
		return
	}
	s.polls.favoured, s.polls.helped = s.trial%2 == 0, int32(s.trial%len(s.parts))
	// A partition starts with an offer only if it is polled rarely enough to make one.
	gap := s.w.runTime * float64(len(s.parts)) / s.w.places
	for _, p := range s.parts {
		s.polls.heads, p.polledAt = append(s.polls.heads, s.headOf(p)), -min(gap, math.MaxInt32)
	}
}

// oldestOf returns the oldest of the most urgent tasks of a partition.
func (s *simulation) oldestOf(p *part) (best offer) {
	for _, f := range p.flows {
		if len(f.ready) > 0 && f.limit.next() <= s.now {
			if o := (offer{max(f.priority, 1), f.ready[0].From}); o.before(best, 0) {
				best = o
			}
		}
	}
	return best
}

func (s *simulation) seen(o offer) routing.Head {
	if o.priority == 0 {
		return routing.Head{}
	}
	return routing.Head{Waited: Duration(s.now - o.from), Priority: int32(o.priority)}
}

// headOf returns the head that a partition would report to a poll.
func (s *simulation) headOf(p *part) routing.Head { return s.seen(s.oldestOf(p)) }

// pick returns the flow whose task goes next, or nil.
func (s *simulation) pick() (best *flow) {
	c := &s.polls
	// While a limit keeps polls waiting, it does not matter where a new one goes.
	if c.at = nil; c.heads != nil && !c.favoured && !c.limited {
		var ok bool
		if c.helped, ok = routing.Behind(c.heads, c.helped); ok {
			best = s.firstOf(s.parts[c.helped])
		}
	}
	if best == nil {
		for _, p := range s.parts {
			if c.at != nil && p.next >= c.at.next {
				continue
			}
			// A root without tasks still has its turn, and gives it away.
			if f := s.firstOf(p); f != nil {
				best, c.at = f, p
			} else if f := s.offered(p); f != nil {
				best, c.at = f, p
			}
		}
	}
	if best != nil {
		if f := s.offered(best.part); f != nil {
			return f
		}
	}
	return best
}

// offered returns the flow to which a partition passes a poll on, or nil.
func (s *simulation) offered(root *part) *flow {
	// Batches take so long that all partitions would seem to be without polls. And one whose polls wait for a limit makes no offers.
	if !root.root || s.polls.heads == nil || s.batch > 1 || s.polls.limited {
		return nil
	}
	first := root
	for _, p := range s.parts {
		// An offer stands until it is taken, even if its task has started in the meantime.
		if now := s.oldestOf(p); p == root || now.priority == 0 {
			p.offer = offer{}
		} else if p.offer.priority == 0 && (s.now-p.polledAt >= pollerAbsence || !s.seen(now).Old()) {
			p.offer = now
		}
		if p.offer.before(first.offer, 0) {
			first = p
		}
	}
	if !first.offer.before(s.oldestOf(root), olderBy) {
		return nil
	}
	return s.firstOf(first)
}

// polled notes that a partition has handed out so many tasks.
func (s *simulation) polled(p *part, size float64) {
	c := &s.polls
	if c.heads == nil {
		return
	}
	asked := c.at
	if c.favoured = asked == nil; c.favoured {
		asked = s.parts[c.helped]
	} else {
		c.turn = max(c.turn, asked.next)
		asked.next = c.turn + size/asked.turns
	}
	if asked.polledAt, c.heads[asked.index] = s.now, s.headOf(p); asked != p {
		// An answer from another partition reveals nothing about the one that was polled.
		p.offer, c.heads[asked.index] = offer{}, routing.Head{}
	}
}

package election

import (
	"maps"
	"slices"
	"time"
)

// Heartbeats show only that the master can call its replicas. But a node serves its clients by calling the master, so each
// replica probes that direction. While all is well, nothing else is probed. Once a link fails, the master surveys the members,
// and they all probe each other.

const (
	// probeEvery is the time between the starts of two probes of a link, and calmEvery that time while all is well. An idle
	// node spends a noticeable part of its time on each call.
	probeEvery = 500 * time.Millisecond
	calmEvery  = time.Second
	// surveyLasts is how long a member probes all others after the master has asked.
	surveyLasts = 3 * probeEvery
	// minPatience keeps a short heartbeat timeout from making a slow handshake look like a broken link.
	minPatience = 3 * probeEvery
)

// Patience is the heartbeat timeout, from which the times of probes follow.
type Patience time.Duration

func (p Patience) third() time.Duration { return max(time.Duration(p), minPatience) / 3 }

// Late is how long a call may go unanswered before its link is reported as broken.
func (p Patience) Late() time.Duration { return p.third() }

// ProbeTimeout is when a probe is given up, with its connection.
func (p Patience) ProbeTimeout() time.Duration { return 2 * p.third() }

// SurveyTime is how long it takes the master to ask, the members to find a broken link, and the master to hear of that.
func (p Patience) SurveyTime() time.Duration { return p.Late() + 3*probeEvery }

// hold is how long a master must be outdone before it gives way. When a member returns, the others notice at different
// times. The last one must have had time to give up a probe, make another, and report it.
func (p Patience) hold() time.Duration { return 3*p.third() + probeEvery }

// Report is what a member says of itself. A member that it does not name has not been tried.
type Report struct {
	From string
	// Reached answered its last probe, and Missed did not.
	Reached, Missed []string
	// Declines says that it cannot serve as the master now.
	Declines bool
}

// Links is what one member knows from its own probes.
type Links struct {
	Self     string
	Patience Patience

	probes map[string]*probe
	// surveyed is when the master last asked for a report.
	surveyed time.Time
}

// probe is the latest probe of a member, and the outcome of the last one that has ended.
type probe struct {
	began   time.Time
	running bool
	failed  bool
	reached bool
	// reports came with the answer.
	reports []Report
}

// Situation is a member's place in its group.
type Situation struct {
	Others []string
	// Master is "" if there is none, and Links.Self on the master.
	Master string
	// Trouble says, on the master, that a member is silent, that it or another has a broken link, or that it is Unhealthy.
	Trouble bool
}

// Plan returns the members to probe now, and those that are no longer probed. Each probe must be followed by End.
func (l *Links) Plan(s Situation, now time.Time) (begin, forget []string) {
	all := l.probesAll(s, now)
	for id, p := range l.probes {
		// A broken link is probed until it works, so that no later master hands over to a member behind it.
		wanted := slices.Contains(s.Others, id) && (all || id == s.Master || p.failed)
		if !wanted && !p.running {
			delete(l.probes, id)
			forget = append(forget, id)
		}
	}
	every := calmEvery
	if all || l.MissesAny(now) {
		every = probeEvery
	}
	for _, id := range s.Others {
		if (all || id == s.Master || l.probes[id] != nil) && l.begin(id, every, now) {
			begin = append(begin, id)
		}
	}
	slices.Sort(forget)
	return begin, forget
}

func (l *Links) probesAll(s Situation, now time.Time) bool {
	if s.Master == l.Self {
		return s.Trouble || l.MissesAny(now)
	}
	return s.Master == "" || l.misses(s.Master, now) || now.Before(l.surveyed.Add(surveyLasts))
}

// begin records the start of a probe if one is due.
func (l *Links) begin(id string, every time.Duration, now time.Time) bool {
	if l.probes == nil {
		l.probes = make(map[string]*probe)
	}
	p := l.probes[id]
	if p == nil {
		p = &probe{}
		l.probes[id] = p
	}
	// Plan is called at ticks, which come a little early or late.
	if p.running || now.Before(p.began.Add(every-Tick/2)) {
		return false
	}
	p.began = now
	p.running = true
	return true
}

// End records the outcome of a probe. The answer of an older release has no reports.
func (l *Links) End(id string, reached bool, reports []Report) {
	p := l.probes[id]
	*p = probe{began: p.began, failed: !reached, reached: reached, reports: reports}
}

// Answer returns the reports for another member's probe, this member's own first. Only the master surveys.
func (l *Links) Answer(survey bool, now time.Time) []Report {
	reports := l.Reports(now)
	if !survey {
		return reports[:1]
	}
	l.surveyed = now
	own := reports[0]
	// A former master has reports at second hand. Passed on again, they could outlive their authors.
	return slices.DeleteFunc(reports, func(r Report) bool { return r.From != own.From && !slices.Contains(own.Reached, r.From) })
}

func (l *Links) misses(id string, now time.Time) bool {
	p := l.probes[id]
	return p != nil && (p.failed || (p.running && now.Sub(p.began) >= l.Patience.Late()))
}

// MissesAny reports whether this member knows of a member that it cannot call.
func (l *Links) MissesAny(now time.Time) bool {
	for id := range l.probes {
		if l.misses(id, now) {
			return true
		}
	}
	return false
}

// Reports returns this member's own report, then those of the members that it reaches, then those that they have passed on.
func (l *Links) Reports(now time.Time) []Report {
	own := Report{From: l.Self}
	var direct, passedOn []Report
	for _, id := range slices.Sorted(maps.Keys(l.probes)) {
		p := l.probes[id]
		if l.misses(id, now) {
			own.Missed = append(own.Missed, id)
			continue
		}
		if p.reached {
			own.Reached = append(own.Reached, id)
		}
		for _, r := range p.reports {
			if r.From == id {
				direct = append(direct, r)
			} else {
				passedOn = append(passedOn, r)
			}
		}
	}
	reports := []Report{own}
	for _, r := range slices.Concat(direct, passedOn) {
		if !slices.ContainsFunc(reports, func(known Report) bool { return known.From == r.From }) {
			reports = append(reports, r)
		}
	}
	return reports
}

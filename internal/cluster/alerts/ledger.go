package alerts

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/switchyard-dev/switchyard/internal/base/redact"
)

const (
	// maxIncidents limits those of queues that are open or not yet delivered, and also those that are done.
	maxIncidents = 5000
	// keepEnded is how long the end of an incident is retried, and then remembered for nodes that were away.
	keepEnded = 24 * time.Hour
	// missUnlisted is how long a node without data is missed. Nothing removes one from the cluster, and most never return.
	missUnlisted = 24 * time.Hour
	// sharedTimers limits the problems that are about to begin, and that the next sender takes over.
	sharedTimers = 200
	maxSummary   = 1000
)

// stage is how far an incident has got, or what a receiver knows of it.
type stage uint8

const (
	begun stage = iota + 1
	ended
)

// lapse is why an incident has ended although its problem was not seen to end. The values are part of the API.
type lapse string

const (
	ignored lapse = "ignored"
	// nodeGone says that its node has left the cluster, or has been given up.
	nodeGone lapse = "node_gone"
)

// incident is one problem from its beginning to its end. Nodes send and store it, so fields may only be added.
type incident struct {
	ID string `json:"id"`
	Key
	Critical bool      `json:"critical,omitempty"`
	Summary  string    `json:"summary,omitempty"`
	Advice   string    `json:"advice,omitempty"`
	Began    time.Time `json:"began,omitzero"`
	Ended    time.Time `json:"ended,omitzero"`
	Lapse    lapse     `json:"lapse,omitempty"`
	// Unlisted says that its node is unreachable and has no data. Only nodes that have seen it vanish miss it.
	Unlisted bool `json:"unlisted,omitempty"`
	// Told is by the IDs of receivers.
	Told map[string]stage `json:"told,omitempty"`
	// Done says that nothing is left to send. Only the ID is kept then.
	Done bool `json:"done,omitempty"`

	// age is the time since it has ended or become done, as far as this process has seen.
	age time.Duration
}

func (i *incident) stage() stage {
	if i.Ended.IsZero() {
		return begun
	}
	return ended
}

func (i *incident) open() bool { return !i.Done && i.Ended.IsZero() }

// event is the beginning or the end of an incident.
type event struct {
	incident
	stage stage
}

// timer says for how long a problem has been present without an incident.
type timer struct {
	Key
	For time.Duration `json:"for"`
}

// ledger has the incidents. It reads no clock, and is not safe for concurrent use.
type ledger struct {
	incidents map[string]*incident
	// rising and falling say how long a problem has been present without an incident, and absent with one.
	rising, falling map[Key]time.Duration
	// version counts the changes of incidents, and dropped those that were given up before all receivers had them.
	version, dropped int
	newID            func() string

	sum, sumVersion uint64
}

func newLedger(newID func() string) *ledger {
	return &ledger{incidents: map[string]*incident{}, newID: newID}
}

// observe takes the verdict of a round, which came elapsed after the one before.
func (l *ledger) observe(e evaluation, s Settings, now time.Time, elapsed time.Duration) {
	open := map[Key]bool{}
	falling := map[Key]time.Duration{}
	live := 0
	for _, i := range l.incidents {
		if !i.Done {
			live++
		}
		if !i.open() {
			continue
		}
		open[i.Key] = true
		over, why := i.over(e, s, now)
		if !over {
			continue
		}
		falling[i.Key] = advance(l.falling, i.Key, elapsed)
		if falling[i.Key] >= s.settle()-s.round()/2 {
			i.Ended = now
			i.Lapse = why
			l.version++
		}
	}
	l.falling = falling

	rising := map[Key]time.Duration{}
	for k, d := range l.rising {
		if _, present := e.findings[k]; !present && e.unknown(k) && len(rising) < maxIncidents {
			rising[k] = d
		}
	}
	for k, f := range e.findings {
		if f.secondary || open[k] || s.ignores(k) {
			continue
		}
		d := advance(l.rising, k, elapsed)
		// Half a round makes up for the jitter of rounds.
		if d < max(s.After, kinds[k.Problem].wait)-s.round()/2 || (k.Queue != "" && live >= maxIncidents) {
			rising[k] = d
			continue
		}
		id := l.newID()
		l.incidents[id] = &incident{
			ID: id, Key: k, Critical: f.critical, Summary: tidy(f.summary), Advice: f.advice, Began: now.Add(-d), Unlisted: f.unlisted,
		}
		l.version++
		live++
	}
	l.rising = rising
}

// over reports whether a round has seen an open incident end or lapse.
func (i *incident) over(e evaluation, s Settings, now time.Time) (bool, lapse) {
	_, present := e.findings[i.Key]
	switch {
	case s.ignores(i.Key):
		return true, ignored
	case present || e.unknown(i.Key):
		return false, ""
	case i.Node == "" || e.nodes[i.Node]:
		return true, ""
	}
	return !i.Unlisted || now.Sub(i.Began) >= missUnlisted, nodeGone
}

// advance returns the next value of a timer, which begins at 0.
func advance(timers map[Key]time.Duration, k Key, elapsed time.Duration) time.Duration {
	d, runs := timers[k]
	if !runs {
		return 0
	}
	return d + elapsed
}

func tidy(summary string) string {
	summary = redact.String(summary)
	return strings.ToValidUTF8(summary[:min(len(summary), maxSummary)], "")
}

// sweep closes the incidents of which all receivers know the end, gives up those that are too old or too many, and
// forgets old ones.
func (l *ledger) sweep(receivers []string, isSender bool, elapsed time.Duration) {
	var waiting, done []*incident
	for _, i := range l.incidents {
		if i.open() {
			continue
		}
		i.age += elapsed
		untold := slices.ContainsFunc(receivers, func(id string) bool { return i.Told[id] < ended })
		switch {
		case i.Done:
			done = append(done, i)
		case isSender && !untold:
			l.close(i)
		case isSender:
			waiting = append(waiting, i)
		}
	}
	// Ends that cannot be delivered leave half of the room to new incidents.
	for _, i := range surplus(waiting, maxIncidents/2) {
		l.close(i)
		l.dropped++
	}
	for _, i := range surplus(done, maxIncidents) {
		delete(l.incidents, i.ID)
		l.version++
	}
}

// surplus returns the incidents that are older than keepEnded, or than the newest limit.
func surplus(all []*incident, limit int) []*incident {
	slices.SortFunc(all, func(a, b *incident) int { return cmp.Compare(a.age, b.age) })
	kept := min(len(all), limit)
	for kept > 0 && all[kept-1].age > keepEnded {
		kept--
	}
	return all[kept:]
}

func (l *ledger) close(i *incident) {
	*i = incident{ID: i.ID, Done: true}
	l.version++
}

// due returns what a receiver has not been told. Problems of the cluster come before those of queues, and the beginning of an
// incident before its end.
func (l *ledger) due(receiver string) (all []event) {
	for _, i := range l.incidents {
		for s := i.Told[receiver] + 1; !i.Done && s <= i.stage(); s++ {
			e := event{*i, s}
			e.Told = nil
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b event) int {
		return cmp.Or(compareBools(a.Queue != "", b.Queue != ""), a.Began.Compare(b.Began), cmp.Compare(a.Namespace, b.Namespace),
			cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.ID, b.ID), cmp.Compare(a.stage, b.stage))
	})
	return all
}

// owes reports whether anything is due for a receiver.
func (l *ledger) owes(receiver string) bool {
	for _, i := range l.incidents {
		if !i.Done && i.Told[receiver] < i.stage() {
			return true
		}
	}
	return false
}

// told records a delivery.
func (l *ledger) told(receiver string, events []event) {
	for _, e := range events {
		if i := l.incidents[e.ID]; i != nil && !i.Done {
			l.raise(i, receiver, e.stage)
		}
	}
}

func (l *ledger) raise(i *incident, receiver string, to stage) {
	if i.Told[receiver] >= to {
		return
	}
	if i.Told == nil {
		i.Told = map[string]stage{}
	}
	i.Told[receiver] = to
	l.version++
}

// merge takes in the incidents of another node.
func (l *ledger) merge(theirs []incident) {
	for _, t := range theirs {
		i := l.incidents[t.ID]
		switch {
		// Taking over what is done would keep it going around for ever.
		case i == nil && (t.Done || len(l.incidents) >= 3*maxIncidents):
		case i == nil:
			l.incidents[t.ID] = &t
			l.version++
		case i.Done:
		case t.Done:
			l.close(i)
		default:
			if i.Ended.IsZero() && !t.Ended.IsZero() {
				i.Ended = t.Ended
				i.Lapse = t.Lapse
				l.version++
			}
			for receiver, s := range t.Told {
				l.raise(i, receiver, s)
			}
		}
	}
}

// all returns a copy of the incidents.
func (l *ledger) all() []incident {
	list := make([]incident, 0, len(l.incidents))
	for _, i := range l.incidents {
		c := *i
		c.Told = maps.Clone(i.Told)
		list = append(list, c)
	}
	return list
}

// digest is the same on two nodes if merging would change nothing.
func (l *ledger) digest() uint64 {
	if l.sumVersion == uint64(l.version) {
		return l.sum
	}
	l.sum, l.sumVersion = 0, uint64(l.version)
	for _, i := range l.incidents {
		if i.Done {
			continue
		}
		l.sum += xxhash.Sum64String(i.ID + string(rune(i.stage())))
		for receiver, s := range i.Told {
			l.sum += xxhash.Sum64String(i.ID + receiver + string(rune(s)))
		}
	}
	return l.sum
}

// timers returns those that matter most to the next sender.
func (l *ledger) timers() (all []timer) {
	for _, ofQueue := range []bool{false, true} {
		for k, d := range l.rising {
			if (k.Queue != "") == ofQueue && len(all) < sharedTimers {
				all = append(all, timer{k, d})
			}
		}
	}
	return all
}

// follow replaces the timers by those of the sender.
func (l *ledger) follow(timers []timer) {
	l.falling = nil
	l.rising = map[Key]time.Duration{}
	for _, t := range timers {
		l.rising[t.Key] = t.For
	}
}

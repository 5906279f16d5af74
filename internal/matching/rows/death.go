package rows

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// A dead letter is a task that died in another queue and was moved to that queue's dead-letter queue. It is stored like
// any waiting task, with headers that describe its death. It counts as dead until it fails in its new queue.

// Death says where and why a task died.
type Death struct {
	Queue    string // empty for a task that is dead in its current queue
	Attempts int32
	Error    string
	Cause    Cause
	// ErrorType is set only for a dead letter.
	ErrorType string
}

// CauseKind classifies a death. The numbers are on disk, and match v1.DeathCause.
type CauseKind uint8

// The kinds of causes.
const (
	CauseFailed CauseKind = iota + 1
	CauseDependency
)

// Cause is why a task died. It is stored from feature.DeathCauses on; in a row, the zero value means "not recorded".
type Cause struct {
	Kind CauseKind
	// ParentQueue and ParentID name the dependency that failed, if it is known.
	ParentQueue string
	ParentID    routing.TaskID
	// Handler is the failure handler of the death, or nil. It needs feature.HandledFailures.
	Handler *HandlerLink
}

// in returns e with the cause added.
func (c Cause) in(e Extensions) Extensions {
	value := []byte{byte(c.Kind)}
	if c.ParentQueue != "" {
		value = append(append(value, c.ParentID[:]...), c.ParentQueue...)
	}
	if c.Handler != nil {
		e = e.With(tagHandlerLink, Encode(c.Handler))
	}
	return e.With(tagCause, value)
}

// format returns the version and the extensions of a row whose only extension is the cause.
func (c Cause) format() (version byte, _ Extensions) {
	if c.Kind == 0 && c.Handler == nil {
		return FormatV1, ""
	}
	return extendedRecord, c.in("")
}

func (e Extensions) cause() (c Cause) {
	value, _ := e.Get(tagCause)
	if len(value) > 0 {
		c.Kind = CauseKind(value[0])
		c.Handler = e.handlerLink()
	}
	if queueAt := 1 + len(c.ParentID); len(value) > queueAt {
		c.ParentID, c.ParentQueue = routing.TaskID(value[1:]), string(value[queueAt:])
	}
	return c
}

// BodyWithCause returns a copy of a stored body that records why its task died. A damaged body is returned unchanged.
func BodyWithCause(body []byte, c Cause) []byte {
	var t Body
	if t.Decode(body) != nil {
		return body
	}
	t.Extensions = c.in(t.Extensions)
	return t.Append(nil)
}

func newDeath(queue string, attempts int32, text string, recorded Cause) Death {
	if recorded.Kind == 0 {
		handler := recorded.Handler
		recorded = causeFromText(attempts, text)
		recorded.Handler = handler
	}
	return Death{Queue: queue, Attempts: attempts, Error: text, Cause: recorded}
}

// DecodeDeath reads the headers that a move gives a dead task. letter reports whether they mark a dead letter. Frontends
// remove that mark from new tasks, so only then can the other headers be trusted.
func DecodeDeath(header func(name string) string, recorded Cause) (d Death, letter bool) {
	var attempts int64
	if text := header(api.HeaderAttempts); text != "" {
		attempts, _ = strconv.ParseInt(text, 10, 32)
	}
	d = newDeath(header(api.HeaderOriginQueue), int32(attempts), header(api.HeaderLastError), recorded)
	d.ErrorType = header(api.HeaderErrorType)
	return d, header(api.HeaderDeadLetter) == "true"
}

// Letter returns the death that made the task a dead letter. ok is false for other tasks.
func (t *Body) Letter() (d Death, ok bool) {
	return DecodeDeath(func(name string) string {
		for _, h := range t.Headers {
			if h.Key == name {
				return h.Value
			}
		}
		return ""
	}, t.Extensions.cause())
}

// Letter is Body.Letter for a search.
func (h *Head) Letter() (d Death, ok bool) {
	return DecodeDeath(func(name string) string {
		value, _ := h.Header(name)
		return string(value)
	}, Extensions(h.extensions).cause())
}

// IsLetter reports whether the task arrived as a dead letter.
func (t *Body) IsLetter() bool {
	_, ok := t.Letter()
	return ok
}

// Death returns the death of a task that is dead or counts as dead. ok is false for other tasks.
func (f *Found) Death() (d Death, ok bool) {
	if f.State == StoredDead {
		return newDeath("", f.Attempt, f.LastError, f.Cause), true
	}
	if d, ok = f.Body.Letter(); !ok || f.Failed() {
		return Death{}, false
	}
	return d, true
}

// DeadLetter reports whether the task is a dead letter that still counts as dead.
func (f *Found) DeadLetter() bool { return !f.Failed() && f.Body.IsLetter() }

// DiedOfDependency reports whether the task's last death, here or in another queue, was caused by a dependency.
func (f *Found) DiedOfDependency() bool {
	d, ok := f.Death()
	if !ok {
		d, ok = f.Body.Letter() // Failing in the dead-letter queue does not bring its dependency back.
	}
	return ok && d.Cause.Kind == CauseDependency
}

// Movable is a task that a redrive into another queue takes: a dead task, or a dead letter that is not leased. Tasks
// that died because a dependency failed are excluded.
type Movable struct {
	DeadSince                // A dead letter has the time of its arrival.
	Letter    routing.TaskID // the id of a dead letter; zero for other tasks
}

// Task returns as much of the task as FindAgain needs.
func (m Movable) Task() StoredTask {
	if m.Letter == (routing.TaskID{}) {
		return StoredTask{Seq: m.Seq, State: StoredDead}
	}
	return StoredTask{Seq: m.Seq, ID: m.Letter}
}

// MovableRead asks for the first Limit movable tasks with sequence numbers in [From, Before).
type MovableRead struct {
	From, Before uint64
	Limit        int
	// ByTime orders the tasks by how long they have been dead, instead of by their sequence numbers.
	ByTime bool
}

// Read scans all bodies, because dead letters have no index. m is the meta row in the same view.
func (r MovableRead) Read(v View, m *Meta) ([]Movable, error) {
	var all []Movable
	var bad error
	leased := map[uint64]bool{}
	keep := func(t Movable) {
		// The scans are not in the order of the result, so none can stop early. Trimming as they go bounds the memory.
		if all = append(all, t); len(all) >= 2*max(r.Limit, 512) {
			all = r.first(all)
		}
	}
	var b Body
	body := func(seq uint64, value []byte) bool {
		if bad == nil && r.From <= seq && seq < r.Before && !leased[seq] {
			bad = b.Decode(value)
			if d, ok := b.Letter(); bad == nil && ok && d.Cause.Kind != CauseDependency {
				keep(Movable{DeadSince{b.AddedAt, seq}, b.ID})
			}
		}
		return bad == nil
	}
	from, to := appendSeqKey(nil, m.UID, r.From), appendSeqKey(nil, m.UID, r.Before)
	// A body does not say whether its task is leased, so the leases have to be read first.
	err := cmp.Or(
		v.Scan(SpaceLeases, from, to, false, func(key, _ []byte) bool { leased[LastSeq(key)] = true; return true }),
		r.eachDead(v, m.UID, keep),
	)
	if err == nil && m.Counts.Waiting() > 0 {
		err = cmp.Or(
			v.Scan(SpaceDeferred, from, to, false, func(key, value []byte) bool { return body(LastSeq(key), value) }),
			ScanBacklog(v, m.UID, Position{}, m.lows(), func(p Position, value []byte) bool { return body(p.Seq, value) }),
		)
	}
	return r.first(all), cmp.Or(err, bad)
}

// eachDead finds the dead tasks that neither wait for others nor are waited for. The others cannot move, and must not use
// up the limit.
func (r MovableRead) eachDead(v View, uid uint64, found func(Movable)) error {
	const pageRows = 4096
	for from := r.From; ; {
		var page []DeadSince
		var bad error
		free := map[uint64]bool{}
		err := v.Scan(SpaceDead, appendSeqKey(nil, uid, from), appendSeqKey(nil, uid, r.Before), false, func(key, value []byte) bool {
			var d DeadRow
			bad = d.decode(value)
			page = append(page, DeadSince{d.DeadAt, LastSeq(key)})
			free[LastSeq(key)] = newDeath("", d.Attempt, d.LastError, d.Cause).Cause.Kind != CauseDependency
			return bad == nil && len(page) < pageRows
		})
		if err = cmp.Or(err, bad); err != nil || len(page) == 0 {
			return err
		}
		first := page[0].Seq
		from = page[len(page)-1].Seq + 1
		err = cmp.Or(
			Each(v, uid, &Watch{Seq: first}, &Watch{Seq: from}, func(w *Watch) bool { delete(free, w.Seq); return true }),
			Each(v, uid, &Wait{Seq: first}, &Wait{Seq: from}, func(w *Wait) bool {
				if w.Left() != 0 {
					delete(free, w.Seq)
				}
				return true
			}),
		)
		if err != nil {
			return err
		}
		for _, d := range page {
			if free[d.Seq] {
				found(Movable{DeadSince: d})
			}
		}
	}
}

// first sorts tasks and drops those beyond the limit.
func (r MovableRead) first(all []Movable) []Movable {
	slices.SortFunc(all, func(a, b Movable) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.At, b.At)) })
	// A dead letter that has died again is found twice.
	all = slices.CompactFunc(all, func(a, b Movable) bool { return a.Seq == b.Seq })
	if r.ByTime {
		slices.SortStableFunc(all, func(a, b Movable) int { return cmp.Compare(a.At, b.At) })
	}
	return all[:min(len(all), r.Limit)]
}

// The rest of this file is the only code that decides anything from the text of a task's error. It serves rows and requests from before
// feature.DeathCauses, which have nothing else.

// causeFromText returns the cause of a death that was stored without one.
func causeFromText(attempts int32, text string) Cause {
	// After an attempt, the error is a worker's and could say anything.
	if attempts > 0 || !strings.HasPrefix(text, api.DependencyFailed) {
		return Cause{Kind: CauseFailed}
	}
	var id, queue string
	_, err := fmt.Sscanf(text, api.DependencyFailed+": task %s of queue %q", &id, &queue)
	if parent, bad := uuid.Parse(id); err == nil && bad == nil {
		return Cause{Kind: CauseDependency, ParentQueue: queue, ParentID: [16]byte(parent)}
	}
	return Cause{Kind: CauseDependency}
}

// AsksForFailedDependents reports whether the error text of a filter, in lower case, stands for include_failed_dependents
// in a request without that field.
func AsksForFailedDependents(errorText string) bool {
	return strings.Contains(errorText, api.DependencyFailed)
}

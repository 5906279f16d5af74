package search

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Query selects tasks for SearchTasks. Operations use a bare Filter, whose matches must not change.
type Query struct {
	filter        Filter
	text, payload *Text
	readsPayloads bool
}

// NewQuery returns the query for a partition. The text is looked for in payloads only with readsPayloads.
func NewQuery(f Filter, text string, readsPayloads bool, m *rows.Meta) *Query {
	q := &Query{text: NewText(text), payload: NewText(f.Payload), readsPayloads: readsPayloads}
	f.Payload = ""
	f.States = cmp.Or(f.States, Present|Ended)
	f.DeadLetters = m.FirstLetter != 0
	q.filter = f
	return q
}

// Sources returns where matches can be.
func (q *Query) Sources() rows.Sources {
	f := &q.filter
	s := f.sources()
	s.Ended = false
	s.Kept = f.states()&Ended != 0 && !f.needsError() && f.Step == ""
	return s
}

// Judge judges a task. Unless it is a Miss, its state and its head have been read.
func (q *Query) Judge(e *rows.Entry, c Clock) (Verdict, error) {
	first := q.filter.match
	if e.Gone {
		first = q.filter.matchHead // Its state costs a lookup, and so comes last.
	}
	// The filter has no payload, so it either matches or misses.
	if verdict, err := first(e, c); verdict == Miss || err != nil {
		return Miss, err
	}
	verdict, err := q.matchText(e)
	if verdict == Miss || err != nil || !e.Gone {
		return verdict, err
	}
	ok, err := q.filter.matchState(e, c)
	return min(verdict, verdictOf(ok)), err
}

func (q *Query) matchText(e *rows.Entry) (Verdict, error) {
	found := q.text == nil || q.inHead(e)
	if q.payload == nil && (found || !q.readsPayloads) {
		return verdictOf(found), nil
	}
	return judgePayload(e, func(payload []byte) bool {
		return (found || q.text.InPayload(payload)) && (q.payload == nil || q.payload.InPayload(payload))
	})
}

func (q *Query) inHead(e *rows.Entry) bool {
	t := q.text
	h := &e.Head
	if t.In(h.Kind) || t.In(h.Key) || t.In(e.Unique()) || t.In(h.FairKey) || t.In([]byte(e.LastError)) {
		return true
	}
	if q.filter.DeadLetters {
		if death, ok := h.Letter(); ok && t.In([]byte(death.Error)) {
			return true
		}
	}
	if origin, ok := h.Header(api.HeaderOriginUnique); ok {
		// The value comes after two numbers.
		if parts := bytes.SplitN(origin, []byte(" "), 3); t.In(parts[len(parts)-1]) {
			return true
		}
	}
	return t.mayBeID() && strings.HasPrefix(e.ID.String(), string(t.folded))
}

// Excerpt returns the excerpt of a match, or "".
func (q *Query) Excerpt(e *rows.Entry) (string, error) {
	if !q.readsPayloads {
		return "", nil
	}
	payload, err := e.Payload()
	return Excerpt(payload, cmp.Or(q.payload, q.text)), err
}

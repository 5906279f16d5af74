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
	found := q.text == nil || q.placeInHead(e) != ""
	if q.payload == nil && (found || !q.readsPayloads) {
		return verdictOf(found), nil
	}
	return judgePayload(e, func(payload []byte) bool {
		return (found || q.text.InPayload(payload)) && (q.payload == nil || q.payload.InPayload(payload))
	})
}

// placeInHead returns where the text is among the fields that need no right and no further read, or "".
func (q *Query) placeInHead(e *rows.Entry) string {
	t := q.text
	h := &e.Head
	switch {
	case t.In(h.Kind):
		return api.PlaceKind
	case t.In(h.Key):
		return api.PlaceKey
	case t.In(e.Unique()), t.In(originUnique(h)):
		return api.PlaceUnique
	case t.In(h.FairKey):
		return api.PlaceFairnessKey
	case t.In([]byte(e.LastError)), t.In([]byte(q.letterError(h))):
		return api.PlaceLastError
	case t.mayBeID() && strings.HasPrefix(e.ID.String(), string(t.folded)):
		return api.PlaceID
	}
	return ""
}

// originUnique returns the unique value that a moved task has had.
func originUnique(h *rows.Head) []byte {
	origin, ok := h.Header(api.HeaderOriginUnique)
	if !ok {
		return nil
	}
	// The value comes after two numbers.
	parts := bytes.SplitN(origin, []byte(" "), 3)
	return parts[len(parts)-1]
}

// letterError returns the error of which a dead letter has died, or "".
func (q *Query) letterError(h *rows.Head) string {
	if !q.filter.DeadLetters {
		return ""
	}
	if death, ok := h.Letter(); ok {
		return death.Error
	}
	return ""
}

// Excerpt returns the excerpt of a match, or "".
func (q *Query) Excerpt(e *rows.Entry) (string, error) {
	if !q.readsPayloads {
		return "", nil
	}
	payload, err := e.Payload()
	return Excerpt(payload, cmp.Or(q.payload, q.text)), err
}

package search

import (
	"bytes"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Hit says where a task has a text, as SearchMatch does in the API. It is empty if no text was asked for.
type Hit struct{ Place, Name, Excerpt string }

// FullQuery is a Query whose text may also be in a header, the result or an earlier error. It is for tasks that a walk has found.
type FullQuery struct {
	*Query
	withoutText Query
	// With asksForError, the task must have had an error. It must have the text failedWith, unless that is nil.
	asksForError bool
	failedWith   *Text

	// These are valid after a Match.
	TextHit, ErrorHit Hit
}

// NewFullQuery extends a query. failedWith is as in the API, or empty.
func NewFullQuery(q *Query, failedWith string) *FullQuery {
	full := &FullQuery{Query: q, withoutText: *q, asksForError: failedWith != ""}
	full.withoutText.text = nil
	if failedWith != api.AnyError {
		full.failedWith = NewText(failedWith)
	}
	return full
}

// Judge is like Query.Judge.
func (q *FullQuery) Judge(e *rows.Entry, c Clock) (Verdict, error) {
	verdict, err := q.withoutText.Judge(e, c)
	if verdict == Miss || err != nil {
		return Miss, err
	}
	if q.asksForError {
		q.ErrorHit, err = q.findError(e, q.failedWith)
		if q.ErrorHit.Place == "" || err != nil {
			return Miss, err
		}
	}
	if q.text == nil {
		return verdict, nil
	}
	byText, err := q.findText(e)
	return min(verdict, byText), err
}

// findText sets TextHit. The places that cost a read come last.
func (q *FullQuery) findText(e *rows.Entry) (verdict Verdict, err error) {
	q.TextHit = Hit{Place: q.placeInHead(e)}
	if q.TextHit.Place != "" && q.TextHit.Place != api.PlaceLastError {
		return Match, nil
	}
	if q.TextHit.Place == "" && q.readsPayloads {
		verdict, err = q.findContent(e)
		if verdict == Match || err != nil {
			return verdict, err
		}
	}
	q.TextHit, err = q.findError(e, q.text)
	return max(verdict, verdictOf(q.TextHit.Place != "")), err
}

// findContent looks in all that needs the right "payloads".
func (q *FullQuery) findContent(e *rows.Entry) (Verdict, error) {
	for name, value := range e.Head.Headers() {
		if q.inHeader(name, value) {
			q.TextHit = Hit{api.PlaceHeader, string(name), Excerpt(value, q.text)}
			return Match, nil
		}
	}
	q.TextHit = Hit{Place: api.PlacePayload}
	verdict, err := judgePayload(e, q.text.InPayload)
	if verdict == Match || err != nil {
		return verdict, err
	}
	result, err := e.Result()
	switch {
	case envelope.Is(result):
		return Unreadable, err
	case q.text.InPayload(result):
		q.TextHit = Hit{Place: api.PlaceResult, Excerpt: Excerpt(result, q.text)}
		return Match, err
	}
	return verdict, err
}

// inHeader counts a header's name only in a text such as "doc=q3", because many tasks share it.
func (q *FullQuery) inHeader(name, value []byte) bool {
	if envelope.Is(value) {
		return false
	}
	return q.text.In(value) || (bytes.IndexByte(q.text.folded, '=') >= 0 && q.text.In(headerLine(name, value)))
}

// findError looks for a text in all errors that are kept, the last one first. A text of nil stands for any.
func (q *FullQuery) findError(e *rows.Entry, t *Text) (Hit, error) {
	has := func(text string) bool { return t == nil || t.In([]byte(text)) }
	// The rows of attempts have only a part of a long error.
	for _, last := range [...]string{e.LastError, q.letterError(&e.Head)} {
		if last != "" && has(last) {
			return Hit{Place: api.PlaceLastError, Excerpt: errorExcerpt("", last, t)}, nil
		}
	}
	past, err := e.FindPastError(func(p *rows.PastError) bool { return has(errorgroup.Typed(p.Type, p.Text)) })
	if past == nil {
		return Hit{}, err
	}
	hit := Hit{api.PlaceEarlierError, past.Step, errorExcerpt(past.Type, past.Text, t)}
	if past.AtStep {
		hit.Place = api.PlaceStepError
	} else if past.Text == e.LastError {
		hit.Place = api.PlaceLastError // The text is in its type.
	}
	return hit, err
}

// errorExcerpt prefers the headline, which says more than some lines of a stack.
func errorExcerpt(errorType, text string, t *Text) string {
	text = strings.ToValidUTF8(text, "")
	if headline := []byte(errorgroup.TypedHeadline(errorType, text)); t == nil || t.In(headline) {
		return Excerpt(headline, t)
	}
	return Excerpt([]byte(errorgroup.Typed(errorType, text)), t)
}

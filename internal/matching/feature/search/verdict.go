package search

import (
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Verdict is what a filter or a query makes of a task. A task gets the lowest verdict of all conditions.
type Verdict uint8

// The verdicts.
const (
	// Miss: the task fails a condition.
	Miss Verdict = iota
	// Unreadable: it fails none, but one is about its payload, which is encrypted, offloaded or not restored yet.
	// It is counted, and never selected.
	Unreadable
	// Match: it meets all conditions.
	Match
)

func verdictOf(matches bool) Verdict {
	if matches {
		return Match
	}
	return Miss
}

// judgePayload is the only way in which a condition may look at a payload. The text of an envelope says nothing about the
// value in it, and enough base64 contains any short word.
func judgePayload(e *rows.Entry, has func(payload []byte) bool) (Verdict, error) {
	payload, err := e.Payload()
	if envelope.Is(payload) || (len(payload) == 0 && e.Head.PayloadMissing()) {
		return Unreadable, err
	}
	return verdictOf(has(payload)), err
}

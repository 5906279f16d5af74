package search

import (
	"bytes"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// tracingHeaders tell a person nothing about a task.
var tracingHeaders = []string{"traceparent", "tracestate", "baggage"}

func headerLine(name, value []byte) []byte { return slices.Concat(name, []byte("="), value) }

// HeaderExcerpt returns the beginning of the headers that the application has given a match, or "".
func (q *FullQuery) HeaderExcerpt(e *rows.Entry) string {
	if !q.readsPayloads {
		return ""
	}
	var lines [][]byte
	for name, value := range e.Head.Headers() {
		if !bytes.HasPrefix(name, []byte("switchyard-")) && !slices.Contains(tracingHeaders, string(name)) && !envelope.Is(value) {
			lines = append(lines, headerLine(name, value))
		}
	}
	return Excerpt(bytes.Join(lines, []byte(", ")), nil)
}

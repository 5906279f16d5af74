package weigh

import (
	"bytes"

	"github.com/switchyard-dev/switchyard/api"
)

// JSONCopies counts the body, and the copies that are made of it to convert payloads and to locate errors.
const JSONCopies = 8

// dependencyDepth is the depth of the innermost object in {"tasks": [{"after": [{}]}]}.
const dependencyDepth = 5

// JSON weighs a request of the HTTP API.
func JSON(data []byte, l *api.Limits) Weight {
	w := Weight{limits: l, size: len(data), copies: JSONCopies * len(data)}
	var (
		text, key []byte // the last string, and the last one before a colon
		depth     int
		payload   int  // the depth of the JSON payload that is being skipped, or 0; it is stored without being decoded
		batch     bool // the value at depth 2 is a list
		last      byte // the last punctuation mark
	)
	for i := 0; i < len(data); i++ {
		c := data[i]
		switch c {
		case '"':
			text = stringAt(data[i+1:])
			i += len(text) + 1
			if depth == 1 && last == ':' && !isPayload(key) {
				// A field mask is a string that is decoded into a list. Its commas may be escaped.
				w.parts += bytes.Count(text, []byte(",")) + bytes.Count(text, []byte(`\u`))
				if w.tooHeavy() {
					return w
				}
			}
		case ':':
			key = text
		case '}', ']':
			if depth--; depth < payload {
				payload = 0
			}
		case '{', '[':
			if depth++; payload == 0 && last == ':' && string(key) == "json" {
				payload = depth
			}
			// Going by the name would miss one that is written with escapes. No other objects of an add are so deep.
			switch {
			case depth != dependencyDepth || payload != 0 || c != '{':
			case string(w.batch) == "records":
				w.children++
			default:
				w.dependencies++
			}
			if depth == 2 {
				if batch = c == '['; batch {
					w.batch = key
				}
			}
			fallthrough
		case ',':
			switch {
			case payload > 0:
			case depth == 2 && batch:
				w.items++
			default:
				w.parts++
			}
			if w.tooHeavy() {
				return w
			}
		default:
			continue
		}
		last = c
	}
	return w
}

func isPayload(key []byte) bool { return string(key) == "text" || string(key) == "json" }

// stringAt returns data up to the first quotation mark that is not escaped.
func stringAt(data []byte) []byte {
	for end := 0; ; end++ {
		n := bytes.IndexByte(data[end:], '"')
		if n < 0 {
			return data
		}
		end += n
		start := end
		for start > 0 && data[start-1] == '\\' {
			start--
		}
		if (end-start)%2 == 0 {
			return data[:end]
		}
	}
}

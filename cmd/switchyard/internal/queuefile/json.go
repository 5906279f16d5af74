package queuefile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// appendJSON appends a value as JSON, with its keys in their order and its numbers as they were typed.
func appendJSON(out []byte, e entry) (_ []byte, err error) {
	switch e.value.Kind {
	case yaml.MappingNode:
		entries, err := e.mapping()
		out = append(out, '{')
		for i := 0; i < len(entries) && err == nil; i++ {
			if i > 0 {
				out = append(out, ',')
			}
			out = append(appendString(out, entries[i].key), ':')
			out, err = appendJSON(out, entries[i])
		}
		return append(out, '}'), err
	case yaml.SequenceNode:
		out = append(out, '[')
		items := e.items()
		for i := 0; i < len(items) && err == nil; i++ {
			if i > 0 {
				out = append(out, ',')
			}
			out, err = appendJSON(out, items[i])
		}
		return append(out, ']'), err
	}
	text := e.value.Value
	plain := e.value.Style == 0
	switch tag := e.value.ShortTag(); {
	case plain && json.Valid([]byte(text)):
		return append(out, text...), nil
	case tag == "!!null":
		return append(out, "null"...), nil
	case tag == "!!bool":
		return append(out, strings.ToLower(text)...), nil
	case tag == "!!int" || tag == "!!float":
		return nil, e.errorf("%.100s is not a number in JSON; put it in quotes, or write it like 10 or 1.5", text)
	}
	return appendString(out, text), nil
}

func appendString(out []byte, text string) []byte {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(text) // Any string can be encoded.
	return append(out, bytes.TrimSuffix(b.Bytes(), []byte("\n"))...)
}

// isJSON reports whether a payload is a JSON object or array, which "schedule put" marks as JSON too.
func isJSON(payload []byte) bool {
	start := bytes.TrimLeft(payload, " \t\r\n")
	return len(start) > 0 && (start[0] == '{' || start[0] == '[') && json.Valid(payload) && utf8.Valid(payload)
}

// escapes finds the escapes of JSON, and takes a surrogate pair as one.
var escapes = regexp.MustCompile(`(?i)\\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|\\.`)

// joinSurrogates rewrites the one escape of a JSON document that the library for YAML does not read. Other texts stay as they are.
func joinSurrogates(text string) string {
	if !json.Valid([]byte(text)) {
		return text
	}
	return escapes.ReplaceAllStringFunc(text, func(escape string) string {
		var char string
		if len(escape) == 2 || json.Unmarshal([]byte(`"`+escape+`"`), &char) != nil {
			return escape
		}
		return fmt.Sprintf(`\U%08x`, []rune(char)[0])
	})
}

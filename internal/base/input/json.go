package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"
)

// SyntaxError says where and why a text is not JSON.
type SyntaxError struct {
	// Line and Column count characters from 1.
	Line, Column int
	Cause        string
}

func (e *SyntaxError) Error() string {
	return fmt.Sprintf("invalid JSON at line %d, column %d: %s", e.Line, e.Column, e.Cause)
}

// CheckJSON returns a *SyntaxError unless data is one JSON value in UTF-8.
func CheckJSON(data []byte) error {
	at, cause := jsonMistake(data)
	if cause == "" {
		return nil
	}
	lineStart := bytes.LastIndexByte(data[:at], '\n') + 1
	return &SyntaxError{1 + bytes.Count(data[:at], []byte("\n")), 1 + utf8.RuneCount(data[lineStart:at]), cause}
}

const jsonSpace = " \t\r\n"

// jsonMistake returns the offset and the cause of the first mistake, or no cause.
func jsonMistake(data []byte) (at int, cause string) {
	if markLength(data) > 0 || seemsUTF16(data) {
		return 0, "the text is in UTF-16 or UTF-32; use UTF-8"
	}
	for at < len(data) {
		r, size := utf8.DecodeRune(data[at:])
		if r == utf8.RuneError && size == 1 {
			return at, "the text is not in UTF-8"
		}
		at += size
	}
	if json.Valid(data) {
		return 0, ""
	}
	// A decoder tells a document that is cut short from one whose last byte is wrong.
	err := json.NewDecoder(bytes.NewReader(data)).Decode(new(json.RawMessage))
	syntax, wrong := errors.AsType[*json.SyntaxError](json.Unmarshal(data, new(struct{})))
	if _, within := errors.AsType[*json.SyntaxError](err); !wrong || err != nil && !within {
		return len(data), "unexpected end of the document"
	}
	at = min(max(int(syntax.Offset)-1, 0), len(data)-1)
	for !utf8.RuneStart(data[at]) { // The offset is the end of the wrong character.
		at--
	}
	before := bytes.TrimRight(data[:at], jsonSpace)
	switch r, _ := utf8.DecodeRune(data[at:]); {
	case err == nil:
		return at, "unexpected text after the end of the document"
	case (r == '}' || r == ']') && bytes.HasSuffix(before, []byte(",")):
		return len(before) - 1, fmt.Sprintf("remove the comma before %c", r)
	case r == '\'' || r == '“' || r == '”' || r == '‘' || r == '„':
		return at, fmt.Sprintf(`write names and strings in straight double quotes ("), not in %c`, r)
	case r == '/' || r == '#':
		return at, "JSON has no comments"
	case r >= utf8.RuneSelf:
		return at, fmt.Sprintf("unexpected character %+q", r)
	}
	return at, syntax.Error()
}

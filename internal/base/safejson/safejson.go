package safejson

import (
	"fmt"
	"io"
	"slices"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Escape escapes the characters of a JSON text that are not printable. Apart from white space, they can only occur in strings,
// where an escape means the same. It may return text itself.
func Escape(text []byte) []byte {
	if !slices.ContainsFunc(text, func(b byte) bool { return b > '~' || b < ' ' && b != '\n' }) {
		return text
	}
	safe := make([]byte, 0, len(text))
	for _, r := range string(text) {
		if r == '\n' || r == '\r' || r == '\t' || unicode.IsPrint(r) {
			safe = utf8.AppendRune(safe, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			safe = fmt.Appendf(safe, `\u%04x`, unit)
		}
	}
	return safe
}

// Writer escapes JSON on its way to To. A write must not end within a character.
type Writer struct{ To io.Writer }

func (w Writer) Write(p []byte) (int, error) {
	if _, err := w.To.Write(Escape(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

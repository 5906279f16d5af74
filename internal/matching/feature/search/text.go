package search

import (
	"bytes"
	"strings"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/internal/base/envelope"
)

// Text is what somebody has typed in order to find a task. It matches in upper or lower case, and whatever the spacing around the
// punctuation of JSON. It is for one goroutine.
type Text struct {
	folded []byte
	// literal is a part of it that every match has byte for byte.
	literal []byte
	// number says that it ends with a number as the value of a JSON field. "id": 4 does not mean "id": 42.
	number  bool
	scratch []byte
}

// NewText returns nil for an empty text.
func NewText(text string) *Text {
	folded := fold(nil, []byte(strings.TrimSpace(text)))
	if len(folded) == 0 {
		return nil
	}
	stem := bytes.TrimRight(folded, "0123456789.-")
	return &Text{folded: folded, literal: longestLiteral(folded), number: len(stem) < len(folded) && bytes.HasSuffix(stem, []byte(`":`))}
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

func isPunctuation(c byte) bool {
	return c == ':' || c == ',' || c == '{' || c == '}' || c == '[' || c == ']'
}

// lowerASCII maps a byte to its lower case.
var lowerASCII = func() (table [256]byte) {
	for i := range table {
		table[i] = byte(i)
	}
	copy(table['A':], "abcdefghijklmnopqrstuvwxyz")
	return table
}()

// fold overwrites a buffer with a text in lower case, without space beside punctuation, and with other space as one blank.
func fold(buffer, text []byte) []byte {
	out := append(buffer[:0], text...)
	n := 0
	var bits byte
	for i, c := range text {
		bits |= c
		if c <= ' ' && isSpace(c) {
			if (n > 0 && isPunctuation(out[n-1])) || (i+1 < len(text) && (isSpace(text[i+1]) || isPunctuation(text[i+1]))) {
				continue
			}
			c = ' '
		}
		out[n] = lowerASCII[c]
		n++
	}
	if bits >= utf8.RuneSelf && utf8.Valid(text) {
		return bytes.ToLower(out[:n])
	}
	return out[:n]
}

// cannotBeIn spares most values the folding: they lack a character of the text, or a run that folding leaves alone.
func (t *Text) cannotBeIn(value []byte) bool {
	if !bytes.Contains(value, t.literal) {
		return true
	}
	for _, c := range t.folded {
		// İ and the Kelvin sign have i and k as their lower case.
		if c >= 'a' && c <= 'z' && c != 'i' && c != 'k' && bytes.IndexByte(value, c) < 0 && bytes.IndexByte(value, c-'a'+'A') < 0 {
			return true
		}
	}
	return false
}

// longestLiteral returns the longest run of digits and ASCII signs without space that folding could have changed.
func longestLiteral(folded []byte) (longest []byte) {
	for run := range bytes.FieldsFuncSeq(folded, func(r rune) bool { return r <= ' ' || r >= 'a' || isPunctuation(byte(r)) }) {
		if len(run) > len(longest) {
			longest = run
		}
	}
	return longest
}

// index returns where the first match is in the folded form of a value, or -1.
func (t *Text) index(value []byte) int {
	if t.cannotBeIn(value) {
		return -1
	}
	t.scratch = fold(t.scratch, value)
	for from := 0; ; {
		i := bytes.Index(t.scratch[from:], t.folded)
		if i < 0 {
			return -1
		}
		rest := t.scratch[from+i+len(t.folded):]
		if !t.number || len(rest) == 0 || rest[0] < '0' || rest[0] > '9' {
			return from + i
		}
		from += i + 1
	}
}

// In reports whether a value has the text.
func (t *Text) In(value []byte) bool { return len(value) > 0 && t.index(value) >= 0 }

// InPayload is In that also decodes the escapes of JSON.
func (t *Text) InPayload(payload []byte) bool { return t.In(payload) || t.In(unescaped(payload)) }

// idPrefix is how much of an ID has to be typed. A shorter number is more likely to mean something else.
const idPrefix = 8

// mayBeID spares most searches the formatting of each ID.
func (t *Text) mayBeID() bool {
	return len(t.folded) >= idPrefix && len(bytes.TrimLeft(t.folded, "0123456789abcdef-")) == 0
}

const (
	excerptBytes = 160
	excerptLead  = 40 // before a match
)

// Excerpt returns a part of a payload on one line, around the first match of t, which may be nil. It is empty unless the payload is text.
func Excerpt(payload []byte, t *Text) string {
	if !utf8.Valid(payload) {
		return ""
	}
	if envelope.Label(payload) != "" {
		payload = []byte(envelope.Text(payload))
	}
	if t != nil && !t.In(payload) && t.InPayload(payload) {
		payload = unescaped(payload)
	}
	from := 0
	if t != nil {
		if at := t.offset(payload); at+len(t.folded) > excerptBytes/2 {
			from = max(at-excerptLead, 0)
		}
	}
	to := min(from+excerptBytes, len(payload))
	excerpt := strings.Join(strings.Fields(strings.ToValidUTF8(string(payload[from:to]), "")), " ")
	if from > 0 {
		excerpt = "…" + excerpt
	}
	if to < len(payload) {
		excerpt += "…"
	}
	return excerpt
}

// offset returns about where the first match is in a value, or 0.
func (t *Text) offset(value []byte) int {
	at := max(t.index(value), 0)
	visible := at - bytes.Count(t.scratch[:at], []byte{' '})
	for i, c := range value {
		if isSpace(c) {
			continue
		}
		if visible == 0 {
			return i
		}
		visible--
	}
	return 0
}

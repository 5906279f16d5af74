package taskjson

import (
	"bytes"
	"encoding/base64"
	"iter"
	"strconv"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// reader consumes a document. Once it has declined, nothing is left to read, so callers need to check only at the end.
type reader struct {
	rest     []byte
	declined bool
}

func (r *reader) decline() { r.rest, r.declined = nil, true }

// done reports whether the whole document has been accepted.
func (r *reader) done() bool {
	r.peek()
	return !r.declined && len(r.rest) == 0
}

// peek skips white space and returns the next byte, or 0 at the end.
func (r *reader) peek() byte {
	for ; len(r.rest) > 0; r.rest = r.rest[1:] {
		if c := r.rest[0]; c > ' ' || c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}
	return 0
}

// take consumes c if it comes next.
func (r *reader) take(c byte) bool {
	if r.peek() != c {
		return false
	}
	r.rest = r.rest[1:]
	return true
}

func (r *reader) expect(c byte) {
	if !r.take(c) {
		r.decline()
	}
}

func (r *reader) word(w string) bool {
	r.peek()
	if len(r.rest) < len(w) || string(r.rest[:len(w)]) != w {
		return false
	}
	r.rest = r.rest[len(w):]
	return true
}

// begin enters a list or an object, and reports whether it has an element.
func (r *reader) begin(opening, closing byte) bool {
	r.expect(opening)
	return !r.take(closing) && !r.declined
}

// more reports whether another element follows, or else leaves the list or object.
func (r *reader) more(closing byte) bool {
	if r.take(',') {
		return true
	}
	r.expect(closing)
	return false
}

// elements yields before each element of a list. The loop must read it.
func (r *reader) elements() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i, ok := 0, r.begin('[', ']'); ok && yield(i); i, ok = i+1, r.more(']') {
		}
	}
}

// members yields the names in an object. The loop must read their values.
func (r *reader) members() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for ok := r.begin('{', '}'); ok && yield(r.name()); ok = r.more('}') {
		}
	}
}

// name reads up to the value of a member. It declines escapes, which the generic codec does not understand in every name.
func (r *reader) name() []byte {
	name, escaped := r.rawString()
	if r.expect(':'); escaped {
		r.decline()
	}
	return name
}

// fieldSet has the numbers of the fields that an object has had.
type fieldSet uint64

// once declines a field that occurs twice. It returns r, to read the value.
func (r *reader) once(seen *fieldSet, number uint) *reader {
	if *seen&(1<<number) != 0 {
		r.decline()
	}
	*seen |= 1 << number
	return r
}

// plain has the bytes that stand for themselves in a string and are safe on a terminal.
var plain = func() (is [256]bool) {
	for c := ' '; c <= '~'; c++ {
		is[c] = c != '"' && c != '\\'
	}
	return is
}()

// rawString returns what is between the quotation marks of a valid string.
func (r *reader) rawString() (raw []byte, escaped bool) {
	r.expect('"')
	s, ascii := r.rest, true
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case plain[c]:
		case c == '"' && (ascii || utf8.Valid(s[:i])):
			r.rest = s[i+1:]
			return s[:i], escaped
		case c == '\\':
			_, n := escape(s[i:])
			if n == 0 {
				r.decline()
				return nil, false
			}
			i, escaped = i+n-1, true
		case c > '~':
			ascii = false
		default:
			i = len(s)
		}
	}
	r.decline()
	return nil, false
}

// escape returns the character for which the start of s stands, and the length of that escape, or 0 if it is invalid.
func escape(s []byte) (c rune, n int) {
	if len(s) < 2 {
		return 0, 0
	}
	if i := bytes.IndexByte([]byte(`"\/bfnrt`), s[1]); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), 2
	}
	switch c = codeUnit(s); {
	case c < 0:
		return 0, 0
	case !utf16.IsSurrogate(c):
		return c, 6
	}
	if c = utf16.DecodeRune(c, codeUnit(s[6:])); c == utf8.RuneError {
		return 0, 0
	}
	return c, 12
}

// codeUnit returns the value of the escape, such as \u00e9, with which s starts, or -1.
func codeUnit(s []byte) rune {
	if len(s) >= 6 && s[0] == '\\' && s[1] == 'u' {
		if n, err := strconv.ParseUint(string(s[2:6]), 16, 16); err == nil {
			return rune(n)
		}
	}
	return -1
}

// text returns the content of a string, which may be a part of the document.
func (r *reader) text() []byte {
	raw, escaped := r.rawString()
	if !escaped {
		return raw
	}
	out := make([]byte, 0, len(raw))
	for {
		i := bytes.IndexByte(raw, '\\')
		if i < 0 {
			return append(out, raw...)
		}
		c, n := escape(raw[i:])
		out, raw = utf8.AppendRune(append(out, raw[:i]...), c), raw[i+n:]
	}
}

func (r *reader) string() string { return string(r.text()) }

// stringLike saves the copy of a string that equals the previous one.
func (r *reader) stringLike(previous string) string {
	if text := r.text(); string(text) != previous {
		return string(text)
	}
	return previous
}

func (r *reader) stringMap() map[string]string {
	m := map[string]string{}
	for name := range r.members() {
		if _, twice := m[string(name)]; twice {
			r.decline()
		}
		m[string(name)] = r.string()
	}
	return m
}

// bytes reads standard base64 with padding.
func (r *reader) bytes() []byte {
	// Decoding checks the characters, so a string without escapes needs no other scan.
	if r.peek() == '"' {
		if raw, rest, closed := bytes.Cut(r.rest[1:], []byte{'"'}); closed {
			if data, ok := fromBase64(raw); ok {
				r.rest = rest
				return data
			}
		}
	}
	data, ok := fromBase64(r.text())
	if !ok {
		r.decline()
	}
	return data
}

func fromBase64(text []byte) ([]byte, bool) {
	// Decoding would skip line breaks.
	if bytes.IndexByte(text, '\n') >= 0 || bytes.IndexByte(text, '\r') >= 0 {
		return nil, false
	}
	size := len(bytes.TrimRight(text, "=")) * 3 / 4
	data, err := base64.StdEncoding.AppendDecode(make([]byte, 0, size), text)
	return data, err == nil
}

func (r *reader) bool() bool {
	if r.word("true") {
		return true
	}
	if !r.word("false") {
		r.decline()
	}
	return false
}

// countDigits returns the number of digits with which s starts.
func countDigits(s []byte) (n int) {
	for n < len(s) && '0' <= s[n] && s[n] <= '9' {
		n++
	}
	return n
}

// maxDigits keeps a number within an int32, and is the precision of a duration.
const maxDigits = 9

// cutNumber splits s after up to maxDigits digits without a leading zero.
func cutNumber(s []byte) (value int32, rest []byte, ok bool) {
	n := countDigits(s)
	if n == 0 || n > maxDigits || n > 1 && s[0] == '0' {
		return 0, nil, false
	}
	for _, c := range s[:n] {
		value = 10*value + int32(c-'0')
	}
	return value, s[n:], true
}

// int32 reads a number that is not negative. A fraction or an exponent stays unread, and so is declined next.
func (r *reader) int32() int32 {
	r.peek()
	value, rest, ok := cutNumber(r.rest)
	if r.rest = rest; !ok {
		r.decline()
	}
	return value
}

// duration reads seconds, such as "1.5s".
func (r *reader) duration() *durationpb.Duration {
	seconds, rest, ok := cutNumber(r.text())
	d := &durationpb.Duration{Seconds: int64(seconds)}
	if len(rest) > 0 && rest[0] == '.' {
		n := countDigits(rest[1:])
		for i := range maxDigits {
			if d.Nanos *= 10; i < n {
				d.Nanos += int32(rest[1+i] - '0')
			}
		}
		ok, rest = n > 0 && n <= maxDigits, rest[1+n:]
	}
	if !ok || string(rest) != "s" {
		r.decline()
	}
	return d
}

func (r *reader) timestamp() *timestamppb.Timestamp {
	text := r.text()
	t, err := time.Parse(time.RFC3339Nano, string(text))
	stamp := timestamppb.New(t)
	// Parse allows a comma, and drops what is below a nanosecond.
	_, fraction, _ := bytes.Cut(text, []byte{'.'})
	if err != nil || !stamp.IsValid() || countDigits(fraction) > maxDigits || bytes.IndexByte(text, ',') >= 0 {
		r.decline()
	}
	return stamp
}

// maxDepth limits the nesting of a payload, and so the stack.
const maxDepth = 32

// value returns any JSON value without its white space. It may be a part of the document.
func (r *reader) value() []byte {
	r.peek()
	start := r.rest
	r.skip(maxDepth)
	if r.declined {
		return nil
	}
	return compact(start[:len(start)-len(r.rest)])
}

// skip checks and consumes a value.
func (r *reader) skip(depth int) {
	switch c := r.peek(); {
	case depth == 0:
		r.decline()
	case c == '"':
		r.rawString()
	case c == '{':
		for ok := r.begin('{', '}'); ok; ok = r.more('}') {
			r.rawString()
			r.expect(':')
			r.skip(depth - 1)
		}
	case c == '[':
		for ok := r.begin('[', ']'); ok; ok = r.more(']') {
			r.skip(depth - 1)
		}
	case c == '-' || '0' <= c && c <= '9':
		r.skipNumber()
	case !r.word("true") && !r.word("false") && !r.word("null"):
		r.decline()
	}
}

func (r *reader) skipNumber() {
	// Unlike take, next allows no white space.
	next := func(a, b byte) bool {
		ok := len(r.rest) > 0 && (r.rest[0] == a || r.rest[0] == b)
		if ok {
			r.rest = r.rest[1:]
		}
		return ok
	}
	digits := func() {
		n := countDigits(r.rest)
		if r.rest = r.rest[n:]; n == 0 {
			r.decline()
		}
	}
	if next('-', '-'); !next('0', '0') {
		digits()
	}
	if next('.', '.') {
		digits()
	}
	if next('e', 'E') {
		next('+', '-')
		digits()
	}
}

// compact removes the white space from a valid value. If there is none, it returns value itself.
func compact(value []byte) []byte {
	if bytes.IndexByte(value, ' ') < 0 && bytes.IndexByte(value, '\n') < 0 && bytes.IndexByte(value, '\t') < 0 && bytes.IndexByte(value, '\r') < 0 {
		return value
	}
	var out []byte
	from, quoted := 0, false
	for i := 0; i < len(value); i++ {
		switch c := value[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c <= ' ' && !quoted:
			if out == nil {
				out = make([]byte, 0, len(value))
			}
			out, from = append(out, value[from:i]...), i+1
		}
	}
	if out == nil {
		return value
	}
	return append(out, value[from:]...)
}

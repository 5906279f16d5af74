package errorgroup

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// IDLength is the length of a group's ID, in hexadecimal digits.
	IDLength = 12
	// A pattern ends after about maxShape bytes, or before its value number maxValues+1. Errors that differ only
	// beyond that are in one group. Values do not count towards the bytes, or their lengths would decide the group.
	maxShape  = 300
	maxValues = 12
	// maxSteps bounds the work for a text that consists of values, which do not make the shape longer.
	maxSteps = 600
	// hole stands for a value in a shape. It cannot come from a text, whose control characters become spaces.
	hole = "\x00"
)

// Class is what a value looks like. It is only for display: an ID can happen to consist of digits, so the class has no
// part in deciding the group.
type Class string

// The classes of values.
const (
	Number  Class = "number"
	ID      Class = "id"
	Address Class = "address" // a URL, host, IP address or email address
	Path    Class = "path"
	Time    Class = "time"
	Name    Class = "name"
)

// Value is a part that was taken out of an error.
type Value struct {
	Class Class
	Text  string
	// Role says whether it has a part in deciding the group.
	Role Role
}

// Pattern is an error with its values taken out. Errors are in the same group if they have the same Type and Shape, and
// name the same things in the program.
type Pattern struct {
	// Shape is valid UTF-8, and has a NUL in the place of each value.
	Shape  string
	Values []Value
	// Type is as the worker has reported it beside the text, or empty.
	Type string

	// printed is the pattern of an error with its colours or its box, if it has any. It decides the broad group.
	printed *Pattern
}

// ID returns the ID of the pattern's group, which is the same in all queues.
func (p Pattern) ID() string {
	return digest(p.broadKey())[:kinLength] + digest(p.key())[kinLength:]
}

func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:IDLength/2])
}

// String returns the pattern with placeholders such as <address>.
func (p Pattern) String() string {
	return fill(p.Shape, func(i int) string { return p.Values[i].shown() })
}

func (c Class) placeholder() string { return "<" + string(c) + ">" }

// fill replaces the holes of a shape.
func fill(shape string, value func(i int) string) string {
	var b strings.Builder
	for i, part := range strings.Split(shape, hole) {
		if i > 0 {
			b.WriteString(value(i - 1))
		}
		b.WriteString(part)
	}
	return b.String()
}

// ValidID reports whether id has the form of a group's ID.
func ValidID(id string) bool {
	return len(id) == IDLength && strings.Trim(id, "0123456789abcdef") == ""
}

// Parse returns the pattern of an error without a type. It accepts any bytes.
func Parse(text string) Pattern { return ParseTyped("", text) }

// ParseTyped is Parse for an error that may have a type.
func ParseTyped(errorType, text string) Pattern {
	text = strings.ToValidUTF8(text, "\uFFFD")
	plain := undecorated(text)
	p := parse(plain)
	if p.Type = errorType; plain != text {
		p.printed = new(parse(text))
		p.printed.Type = errorType
	}
	return p
}

func parse(text string) Pattern {
	p := parser{text: message(text), shape: make([]byte, 0, 128)}
	for steps := 0; p.at < len(p.text) && len(p.shape) < maxShape && !p.full && steps < maxSteps; steps++ {
		p.step()
	}
	return Pattern{Shape: strings.TrimSpace(string(p.shape)), Values: p.values}
}

type parser struct {
	text string
	at   int

	shape  []byte
	values []Value
	full   bool // a value had no room

	// from and to are the range of the last value in text, and shapeEnd is the length of the shape after its hole.
	from, to, shapeEnd int
	// word is the last word, unless a value has followed it.
	word string
	// closer is where a quotation ends whose content is read as text. No other one can begin there.
	closer int
	// unclosed has the marks that have no closing one in the rest of the text, so that it is searched only once.
	unclosed string
}

// step reads at least one character.
func (p *parser) step() {
	rest := p.text[p.at:]
	r, size := utf8.DecodeRuneInString(rest)
	switch {
	case unicode.IsSpace(r) || unicode.IsControl(r):
		// How a text is indented or wrapped makes no difference.
		if n := len(p.shape); n > 0 && p.shape[n-1] != ' ' {
			p.shape = append(p.shape, ' ')
		}
		p.at += size
	case closingQuote(r) != 0 && p.quotation(r, size):
	default:
		if n, class := compound(rest, p.before(), p.word); n > 0 {
			p.take(n, class)
		} else if n := wordLength(rest); n > 0 {
			p.readWord(rest[:n], rest[n:])
		} else {
			p.keep(size)
		}
	}
}

// before returns the byte in front of the current position, or a space at the start.
func (p *parser) before() byte {
	if p.at == 0 {
		return ' '
	}
	return p.text[p.at-1]
}

// keep copies n bytes to the shape.
func (p *parser) keep(n int) {
	// One word can be as long as the whole text.
	p.shape = append(p.shape, cut(p.text[p.at:p.at+n], maxShape-len(p.shape)+utf8.UTFMax)...)
	p.at += n
}

// take takes n bytes out as a value.
func (p *parser) take(n int, class Class) {
	// Values with nothing but separators between them are one. That joins the parts of dates and versions, and makes
	// lists of different lengths equal.
	if last := len(p.values) - 1; last >= 0 && separates(p.text[p.to:p.at]) {
		p.shape, p.to = p.shape[:p.shapeEnd], p.at+n
		v := &p.values[last]
		v.Text, v.Role = p.text[p.from:p.to], min(v.Role, Subject)
		if v.Class == Number || v.Class == ID {
			v.Class = classOfJoined(v.Text, v.Class)
		}
	} else if p.full = len(p.values) == maxValues; !p.full {
		p.from, p.to = p.at, p.at+n
		p.shape = append(p.shape, hole...)
		p.shapeEnd = len(p.shape)
		p.values = append(p.values, Value{Class: class, Text: p.text[p.from:p.to]})
	}
	p.at, p.word = p.at+n, ""
}

func separates(between string) bool {
	return len(between) == 1 && strings.Contains(" .,:/+-", between) || between == "" || between == "  " || between == ", " || between == " +" || between == " -"
}

func (p *parser) readWord(word, rest string) {
	switch {
	case isStatus(word, p.word, rest, endsWithHTTPVersion(p.text[:p.at])):
	case isDateName(word, rest):
		p.take(len(word), Time)
		return
	case isValue(word):
		p.take(len(word), classOfWord(word))
		return
	case p.before() == '=' && p.word != "" && !introducesMessage(p.word):
		// In user=alice, only the position shows that alice is a value.
		p.take(len(word), Name)
		return
	}
	p.keep(len(word))
	p.word = word
}

// quotation reads what begins with a quotation mark. It returns false if the mark opens nothing.
func (p *parser) quotation(open rune, size int) bool {
	// After a letter, it is an apostrophe.
	if isAlphanumeric(p.before()) || p.at > 0 && p.at == p.closer || strings.ContainsRune(p.unclosed, open) {
		return false
	}
	n, content := quoted(p.text[p.at:], open, size)
	if n == 0 {
		p.unclosed += string(open)
		return false
	}
	previous := strings.TrimRight(p.text[:p.at], " \t\r\n")
	field := strings.HasPrefix(p.text[p.at+n:], ":") && (strings.HasSuffix(previous, "{") || strings.HasSuffix(previous, ","))
	// Some quotations are the error itself: {"code": "card_declined"}, or Python's OSError('disk is full').
	itself := introducesMessage(p.word) && (strings.HasSuffix(previous, `":`) || strings.HasSuffix(previous, `':`) || strings.HasSuffix(previous, "=")) ||
		strings.Contains(content, " ") && (strings.HasSuffix(previous, "(") || introducesMessage(p.word))
	if field || itself {
		p.closer = p.at + size + len(content)
		p.keep(size)
		return true
	}
	class := Name
	if length, c := compound(content, ' ', ""); length == len(content) && length > 0 {
		class = c
	}
	before := len(p.values)
	if p.take(n, class); len(p.values) > before {
		p.values[before].Role = roleOf(previous, content)
	}
	return true
}

func closingQuote(open rune) rune {
	switch open {
	case '"', '\'', '`':
		return open
	case '“':
		return '”'
	case '„':
		return '“'
	case '‘':
		return '’'
	case '«':
		return '»'
	}
	return 0
}

// quoted returns the length of the quotation at the start of s, with its marks, and its content. n is 0 if it never ends.
func quoted(s string, open rune, size int) (n int, content string) {
	closing, escaped := closingQuote(open), false
	for i, r := range s[size:] {
		end := size + i + utf8.RuneLen(r)
		// The apostrophe in 'O'Brien' closes nothing. Ruby and older tools write `name'.
		if !escaped && (r == closing || open == '`' && r == '\'') && (r != '\'' || end == len(s) || !isAlphanumeric(s[end])) {
			return end, s[size : size+i]
		}
		escaped = r == '\\' && !escaped
	}
	return 0, ""
}

// cut returns at most n bytes of s, without splitting a character.
func cut(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

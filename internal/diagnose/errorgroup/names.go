package errorgroup

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Role is the part that a value has in its error.
type Role uint8

const (
	// Data varies from task to task.
	Data Role = iota
	// Subject stands where errors name something in the program, but looks like data, as in KeyError: 'order-17'.
	Subject
	// Identifier names something in the program, as in KeyError: 'email'. Another one is another bug.
	Identifier
)

// kinLength is the number of digits that the ID of a group shares with that of its broad group.
const kinLength = 4

var (
	// subjects end the text in front of a quoted key, attribute, column or the like.
	subjects = []string{"keyerror:", "keyerror(", "key not found:", "array key", "attribute", "argument", "argument:", "nameerror: name", "import name",
		"module named", "variable", "method", "property", "(reading", "(setting", "field", "column", "column:", "relation", "table", "constraint"}
	// spelling matches one part of a name in snake case or camel case.
	spelling = regexp.MustCompile(`^(?:[A-Z]*|[A-Z]?[a-z]+|[A-Z]?[a-z]{2,}(?:[A-Z][a-z]{2,})*(?:Id|ID|At|By|To|Of|URL)?)$`)
	// phrase matches names of other habits: address1, Content-Type and "first name".
	phrase         = regexp.MustCompile(`^(?:[a-z_]{3,}\d|[A-Z][a-z]*(?:-[A-Z][a-z]+)+|[a-z]+(?: [a-z]+){1,2})$`)
	unpronounced   = regexp.MustCompile(`(?i)[b-df-hj-np-tv-xz]{6}`)
	longestSubject = len(slices.MaxFunc(subjects, func(a, b string) int { return len(a) - len(b) }))
)

// roleOf returns the role of a quotation, given the text in front of it.
func roleOf(previous, content string) Role {
	previous = strings.ToLower(previous[max(len(previous)-longestSubject-1, 0):])
	switch {
	case !slices.ContainsFunc(subjects, func(s string) bool {
		rest, found := strings.CutSuffix(previous, s)
		return found && (rest == "" || !isLetter(rest[len(rest)-1]))
	}):
		return Data
	case isIdentifier(content):
		return Identifier
	}
	return Subject
}

// isIdentifier reports whether a programmer may have typed a name. Numbers, dots and most hyphens rule it out, because they are
// what IDs, addresses and file names have.
func isIdentifier(name string) bool {
	if len(name) <= 64 && phrase.MatchString(name) && !unpronounced.MatchString(name) && !only(name, hexDigits) {
		return true
	}
	if name == "" || len(name) > 64 || isValue(name) || len(name) >= 4 && only(name, hexDigits) || unpronounced.MatchString(name) {
		return false
	}
	return !slices.ContainsFunc(strings.Split(name, "_"), func(part string) bool { return !spelling.MatchString(part) })
}

// shown returns what stands for the value in the pattern of its group.
func (v Value) shown() string {
	if v.Role == Identifier {
		return v.Text
	}
	return v.Class.placeholder()
}

// broadKey is the same for the errors of one broad group. A shape has no control characters but its holes, and a
// quoted type has none at all, so no two pairs have the same key.
func (p Pattern) broadKey() string {
	if p.Type == "" {
		return p.Shape
	}
	return p.Shape + "\x01" + strconv.QuoteToASCII(p.Type)
}

// key is the same for the errors of one group.
func (p Pattern) key() string {
	key := p.broadKey()
	for _, v := range p.Values {
		switch v.Role {
		case Subject:
			key += "\n"
		case Identifier:
			key += "\n" + v.Text
		}
	}
	return key
}

// BroadID returns the ID of the group that the error is in if identifiers count as data, and colours and boxes as
// text. Release 1c08e9f6 knows only these groups, so stored marks and filters have their IDs.
func (p Pattern) BroadID() string { return digest(cmp.Or(p.printed, &p).broadKey()) }

// broad returns the pattern of the broad group.
func (p Pattern) broad() Pattern {
	p = *cmp.Or(p.printed, &p)
	p.Values = slices.Clone(p.Values)
	for i := range p.Values {
		p.Values[i].Role = Data
	}
	return p
}

// In reports whether the error is in the group or the broad group with an ID.
func (p Pattern) In(id string) bool { return id == p.BroadID() || id == p.ID() }

// Akin reports whether one of two IDs may be that of the other's broad group.
// It does not recognise the broad groups of errors with colours or boxes.
func Akin(a, b string) bool {
	return len(a) == IDLength && strings.HasPrefix(b, a[:kinLength])
}

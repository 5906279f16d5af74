package input

import (
	"math/big"
	"regexp"
	"strings"
)

var sizeWithUnit = regexp.MustCompile(`^(.*?[\d.])[\s\pZ]*(?:([kmgtp])(i?)b?|b|bytes?)$`)

// Size reads a number of bytes: "4096", "1.5GiB", "1 gb", "512Mi". Units with an i are powers of 1024, and the others powers
// of 1000, as in Kubernetes. A fraction of a unit is rounded down to whole bytes.
func Size[T Integer](text string) (T, error) {
	s, failure := strings.ToLower(strings.TrimSpace(text)), &Error{Text: text, Want: "a size such as 4096, 64KiB or 1.5GB"}
	if len(s) > maxValueBytes {
		return 0, failure
	}
	var n *big.Int
	switch m := sizeWithUnit.FindStringSubmatch(s); {
	case m == nil || otherBase.MatchString(s) && len(m[1]) > 1 && m[2] == "": // 0x1b is a number
		n, failure.Cause = whole(s)
	case m[2] == "":
		n, failure.Cause = whole(m[1])
	case strings.Contains(m[1], ","):
		failure.Cause = ambiguousComma
	case exact(m[1]) != nil:
		base, unit := int64(1000), int64(1)
		if m[3] == "i" {
			base = 1024
		}
		for range 1 + strings.Index("kmgtp", m[2]) {
			unit *= base
		}
		n = times(exact(m[1]), unit)
	}
	return fit[T](n, failure)
}

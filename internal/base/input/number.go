package input

import (
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// Integer is a type that Int can return.
type Integer interface {
	int | int32 | int64 | uint | uint32 | uint64
}

var (
	decimal     = regexp.MustCompile(`^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d{1,2})?$`)
	otherBase   = regexp.MustCompile(`^[+-]?0[xXoObB]`)
	thousands   = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}([,' \x{a0}\x{202f}]\d{3})+$`)
	pointGroups = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}(\.\d{3})+$`)
	underscores = regexp.MustCompile(`^[+-]?\d+(_\d+)+$`)
	separators  = strings.NewReplacer(",", "", "'", "", " ", "", "\u00a0", "", "\u202f", "", "_", "")
)

// Int reads a whole number: "100", "1,000", "1_000", "1e6". It is decimal even with leading zeros, unless it begins with
// 0x, 0o or 0b.
func Int[T Integer](text string) (T, error) {
	n, cause := whole(strings.TrimSpace(text))
	return fit[T](n, &Error{text, "a whole number", cause})
}

// whole returns nil and perhaps a cause if s is no whole number.
func whole(s string) (n *big.Int, cause string) {
	switch {
	case len(s) > maxValueBytes:
		return nil, ""
	case otherBase.MatchString(s):
		n, _ = new(big.Int).SetString(s, 0)
		return n, ""
	case pointGroups.MatchString(s):
		return nil, "the point could mark a fraction or thousands: leave it out"
	case thousands.MatchString(s), underscores.MatchString(s):
		s = separators.Replace(s)
	}
	if r := exact(s); r != nil && r.IsInt() {
		return r.Num(), ""
	}
	return nil, ""
}

// exact returns the value of a decimal number, or nil. A float64 would lose digits of large sizes and durations.
func exact(s string) *big.Rat {
	if !decimal.MatchString(s) {
		return nil
	}
	r, _ := new(big.Rat).SetString(s)
	return r
}

// times returns r·unit, rounded towards zero.
func times(r *big.Rat, unit int64) *big.Int {
	n := new(big.Int).Mul(r.Num(), big.NewInt(unit))
	return n.Quo(n, r.Denom())
}

// fit converts n, or returns failure if it is nil or T cannot hold it.
func fit[T Integer](n *big.Int, failure *Error) (T, error) {
	switch {
	case n == nil:
		return 0, failure
	case n.IsUint64() && T(n.Uint64()) >= 0 && uint64(T(n.Uint64())) == n.Uint64():
		return T(n.Uint64()), nil
	case n.IsInt64() && T(n.Int64()) < 0 && int64(T(n.Int64())) == n.Int64():
		return T(n.Int64()), nil
	}
	failure.Cause = outOfRange
	return 0, failure
}

// Number reads a number that may have a fraction. It is never NaN.
func Number(text string) (float64, error) {
	s, failure := strings.TrimSpace(text), &Error{Text: text, Want: "a number"}
	if strings.Contains(s, ",") {
		failure.Cause = ambiguousComma
		return 0, failure
	}
	if x, err := strconv.ParseFloat(s, 64); err == nil && !math.IsNaN(x) {
		return x, nil
	}
	if n, err := Int[int64](s); err == nil {
		return float64(n), nil
	}
	return 0, failure
}

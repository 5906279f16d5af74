package shard

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Decimal is the text of an exact number, such as -12.50 or 1E-7, as part of a sharding key. The number of digits behind
// the point belongs to it: 1.5 and 1.50 are two keys.
type Decimal string

// maxDecimalDigits limits the digits of a Decimal, and those on either side of its point. Beyond it, Tarantool rounds,
// refuses or keeps a number, depending on its version.
const maxDecimalDigits = 38

// ErrDecimal says that a Decimal is not a number that has a hash.
var ErrDecimal = errors.New("invalid decimal")

var decimalForm = regexp.MustCompile(`^([+-]?)(\d*)(?:\.(\d*))?(?:[eE]([+-]?0*\d{1,3}))?$`)

// oldDecimalForm is what programs below feature level 5 read.
var oldDecimalForm = regexp.MustCompile(`^[+-]?\d+(\.\d+)?([eE][+-]?\d{1,3})?$`)

// decimal is digits divided by 10 to the power of scale.
type decimal struct {
	negative bool
	digits   string // at least one, and no zero before others
	scale    int
}

func (text Decimal) parse() (decimal, error) {
	refuse := func(why string) (decimal, error) {
		return decimal{}, fmt.Errorf("%w %.64q: %s", ErrDecimal, string(text), why)
	}
	m := decimalForm.FindStringSubmatch(string(text))
	if m == nil || m[2]+m[3] == "" {
		return refuse("write digits with an optional sign and point, such as -12.50")
	}
	exponent, _ := strconv.Atoi(m[4]) // 0 if there is none
	d := decimal{negative: m[1] == "-", digits: strings.TrimLeft(m[2]+m[3], "0"), scale: len(m[3]) - exponent}
	if d.digits == "" {
		d.digits = "0"
	}
	if max(len(d.digits), d.scale, len(d.digits)-d.scale) > maxDecimalDigits {
		return refuse(fmt.Sprintf("it has more than %d digits when written without an exponent", maxDecimalDigits))
	}
	return d, nil
}

func (d decimal) negativeZero() bool { return d.negative && d.digits == "0" }

// HasNewDecimal reports whether a valid key has a Decimal that programs below feature level 5 refuse.
func HasNewDecimal(parts []any) bool {
	return slices.ContainsFunc(parts, func(part any) bool {
		if text, ok := part.(Decimal); ok {
			d, _ := text.parse()
			return d.scale < 0 || d.negativeZero() || !oldDecimalForm.MatchString(string(text))
		}
		rv := reflect.ValueOf(part)
		if rv.Kind() != reflect.Slice || rv.Type().Elem() != reflect.TypeFor[any]() {
			return false
		}
		list, _ := plainValue(rv)
		return HasNewDecimal(list.([]any))
	})
}

// appendMP appends Tarantool's extension value: the scale, then two digits to a byte, with the sign in the last half.
func (text Decimal) appendMP(dst []byte) ([]byte, error) {
	d, err := text.parse()
	if err != nil {
		return dst, err
	}
	sign := byte(0xc)
	if d.negative {
		sign = 0xd
	}
	halves := append([]byte(strings.Repeat("0", 1-len(d.digits)%2)+d.digits), '0'+sign)
	body := appendInt(nil, int64(d.scale))
	for i := 0; i < len(halves); i += 2 {
		body = append(body, (halves[i]-'0')<<4|(halves[i+1]-'0'))
	}
	return appendExt(dst, extDecimal, body), nil
}

// appendText appends the number as Tarantool shows it before version 3.5, in plain digits. The exception is a number below a
// millionth, which has an exponent as in later versions, because releases have stored rows under that hash. They
// refused negative zeros, so those are plain.
func (text Decimal) appendText(dst []byte) ([]byte, error) {
	d, err := text.parse()
	if err != nil {
		return dst, err
	}
	if d.negative {
		dst = append(dst, '-')
	}
	if d.scale < 0 {
		return append(dst, d.digits+strings.Repeat("0", -d.scale)...), nil
	}
	digits, scale, exponent := d.digits, d.scale, ""
	if e := len(digits) - 1 - scale; e < -6 && !d.negativeZero() {
		scale, exponent = len(digits)-1, "E"+strconv.Itoa(e)
	}
	digits = strings.Repeat("0", max(scale+1-len(digits), 0)) + digits
	if point := len(digits) - scale; scale > 0 {
		digits = digits[:point] + "." + digits[point:]
	}
	return append(append(dst, digits...), exponent...), nil
}

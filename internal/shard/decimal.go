package shard

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Decimal is the text of an exact number, such as -12.50 or 1E-7, as part of a sharding key. The number of digits behind
// the point belongs to it: 1.5 and 1.50 are two keys.
type Decimal string

// maxDecimalDigits limits the digits of a Decimal, and those behind its point.
const maxDecimalDigits = 38

// ErrDecimal says that a Decimal is not a number that has a hash.
var ErrDecimal = errors.New("invalid decimal")

var decimalForm = regexp.MustCompile(`^([+-]?)(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d{1,3}))?$`)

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
	if m == nil {
		return refuse("write digits with an optional sign and point, such as -12.50")
	}
	exponent, _ := strconv.Atoi(m[4]) // 0 if there is none
	d := decimal{negative: m[1] == "-", digits: strings.TrimLeft(m[2]+m[3], "0"), scale: len(m[3]) - exponent}
	switch {
	case len(d.digits) > maxDecimalDigits || d.scale > maxDecimalDigits:
		return refuse(fmt.Sprintf("it has more than %d digits", maxDecimalDigits))
	case d.scale < 0:
		return refuse("write all digits before the point")
	case d.digits == "" && d.negative:
		return refuse("zero cannot be negative")
	case d.digits == "":
		d.digits = "0"
	}
	return d, nil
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
	body := []byte{byte(d.scale)}
	for i := 0; i < len(halves); i += 2 {
		body = append(body, (halves[i]-'0')<<4|(halves[i+1]-'0'))
	}
	return appendExt(dst, extDecimal, body), nil
}

// appendText appends the number as Tarantool shows it: below a millionth with an exponent.
func (text Decimal) appendText(dst []byte) ([]byte, error) {
	d, err := text.parse()
	if err != nil {
		return dst, err
	}
	if d.negative {
		dst = append(dst, '-')
	}
	digits, scale, exponent := d.digits, d.scale, ""
	if e := len(digits) - 1 - scale; e < -6 {
		scale, exponent = len(digits)-1, "E"+strconv.Itoa(e)
	}
	digits = strings.Repeat("0", max(scale+1-len(digits), 0)) + digits
	if point := len(digits) - scale; scale > 0 {
		digits = digits[:point] + "." + digits[point:]
	}
	return append(append(dst, digits...), exponent...), nil
}

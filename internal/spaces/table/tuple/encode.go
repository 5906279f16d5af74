package tuple

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"
)

const signBit = 1 << 63

// Encode encodes a value as of a version. It fails for NaN, which has no order, and if a field of
// a later version is set, which would be lost.
func Encode(v reflect.Value, version int) ([]byte, error) {
	e := encoder{version: version}
	b := e.append(nil, v)
	return b, e.err
}

// Marshal encodes all of a value that contains no NaN.
func Marshal(v any) []byte {
	return (&encoder{version: Latest}).append(nil, reflect.ValueOf(v))
}

// Prefix turns the encoding of a string into the start of all strings that begin with it.
func Prefix(encoded []byte) []byte { return bytes.TrimSuffix(encoded, []byte{0, 1}) }

type encoder struct {
	version int
	err     error
}

func (e *encoder) append(b []byte, v reflect.Value) []byte {
	switch kind := v.Kind(); {
	case v.CanInt():
		return appendInt(b, v.Int())
	case v.CanUint():
		return binary.BigEndian.AppendUint64(b, v.Uint())
	case v.CanFloat():
		f := v.Float()
		if math.IsNaN(f) {
			e.err = errors.New("NaN cannot be stored")
		}
		// The bytes must sort like the numbers, but the bits of a negative one grow with its magnitude.
		if f < 0 {
			return binary.BigEndian.AppendUint64(b, ^math.Float64bits(f))
		}
		return binary.BigEndian.AppendUint64(b, math.Float64bits(f)|signBit) // -0 becomes 0
	case kind == reflect.String:
		return appendText(b, v.String())
	case isBytes(v.Type()):
		return appendText(b, v.Bytes())
	case v.Type() == timeType:
		t := v.Interface().(time.Time)
		return appendInt(appendInt(b, t.Unix()), int64(t.Nanosecond()))
	case kind == reflect.Array:
		for i := range v.Len() {
			b = append(b, byte(v.Index(i).Uint()))
		}
		return b
	case kind == reflect.Struct:
		fields, _ := Fields(v.Type()) // Describe has accepted it
		for _, f := range fields {
			if f.Since <= e.version {
				b = e.append(b, v.Field(f.Index))
			} else if !v.Field(f.Index).IsZero() {
				e.err = fmt.Errorf("field %s is set, but does not exist in version %d", f.Name, e.version)
			}
		}
		return b
	case v.IsZero():
		// Only false and nil get here. They sort before all other values of their types.
		return append(b, 0)
	case kind == reflect.Bool:
		return append(b, 1)
	case kind == reflect.Pointer:
		return e.append(append(b, 1), v.Elem())
	case kind == reflect.Slice:
		for i := range v.Len() {
			b = e.append(append(b, 1), v.Index(i))
		}
		return append(b, 0)
	}
	// What remains is a map. Its pairs are sorted, because every member must write the same bytes.
	var pairs [][]byte
	for key, value := range v.Seq2() {
		pairs = append(pairs, e.append(e.append([]byte{1}, key), value))
	}
	slices.SortFunc(pairs, bytes.Compare)
	return append(append(b, slices.Concat(pairs...)...), 0)
}

func appendInt(b []byte, n int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(n)^signBit) }

func appendText[S string | []byte](b []byte, s S) []byte {
	b = slices.Grow(b, len(s)+2)
	for i := range len(s) {
		if b = append(b, s[i]); s[i] == 0 {
			b = append(b, 0xff)
		}
	}
	return append(b, 0, 1)
}

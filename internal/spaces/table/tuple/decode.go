package tuple

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"time"
)

// Decode is the inverse of Encode. v must be zero and settable, and will share no memory with b.
// Times are in UTC, and empty slices and maps are nil.
func Decode(b []byte, v reflect.Value, version int) error {
	d := decoder{b: b, version: version}
	if d.value(v); d.bad || len(d.b) > 0 {
		return fmt.Errorf("%d bytes do not encode a value of type %v", len(b), v.Type())
	}
	return nil
}

// Unmarshal is the inverse of Marshal.
func Unmarshal[T any](b []byte) (v T, err error) {
	err = Decode(b, reflect.ValueOf(&v).Elem(), Latest)
	return v, err
}

// decoder reads zeros once it has failed, which ends all loops.
type decoder struct {
	b       []byte
	version int
	bad     bool
}

func (d *decoder) require(ok bool) { d.bad = d.bad || !ok }

func (d *decoder) take(n int) (b []byte) {
	if d.require(n <= len(d.b)); d.bad {
		return make([]byte, n)
	}
	b, d.b = d.b[:n], d.b[n:]
	return b
}

func (d *decoder) flag() bool {
	b := d.take(1)[0]
	d.require(b <= 1)
	return b == 1
}

func (d *decoder) uint() uint64 { return binary.BigEndian.Uint64(d.take(8)) }
func (d *decoder) int() int64   { return int64(d.uint() ^ signBit) }

func (d *decoder) text() (text []byte) {
	for !d.bad {
		text = append(text, d.take(max(bytes.IndexByte(d.b, 0), 0))...)
		if mark := string(d.take(2)); mark != "\x00\xff" {
			d.require(mark == "\x00\x01")
			break
		}
		text = append(text, 0)
	}
	return text
}

func (d *decoder) new(t reflect.Type) reflect.Value {
	v := reflect.New(t).Elem()
	d.value(v)
	return v
}

func (d *decoder) value(v reflect.Value) {
	switch t, kind := v.Type(), v.Kind(); {
	case v.CanInt():
		// All integers are stored with 64 bits, and SetInt would silently truncate one that does not fit.
		n := d.int()
		d.require(!v.OverflowInt(n))
		v.SetInt(n)
	case v.CanUint():
		n := d.uint()
		d.require(!v.OverflowUint(n))
		v.SetUint(n)
	case v.CanFloat():
		if bits := d.uint(); bits&signBit == 0 {
			v.SetFloat(math.Float64frombits(^bits))
		} else {
			v.SetFloat(math.Float64frombits(bits &^ signBit))
		}
	case kind == reflect.Bool:
		v.SetBool(d.flag())
	case kind == reflect.String:
		v.SetString(string(d.text()))
	case isBytes(t):
		v.SetBytes(d.text())
	case t == timeType:
		v.Set(reflect.ValueOf(time.Unix(d.int(), d.int()).UTC()))
	case kind == reflect.Array:
		copy(v.Bytes(), d.take(v.Len()))
	case kind == reflect.Struct:
		fields, _ := Fields(t) // Describe has accepted it
		for _, f := range fields {
			if f.Since <= d.version {
				d.value(v.Field(f.Index))
			}
		}
	case kind == reflect.Pointer:
		if d.flag() {
			v.Set(d.new(t.Elem()).Addr())
		}
	case kind == reflect.Slice:
		// There is no length to trust, so a slice grows only with the input that is really there.
		for i := 0; d.flag(); i++ {
			v.Grow(1)
			v.SetLen(i + 1)
			d.value(v.Index(i))
		}
	case kind == reflect.Map:
		for d.flag() {
			if v.IsNil() {
				v.Set(reflect.MakeMap(t))
			}
			v.SetMapIndex(d.new(t.Key()), d.new(t.Elem()))
		}
	}
}

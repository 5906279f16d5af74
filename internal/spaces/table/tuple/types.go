package tuple

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Latest is the version in which all fields exist.
const Latest = math.MaxInt

var timeType = reflect.TypeFor[time.Time]()

// Field is a field of a struct.
type Field struct {
	Name  string
	Type  reflect.Type
	Index int // in the struct
	Since int // the first version in which it exists
}

var knownFields sync.Map // reflect.Type → []Field

// Fields returns the fields of a struct, those of older versions first. The tag `space:"name,since=2"`
// sets the name and the version, and `space:"-"` omits the field. The result must not be changed.
func Fields(t reflect.Type) ([]Field, error) {
	if known, ok := knownFields.Load(t); ok {
		return known.([]Field), nil
	}
	if t.Kind() != reflect.Struct {
		return nil, fmt.Errorf("%v is not a struct", t)
	}
	var all []Field
	for f := range t.Fields() {
		name, option, _ := strings.Cut(f.Tag.Get("space"), ",")
		if name == "-" {
			continue
		}
		// Skipping it would silently lose the value of a type such as big.Int.
		if !f.IsExported() {
			return nil, fmt.Errorf("field %s of %v is not exported; export it, or tag it `space:\"-\"`", f.Name, t)
		}
		number, ok := strings.CutPrefix(cmp.Or(option, "since=1"), "since=")
		since, err := strconv.Atoi(number)
		if !ok || err != nil || since < 1 || strings.Contains(name, "=") {
			return nil, fmt.Errorf("the tag of field %s of %v is not like `space:\"name\"` or `space:\",since=2\"`", f.Name, t)
		}
		all = append(all, Field{cmp.Or(name, f.Name), f.Type, f.Index[0], since})
	}
	slices.SortStableFunc(all, func(a, b Field) int { return cmp.Compare(a.Since, b.Since) })
	knownFields.Store(t, all)
	return all, nil
}

// Describe returns a text that is equal for types that are interchangeable in a version, or an
// error if the type cannot be encoded. The other functions accept only types that Describe accepts.
func Describe(t reflect.Type, version int) (string, error) { return describe(t, version, nil) }

func describe(t reflect.Type, version int, outer []reflect.Type) (string, error) {
	if slices.Contains(outer, t) {
		return "", fmt.Errorf("%v contains itself", t)
	}
	var failed error
	inner := func(part reflect.Type) string {
		text, err := describe(part, version, append(outer, t))
		failed = cmp.Or(failed, err)
		return text
	}
	var text string
	switch v, kind := reflect.Zero(t), t.Kind(); {
	case t == timeType:
		text = "time"
	case v.CanInt():
		text = fmt.Sprint("int", t.Bits())
	case v.CanUint():
		text = fmt.Sprint("uint", t.Bits())
	case v.CanFloat(), kind == reflect.Bool, kind == reflect.String:
		text = kind.String()
	case isBytes(t):
		text = "bytes"
	case kind == reflect.Array && t.Elem().Kind() == reflect.Uint8:
		text = fmt.Sprintf("[%d]byte", t.Len())
	case kind == reflect.Pointer:
		text = "*" + inner(t.Elem())
	case kind == reflect.Slice:
		text = "[]" + inner(t.Elem())
	case kind == reflect.Map:
		text = "map[" + inner(t.Key()) + "]" + inner(t.Elem())
	case kind == reflect.Struct:
		var fields []Field
		fields, failed = Fields(t)
		for _, f := range fields {
			if part := inner(f.Type); f.Since <= version {
				text += f.Name + " " + part + ";"
			}
		}
		text = "{" + text + "}"
	default:
		failed = fmt.Errorf("values of type %v cannot be stored", t)
	}
	return text, failed
}

func isBytes(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8
}

// Convert returns x as a value of type t, by about the rules of Go's untyped constants: 7 fits
// every numeric type, but -1 does not fit an unsigned one. A value also fits a pointer to its type.
func Convert(x any, t reflect.Type) (reflect.Value, error) {
	v, zero := reflect.ValueOf(x), reflect.Zero(t)
	whole := func(v reflect.Value) bool { return v.CanInt() || v.CanUint() }
	negative := func(v reflect.Value) bool { return v.CanInt() && v.Int() < 0 }
	switch {
	case x == nil:
		if k := t.Kind(); k == reflect.Pointer || k == reflect.Slice || k == reflect.Map {
			return zero, nil
		}
	case v.Kind() == t.Kind() && v.CanConvert(t), v.Kind() == reflect.String && v.CanConvert(t) && isBytes(t):
		return v.Convert(t), nil
	case t.Kind() == reflect.Pointer:
		elem, err := Convert(x, t.Elem())
		p := reflect.New(t.Elem())
		p.Elem().Set(elem)
		return p, err
	case zero.CanFloat() && (whole(v) || v.CanFloat() && !zero.OverflowFloat(v.Float())):
		return v.Convert(t), nil
	case whole(zero) && whole(v):
		if c := v.Convert(t); c.Convert(v.Type()).Equal(v) && negative(c) == negative(v) {
			return c, nil
		}
	}
	return zero, fmt.Errorf("%.40q of type %T is not a value of type %v", fmt.Sprint(x), x, t)
}

package switchyard

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"time"
)

// StrictJSON is like JSON, but changes and drops nothing. It refuses to encode
// what would not be decoded as it is, such as invalid UTF-8, an unexported field
// that is set, or a time in an interface. Types with their own encoding are trusted.
//
// A payload with an unknown field fails its attempt, so that a newer worker can
// get the retry.
var StrictJSON Codec = strictCodec{}

type strictCodec struct{}

var errUnknownField = errors.New("the payload is from a newer producer")

func (strictCodec) Marshal(v any) ([]byte, error) {
	data, err := json.Marshal(v)
	if err != nil || v == nil {
		return data, err
	}
	got := reflect.New(reflect.TypeOf(v))
	if err := json.Unmarshal(data, got.Interface()); err != nil {
		return nil, err
	}
	if path, changed := changeOf(reflect.ValueOf(v), got); changed {
		return nil, fmt.Errorf("$%s would not arrive as it is", path)
	}
	return data, nil
}

func (strictCodec) Unmarshal(data []byte, v any) error {
	if err := json.Unmarshal(data, v); err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(reflect.New(reflect.TypeOf(v).Elem()).Interface()); err != nil {
		return fmt.Errorf("%w: %w", errUnknownField, err)
	}
	return nil
}

// changeOf returns the path of a part that differs. Nil and empty lists are the same, as are equal numbers of different types.
func changeOf(sent, got reflect.Value) (path string, changed bool) {
	sent, got = concrete(sent), concrete(got)
	kind := sent.Kind()
	list := kind == reflect.Slice || kind == reflect.Array
	switch {
	case !sent.IsValid() || !got.IsValid():
		return "", got.IsValid() || (sent.IsValid() && ((!list && kind != reflect.Map) || sent.Len() > 0))
	case sent.Type() == got.Type() && sent.CanInterface() && encodesItself(sent.Type()):
		at, isTime := reflect.TypeAssert[time.Time](sent)
		return "", isTime && !at.Equal(got.Interface().(time.Time))
	case sent.CanInt() && got.CanFloat():
		return "", new(big.Float).SetInt64(sent.Int()).Cmp(big.NewFloat(got.Float())) != 0
	case sent.CanUint() && got.CanFloat():
		return "", new(big.Float).SetUint64(sent.Uint()).Cmp(big.NewFloat(got.Float())) != 0
	case kind != got.Kind() || ((list || kind == reflect.Map) && sent.Len() != got.Len()):
		return "", true
	case list || kind == reflect.Map || kind == reflect.Struct:
		return changeInside(sent, got)
	case kind == reflect.Func:
		return "", !sent.IsNil()
	}
	return "", !sent.Convert(got.Type()).Equal(got)
}

func changeInside(sent, got reflect.Value) (path string, changed bool) {
	if sent.Kind() == reflect.Struct {
		for field, part := range sent.Fields() {
			if field.Tag.Get("json") == "-" {
				continue
			}
			if path, changed := changeOf(part, got.FieldByIndex(field.Index)); changed {
				return "." + field.Name + path, true
			}
		}
		return "", false
	}
	for key, part := range sent.Seq2() {
		var arrived reflect.Value
		if sent.Kind() != reflect.Map {
			arrived = got.Index(int(key.Int()))
		} else if keys := got.Type().Key(); keys.Kind() == key.Kind() {
			arrived = got.MapIndex(key.Convert(keys))
		}
		if path, changed := changeOf(part, arrived); changed || !arrived.IsValid() {
			return fmt.Sprintf("[%v]%s", key, path), true
		}
	}
	return "", false
}

func concrete(v reflect.Value) reflect.Value {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	return v
}

func encodesItself(t reflect.Type) bool {
	t = reflect.PointerTo(t)
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

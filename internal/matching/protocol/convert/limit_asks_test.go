package convert

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/asks"
)

// setAll gives every exported field a value, and each list one element.
func setAll(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setAll(v.Elem())
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				setAll(value)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setAll(v.Index(0))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}

// exported lists the exported fields at all depths, and those of them that are zero.
func exported(v reflect.Value) (all, zero []string) {
	switch {
	case v.IsZero():
	case v.Kind() == reflect.Pointer:
		return exported(v.Elem())
	case v.Kind() == reflect.Slice:
		return exported(v.Index(0))
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if !field.IsExported() {
				continue
			}
			if value.IsZero() {
				zero = append(zero, field.Name)
			}
			below, zeroBelow := exported(value)
			all = append(append(all, field.Name), below...)
			zero = append(zero, zeroBelow...)
		}
	}
	return all, zero
}

func assertCarriesAll[From, To any](t *testing.T, convert func(*From) *To) {
	var from *From
	setAll(reflect.ValueOf(&from).Elem())
	given, _ := exported(reflect.ValueOf(from))
	got, lost := exported(reflect.ValueOf(convert(from)))
	assert.Empty(t, lost)
	assert.Len(t, got, len(given), "%v", given)
}

func TestLimitMessages_loseNoField(t *testing.T) {
	assertCarriesAll[asks.Question, v1.AskLimitRequest](t, LimitQuestion)
	assertCarriesAll[v1.AskLimitResponse, asks.Answer](t, LimitAnswer)
}

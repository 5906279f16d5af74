package space

import (
	"reflect"

	"github.com/switchyard-dev/switchyard/internal/spaces/table"
)

// Change changes one field in an update. Fields of the primary key cannot be changed.
type Change struct {
	field string
	add   bool
	value any
}

// Set gives a field a value. As in keys and conditions, an integer can have any type if it fits.
func Set(field string, value any) Change { return Change{field, false, value} }

// Add adds an amount, which may be negative, to a numeric field. If the sum does not fit the
// field's type, the update fails with [ErrInvalid]. So an unsigned field never falls below zero.
func Add(field string, amount any) Change { return Change{field, true, amount} }

func (c Change) encode(f format) (table.Change, error) {
	i, err := f.find(c.field)
	if err != nil {
		return table.Change{}, err
	}
	t := f.fields[i].Type
	switch v := reflect.Zero(t); {
	case !c.add:
	case v.CanFloat():
		t = reflect.TypeFor[float64]()
	case v.CanInt() || v.CanUint():
		t = reflect.TypeFor[int64]()
	default:
		return table.Change{}, invalid("field %s of space %s is not a number", c.field, f.def.Name)
	}
	value, err := f.encode(i, c.value, t)
	return table.Change{Field: i, Add: c.add, Value: value}, err
}

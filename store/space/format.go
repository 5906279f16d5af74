package space

import (
	"reflect"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
	"github.com/switchyard-dev/switchyard/store"
)

// format converts between Go values and the rows of a space, as of one version.
type format struct {
	schema *Schema
	def    *table.Space
	ref    table.Ref
	fields []tuple.Field // of this version
	later  []tuple.Field
}

func (f format) find(name string) (int, error) {
	i := slices.IndexFunc(f.fields, func(field tuple.Field) bool { return field.Name == name })
	if i < 0 {
		return 0, invalid("space %s has no field %q", f.def.Name, name)
	}
	return i, nil
}

func (f format) mustFind(names []string) (parts []int) {
	for _, name := range names {
		i, err := f.find(name)
		must(err)
		parts = append(parts, i)
	}
	return parts
}

// encode encodes x, which is meant for a field, as a value of type t.
func (f format) encode(field int, x any, t reflect.Type) (b []byte, err error) {
	v, err := tuple.Convert(x, t)
	if err == nil {
		b, err = tuple.Encode(v, tuple.Latest)
	}
	if err != nil {
		return nil, invalid("field %s of space %s: %v", f.fields[field].Name, f.def.Name, err)
	}
	return b, nil
}

// hash returns the hash of the sharding key in some encoded fields.
func (f format) hash(fields [][]byte) (uint32, error) {
	var parts []any
	for _, i := range f.def.Shard {
		v := reflect.New(f.fields[i].Type).Elem()
		if err := tuple.Decode(fields[i], v, tuple.Latest); err != nil {
			return 0, err
		}
		parts = append(parts, v.Interface())
	}
	return store.Key(parts...).Hash()
}

// operation is a call that concerns one row. It has either the row or its primary key.
type operation struct {
	verb    table.Verb
	row     any
	key     []any
	changes []Change
}

func (f format) request(op operation) (q table.Request, err error) {
	q = table.Request{Ref: f.ref, Verb: op.verb}
	if op.row != nil {
		q.Row.Fields, err = f.encodeRow(reflect.ValueOf(op.row))
	} else {
		q.Row.Fields, err = f.encodeKey(op.key)
	}
	if err != nil {
		return q, err
	}
	for _, c := range op.changes {
		change, err := c.encode(f)
		if err != nil {
			return q, err
		}
		q.Changes = append(q.Changes, change)
	}
	q.Row.Hash, err = f.hash(q.Row.Fields)
	return q, err
}

func (f format) encodeRow(row reflect.Value) (fields [][]byte, err error) {
	for _, field := range f.later {
		if !row.Field(field.Index).IsZero() {
			return nil, invalid("field %s of space %s needs a function of version %d", field.Name, f.def.Name, field.Since)
		}
	}
	fields = make([][]byte, len(f.fields))
	for i, field := range f.fields {
		if fields[i], err = f.encode(i, row.Field(field.Index).Interface(), field.Type); err != nil {
			return nil, err
		}
	}
	return fields, nil
}

func (f format) encodeKey(key []any) (fields [][]byte, err error) {
	if len(key) == 1 {
		if list, ok := key[0].([]any); ok {
			key = list
		}
	}
	if len(key) != len(f.def.Key) {
		return nil, invalid("the primary key of space %s has %d fields, not %d", f.def.Name, len(f.def.Key), len(key))
	}
	fields = make([][]byte, len(f.fields))
	for n, i := range f.def.Key {
		if fields[i], err = f.encode(i, key[n], f.fields[i].Type); err != nil {
			return nil, err
		}
	}
	return fields, nil
}

func decodeRow[T any](f format, row *table.Row) (out T, err error) {
	v := reflect.ValueOf(&out).Elem()
	// The remembered result of a request may be older than some fields.
	for i, field := range f.fields[:min(len(f.fields), len(row.Fields))] {
		if err := tuple.Decode(row.Fields[i], v.Field(field.Index), tuple.Latest); err != nil {
			return out, err
		}
	}
	return out, nil
}

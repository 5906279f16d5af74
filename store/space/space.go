package space

import (
	"reflect"

	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
	"github.com/switchyard-dev/switchyard/store"
)

// Space is a table whose rows are structs of type T. Its methods call the cluster; within a
// function, use [Space.In].
type Space[T any] struct {
	format  format
	options []store.CallOption
}

// Option is a part of the declaration of a space.
type Option struct{ apply func(format) }

// New declares a space. The option [Key] is required.
//
// Fields of T can be bools, numbers, strings, byte slices and arrays, time.Time, and pointers,
// slices, maps and structs of these. Times are read back in UTC, and empty slices and maps as nil.
// NaN cannot be stored. A row can have 256 fields and 1 MiB, a key 4 KiB, and a space 32 indexes.
// Zero bytes in strings and byte slices count twice.
//
//	Name  string `space:"title"`    // stored and queried under another name
//	Email string `space:",since=2"` // added in version 2 of the schema; zero in older rows
//	cache []byte `space:"-"`        // not stored
//
// Later versions must keep the names, types and order of the existing fields.
func New[T any](schema *Schema, name string, options ...Option) *Space[T] {
	fields, err := tuple.Fields(reflect.TypeFor[T]())
	must(err)
	def := &table.Space{Name: name, Since: 1}
	for _, f := range fields {
		description, err := tuple.Describe(f.Type, tuple.Latest)
		must(err)
		def.Fields = append(def.Fields, table.Field{Name: f.Name, Type: description, Since: f.Since, Zero: tuple.Marshal(reflect.Zero(f.Type).Interface())})
	}
	f := format{schema: schema, def: def, fields: fields}
	for _, o := range options {
		o.apply(f)
	}
	if def.Shard == nil {
		def.Shard = def.Key
	}
	schema.add(*def)
	f.ref = def.Ref(schema.def.Name, len(fields))
	return &Space[T]{format: f}
}

// Key names the fields of the primary key. It is unique in the whole cluster, and cannot change.
func Key(fields ...string) Option {
	return Option{func(f format) { f.def.Key = f.mustFind(fields) }}
}

// ShardBy names the fields of the primary key that make up the sharding key; the default is all of
// them. They can be integers, strings, byte slices, bools and UUIDs. Rows with the same values are in
// the same bucket, that of store.Key(values...), whichever space they belong to.
func ShardBy(fields ...string) Option {
	return Option{func(f format) { f.def.Shard = f.mustFind(fields) }}
}

// Index declares an index that sorts by the fields, and then by the primary key. Strings sort by
// their bytes, and nil before all other values. The command that changes a row also updates its indexes.
func Index(name string, fields ...string) Option { return index(name, fields, false) }

// Unique is like [Index], but no two rows in the whole cluster can be equal in all the fields. As
// in SQL, a row with a nil pointer in one of them collides with no other. The fields must include
// those of the sharding key, because only rows of one bucket can be compared atomically.
func Unique(name string, fields ...string) Option { return index(name, fields, true) }

func index(name string, fields []string, unique bool) Option {
	return Option{func(f format) {
		f.def.Indexes = append(f.def.Indexes, table.Index{Name: name, Parts: f.mustFind(fields), Unique: unique})
	}}
}

// Since says in which version of the schema the space was added. The default is 1.
func Since(version int) Option { return Option{func(f format) { f.def.Since = version }} }

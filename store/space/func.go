package space

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/spaces/crud"
	"github.com/switchyard-dev/switchyard/internal/spaces/storehook"
	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
	"github.com/switchyard-dev/switchyard/store"
)

// Func is a function that runs on the nodes, with arguments of type A and a result of type R. Both
// can have the same types as fields; use struct{} for none.
type Func[A, R any] struct {
	schema   *Schema
	declared string
	version  int
	writes   bool
	fn       func(*Tx, A) (R, error)
	// These wait for the first use, by which time all spaces are declared.
	formats func() map[string]table.Ref
	name    func() string
	// upgraded is the last client whose cluster is known to have feature.BucketCalls.
	upgraded atomic.Pointer[store.Client]
}

// NewWrite declares a function that changes rows with one sharding key, in any of the schema's
// spaces, atomically. The rules of [store.WriteFunc] apply: it must be deterministic, must never
// change its behaviour, and must be on all nodes before it is called. If it returns an error, its
// changes are discarded.
//
// version is the version of the schema for which the function was written. Leave it as it is when
// the schema advances: the function then does not see newer fields and spaces, and so does the same
// on old and new nodes. The same name with another version is another function.
func NewWrite[A, R any](schema *Schema, name string, version int, fn func(*Tx, A) (R, error)) *Func[A, R] {
	return newFunc(schema, name, version, true, fn)
}

// NewRead declares a function that reads a bucket as of a single moment. See [NewWrite].
func NewRead[A, R any](schema *Schema, name string, version int, fn func(*Tx, A) (R, error)) *Func[A, R] {
	return newFunc(schema, name, version, false, fn)
}

func newFunc[A, R any](schema *Schema, name string, version int, writes bool, fn func(*Tx, A) (R, error)) *Func[A, R] {
	schema.mustBeUnused(name)
	must(table.Names{}.Add("function", name))
	if fn == nil || version < 1 || version > schema.def.Version {
		must(invalid("function %s must not be nil, and needs a version from 1 to %d", name, schema.def.Version))
	}
	args, err := tuple.Describe(reflect.TypeFor[A](), version)
	must(err)
	result, err := tuple.Describe(reflect.TypeFor[R](), version)
	must(err)
	f := &Func[A, R]{schema: schema, declared: name, version: version, writes: writes, fn: fn}
	f.formats = sync.OnceValue(func() map[string]table.Ref {
		schema.used.Store(true)
		return schema.formats(version)
	})
	// The name covers all types that the function sees. A program in which they differ by mistake
	// then lacks the function, instead of writing other rows than the rest of its replica set.
	f.name = sync.OnceValue(func() string {
		types := append(tuple.Marshal(f.formats()), args+" "+result...)
		return fmt.Sprintf("%s.%s.v%d.%08x", schema.def.Name, name, version, crc32.ChecksumIEEE(types))
	})
	schema.functions = append(schema.functions, f.register)
	return f
}

func (f *Func[A, R]) register(to *store.Functions) {
	if f.writes {
		to.Register(f.name(), func(tx store.Tx, args []byte) ([]byte, error) {
			return f.run(&Tx{rows: storehook.Tx(tx), bucket: tx.Bucket(), writes: true, require: storehook.Require(tx), time: tx.Time().UTC()}, args)
		})
	} else {
		to.RegisterRead(f.name(), func(v store.View, args []byte) ([]byte, error) {
			return f.run(&Tx{rows: storehook.View(v), bucket: v.Bucket()}, args)
		})
	}
	storehook.Registry(to).SetTypes(f.name(), f.types())
}

func (f *Func[A, R]) run(tx *Tx, args []byte) ([]byte, error) {
	call, err := decode[invocation[A]](args, f.version)
	if err != nil {
		return nil, err
	}
	tx.schema, tx.formats, tx.keys = f.schema, f.formats(), map[uint32]bool{}
	tx.scope = call.scope()
	if tx.scope.BucketCount != 0 && tx.writes {
		// A member of an earlier release has refused the arguments, so all members must.
		if err := tx.require(feature.BucketCalls); err != nil {
			return nil, err
		}
	}
	result, err := f.fn(tx, call.Args)
	if err != nil {
		return nil, crud.SendError(err)
	}
	return f.encode(result)
}

// Call runs the function on the bucket of a key, like [store.Client.Call] or [store.Client.Read].
// With a [store.BucketKey], it can use the rows of all sharding keys in that bucket.
func (f *Func[A, R]) Call(ctx context.Context, c *store.Client, key store.ShardingKey, args A, options ...store.CallOption) (none R, err error) {
	key, scope, err := f.scopeOf(ctx, c, key)
	if err != nil {
		return none, err
	}
	b, err := f.encode(invoke(scope, args))
	if err != nil {
		return none, err
	}
	call := c.Read
	if f.writes {
		call = c.Call
	}
	if b, err = call(ctx, key, f.name(), b, options...); err != nil {
		return none, explain(err)
	}
	return decode[R](b, f.version)
}

// scopeOf returns the rows that a call with a key may use, and the key for that call.
func (f *Func[A, R]) scopeOf(ctx context.Context, c *store.Client, key store.ShardingKey) (store.ShardingKey, storage.Scope, error) {
	hash, _ := key.Hash() // the client reports an invalid key
	count := uint32(c.BucketCount())
	counted, numbered := storehook.Counted(key, count).(store.ShardingKey)
	if !numbered {
		return key, storage.Scope{Hash: &hash}, nil
	}
	if f.upgraded.Load() != c {
		if has, err := crud.HasBucketCalls(ctx, c, key); !has {
			return key, storage.Scope{Hash: &hash}, err
		}
		f.upgraded.Store(c)
	}
	return counted, storage.Scope{BucketCount: count}, nil
}

// Map runs the function on every bucket, with one request to each replica set. Results and errors
// are like those of [store.Client.MapCall] or [store.Client.MapRead].
func (f *Func[A, R]) Map(ctx context.Context, c *store.Client, args A, options ...store.CallOption) (map[store.Bucket]R, error) {
	b, err := f.encode(invocation[A]{Args: args})
	if err != nil {
		return nil, err
	}
	call := c.MapRead
	if f.writes {
		call = c.MapCall
	}
	encoded, failed := call(ctx, f.name(), b, options...)
	results := make(map[store.Bucket]R, len(encoded))
	for bucket, b := range encoded {
		if results[bucket], err = decode[R](b, f.version); err != nil {
			return nil, err
		}
	}
	return results, explain(failed)
}

func (f *Func[A, R]) encode(v any) ([]byte, error) {
	b, err := tuple.Encode(reflect.ValueOf(v), f.version)
	if err != nil {
		return nil, invalid("function %s: %v", f.name(), err)
	}
	return b, nil
}

func decode[T any](b []byte, version int) (v T, err error) {
	err = tuple.Decode(b, reflect.ValueOf(&v).Elem(), version)
	return v, err
}

func explain(err error) error {
	if errors.Is(err, store.FunctionNotFound) {
		return fmt.Errorf("%w; start the nodes with Schema.Register, and with the same types and spaces in the function's version", err)
	}
	return crud.ReceiveError(err)
}

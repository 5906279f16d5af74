package space

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"

	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// invocation is what a caller sends.
type invocation[A any] struct {
	// Scope is nil for Map. Otherwise it is the hash of the sharding key, or bucket_count in its upper half. Releases that do not
	// know the second form refuse it.
	Scope *uint64
	Args  A
}

func invoke[A any](scope storage.Scope, args A) invocation[A] {
	call := invocation[A]{Args: args}
	if scope.BucketCount != 0 {
		call.Scope = new(uint64(scope.BucketCount) << 32)
	} else if scope.Hash != nil {
		call.Scope = new(uint64(*scope.Hash))
	}
	return call
}

func (call invocation[A]) scope() storage.Scope {
	switch {
	case call.Scope == nil:
		return storage.Scope{}
	case *call.Scope > math.MaxUint32:
		return storage.Scope{BucketCount: uint32(*call.Scope >> 32)}
	}
	return storage.Scope{Hash: new(uint32(*call.Scope))}
}

// types describes the function for operators, who call it with JSON.
func (f *Func[A, R]) types() *storage.Typed {
	return &storage.Typed{
		Schema: f.schema.def.Name, Name: f.declared, Version: f.version, Args: example[A](), Result: example[R](),
		Encode: func(text []byte, scope storage.Scope) ([]byte, error) {
			args, err := fromJSON[A](text)
			if err != nil {
				return nil, fmt.Errorf("the arguments must be JSON such as %s: %w", example[A](), err)
			}
			return f.encode(invoke(scope, args))
		},
		Decode: func(b []byte) ([]byte, error) {
			result, err := decode[R](b, f.version)
			if err != nil {
				return nil, err
			}
			return json.Marshal(result)
		},
	}
}

func example[T any]() string {
	text, err := json.Marshal(*new(T))
	if err != nil || string(text) == "null" {
		return reflect.TypeFor[T]().String()
	}
	return string(text)
}

// fromJSON takes no text for a type without contents.
func fromJSON[T any](text []byte) (v T, _ error) {
	if len(bytes.TrimSpace(text)) == 0 {
		if reflect.TypeFor[T]().Size() == 0 {
			return v, nil
		}
		return v, errors.New("there are none")
	}
	if err := json.Unmarshal(text, new(json.RawMessage)); err != nil { // A decoder would ignore what follows the value.
		return v, err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return v, d.Decode(&v)
}

package storage

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// Function describes a function that users may call.
type Function struct {
	Name   string
	Writes bool
	// OnSet says that it runs once over many buckets of a replica set.
	OnSet bool
	// Typed is nil if it takes and returns raw bytes.
	Typed *Typed
}

// Typed lets a caller without the types of a function use JSON.
type Typed struct {
	Schema, Name string
	Version      int
	// Args and Result are examples in JSON.
	Args, Result string
	// Encode turns JSON into the arguments of a call, and Decode its result into JSON.
	Encode func(json []byte, scope Scope) ([]byte, error)
	Decode func(result []byte) ([]byte, error)
}

// Scope says which rows of its bucket a typed function may get and change. The zero value allows those that it has selected.
type Scope struct {
	// Hash, if not nil, allows the rows of one sharding key.
	Hash *uint32
	// BucketCount, if not 0, allows all rows that belong in the bucket under this count. It needs feature.BucketCalls.
	BucketCount uint32
}

// Allows reports whether a call on a bucket may use a row from the start.
func (s Scope) Allows(bucket shard.BucketID, hash uint32) bool {
	if s.BucketCount != 0 {
		return shard.BucketOf(hash, s.BucketCount) == bucket
	}
	return s.Hash != nil && *s.Hash == hash
}

// SetTypes describes a function that is registered.
func (r *Registry) SetTypes(name string, t *Typed) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.typed[name] = t
}

// Callable returns the built-in kv functions and those of users, by name.
func (r *Registry) Callable() (all []Function) {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := slices.Clone(r.users)
	for name, internal := range r.internal {
		if !internal {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		_, writes := r.writes[name]
		setWrites := r.setWrites[name] != nil
		all = append(all, Function{Name: name, Writes: writes || setWrites, OnSet: setWrites || r.setReads[name] != nil, Typed: r.typed[name]})
	}
	return all
}

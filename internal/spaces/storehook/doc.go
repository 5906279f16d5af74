// Package storehook connects other packages with package store. A node has to pass its store to the
// functions of a program. Package store cannot export an API for this, because it would expose
// internal types to users.
package storehook

import "github.com/switchyard-dev/switchyard/internal/shard/storage"

// Functions returns a *store.Functions that registers with r. Package store sets it when it is
// initialised, so it is there for whoever imports store.
var Functions func(r *storage.Registry) any

// These let typed spaces use rows that package store hides from programs. It sets them too.
var (
	// Tx returns what a store.Tx wraps.
	Tx func(tx any) *storage.Tx
	// Require returns storage.UserTx.Require for a store.Tx.
	Require func(tx any) func(feature string) error
	// View returns what a store.View wraps.
	View func(v any) *storage.View
	// Key returns a store.ShardingKey with a hash.
	Key func(hash uint32) any
	// Registry returns what a *store.Functions wraps.
	Registry func(functions any) *storage.Registry
	// Counted returns a copy of a store.ShardingKey that names a bucket, with which calls fail unless bucket_count is count. For
	// other keys, it returns nil.
	Counted func(key any, count uint32) any
	// Identity returns a store.CallOption that sets the Identity of a storage.Envelope.
	Identity func(digest []byte) any
)

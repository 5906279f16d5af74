package guarded

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Rows are those of a space that have the same hash.
type Rows struct {
	Store views.Store
	Space keyspace.Space
	Hash  uint32
}

const fnWrite = "matching.guarded.write"

// RegisterFunctions adds the function that writes such rows to a store's registry. It needs feature.Sixth.
func RegisterFunctions(reg *storage.Registry) {
	reg.RegisterVersioned(fnWrite, applyWrite, rows.KnownArgs)
}

// Read returns what fn finds in the bucket of the rows.
func Read[T any](ctx context.Context, g Rows, fn func(*storage.View) (T, error)) (found T, err error) {
	r, err := g.Store.StoreRouter()
	if err != nil {
		return found, err
	}
	found, err = views.Rows(ctx, r, shard.BucketOf(g.Hash, r.BucketCount()), router.CallMR, fn)
	return found, g.Store.StoreError(err)
}

// Get returns a row, which is empty if it does not exist.
func (g Rows) Get(ctx context.Context, key []byte) ([]byte, error) {
	return Read(ctx, g, func(v *storage.View) ([]byte, error) {
		row, _, err := v.Get(g.Space, key)
		return bytes.Clone(row), err
	})
}

// Write has a version, the space and the hash, and then pairs of a key and a value, each with its length in 4 bytes. The first value is
// the SHA-256 of what its row must be. The row itself may have erased text, which must not enter the log again.
type Write []byte

// If begins a write that takes effect if a row is as given.
func (g Rows) If(key, row []byte) Write {
	sum := sha256.Sum256(row)
	return Write(binary.BigEndian.AppendUint32([]byte{rows.WriteVersion, byte(g.Space)}, g.Hash)).Set(key, sum[:])
}

// Set adds a change. An empty value deletes the row.
func (w Write) Set(key, value []byte) Write {
	w = append(binary.BigEndian.AppendUint32(w, uint32(len(key))), key...)
	return append(binary.BigEndian.AppendUint32(w, uint32(len(value))), value...)
}

// Apply reports whether the write has taken effect.
func (g Rows) Apply(ctx context.Context, w Write) (bool, error) {
	r, err := g.Store.StoreRouter()
	if err != nil {
		return false, err
	}
	result, err := r.Call(ctx, shard.BucketOf(g.Hash, r.BucketCount()), router.CallRW, fnWrite, w)
	return len(result) > 0, g.Store.StoreError(err)
}

func applyWrite(tx *storage.Tx, args []byte) ([]byte, error) {
	r := rows.Reader{Rest: args}
	pair := func() (key, value []byte) { return r.Bytes(int(r.U32())), r.Bytes(int(r.U32())) }
	r.Byte()
	space := keyspace.Space(r.Byte())
	hash := r.U32()
	key, want := pair()
	if r.Bad || (space != keyspace.Erasures && space != keyspace.Limits) {
		return nil, rows.Corrupt("arguments of a guarded write")
	}
	row, _, err := tx.Get(space, key)
	if sum := sha256.Sum256(row); err != nil || !bytes.Equal(sum[:], want) {
		return nil, err
	}
	for len(r.Rest) > 0 && err == nil {
		switch key, value := pair(); {
		case r.Bad:
			err = rows.Corrupt("arguments of a guarded write")
		case len(value) == 0:
			err = tx.Delete(space, key)
		default:
			err = tx.Put(space, hash, key, value)
		}
	}
	return []byte{1}, err
}

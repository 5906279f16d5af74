package erasurerow

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnWrite changes some rows if another one is as its caller has read it.
const fnWrite = "matching.erasure.write"

// RegisterFunctions adds the function that writes erasures to a store's registry.
func RegisterFunctions(reg *storage.Registry) {
	reg.RegisterVersioned(fnWrite, applyWrite, rows.KnownArgs)
}

// writeArgs are a version, and then pairs of a key and a value, each with its length in 4 bytes. The first value is the SHA-256 of what
// its row must be. The row itself may have a filter, which must not enter the log again. Another value that is empty deletes its row.
type writeArgs []byte

func guard(n Name, row []byte) writeArgs {
	sum := sha256.Sum256(row)
	return writeArgs{rows.WriteVersion}.set(n.key(kindErasure), sum[:])
}

func (w writeArgs) set(key, value []byte) writeArgs {
	w = append(binary.BigEndian.AppendUint32(w, uint32(len(key))), key...)
	return append(binary.BigEndian.AppendUint32(w, uint32(len(value))), value...)
}

// write reports whether the guard has held.
func (t Table) write(ctx context.Context, w writeArgs) (bool, error) {
	r, err := t.StoreRouter()
	if err != nil {
		return false, err
	}
	result, err := r.Call(ctx, shard.BucketOf(hash, r.BucketCount()), router.CallRW, fnWrite, w)
	return len(result) > 0, t.StoreError(err)
}

func applyWrite(tx *storage.Tx, args []byte) ([]byte, error) {
	r := rows.Reader{Rest: args}
	pair := func() (key, value []byte) { return r.Bytes(int(r.U32())), r.Bytes(int(r.U32())) }
	r.Byte()
	key, want := pair()
	if r.Bad {
		return nil, rows.Corrupt("arguments of an erasure")
	}
	row, _, err := tx.Get(space, key)
	if sum := sha256.Sum256(row); err != nil || !bytes.Equal(sum[:], want) {
		return nil, err
	}
	for len(r.Rest) > 0 && err == nil {
		switch key, value := pair(); {
		case r.Bad:
			err = rows.Corrupt("arguments of an erasure")
		case len(value) == 0:
			err = tx.Delete(space, key)
		default:
			err = tx.Put(space, hash, key, value)
		}
	}
	return []byte{1}, err
}

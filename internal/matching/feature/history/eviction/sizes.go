package eviction

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnSizes is a set function without arguments. It returns the partitions with the most history that may be evicted.
//
//	result      for each partition: length of key 2 | key | bytes 8
const fnSizes = "matching.history.sizes"

// maxSizes bounds the partitions of one result. A later round finds the others.
const maxSizes = 4000

// RegisterFunctions adds the functions of this package to a store's registry.
func RegisterFunctions(reg *storage.Registry) { reg.RegisterSetRead(fnSizes, encodeSizes) }

func encodeSizes(views []*storage.View, _ []byte) (result []byte, err error) {
	var sizes []size
	for _, v := range views {
		err := v.Scan(rows.SpaceMeta, nil, []byte{0xff}, false, func(key, row []byte) bool {
			var m rows.Meta
			// A damaged row must not hide the others. Its partition reports it when it is loaded.
			if m.Decode(row) != nil || m.Kept.ExtraBytes <= 0 {
				return true
			}
			if id, ok := routing.ParseKey(string(key)); ok {
				sizes = append(sizes, size{id, m.Kept.ExtraBytes})
			}
			if len(sizes) == 2*maxSizes {
				sizes = largest(sizes)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	for _, s := range largest(sizes) {
		key := s.id.Key()
		result = append(binary.BigEndian.AppendUint16(result, uint16(len(key))), key...)
		result = binary.BigEndian.AppendUint64(result, uint64(s.bytes))
	}
	return result, nil
}

func largest(sizes []size) []size {
	slices.SortStableFunc(sizes, func(a, b size) int { return cmp.Compare(b.bytes, a.bytes) })
	return sizes[:min(len(sizes), maxSizes)]
}

// readSizes returns those of a replica set.
func readSizes(ctx context.Context, store *router.Router, set string) (sizes []size, err error) {
	var buckets []shard.BucketID
	for b := shard.BucketID(1); b <= shard.BucketID(store.BucketCount()); b++ {
		if name, _ := store.Route(b); name == set { // A bucket without a known route is in no set.
			buckets = append(buckets, b)
		}
	}
	if len(buckets) == 0 {
		return nil, nil
	}
	parts, err := store.Map(ctx, router.Map{Mode: router.CallRO, Function: fnSizes, Buckets: buckets, Together: true})
	for _, p := range parts {
		for r := (rows.Reader{Rest: p.Result}); len(r.Rest) > 0; {
			id, ok := routing.ParseKey(string(r.Bytes(int(r.U16()))))
			sizes = append(sizes, size{id, int64(r.U64())})
			if !ok || r.Bad {
				return nil, rows.Corrupt("result of " + fnSizes)
			}
		}
	}
	return sizes, err
}

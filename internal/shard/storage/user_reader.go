package storage

import (
	"bytes"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// userReader reads a bucket without the rows that its partitions have in the users' spaces; see keyspace.Space.Shared.
//
// What it hides follows from the stored rows alone, so all members agree. A partition's meta row is written before its others, is deleted
// with them, and has their hash, which keeps them together in moves, splits and restores.
type userReader struct {
	r      engine.Reader
	bucket shard.BucketID
	loaded bool
	uids   [][]byte // sorted
}

// hiddenPrefixes returns the sorted prefixes of the hidden keys of a space. Calls that use no shared space read nothing for it.
func (u *userReader) hiddenPrefixes(space Space) ([][]byte, error) {
	if !space.Shared() {
		return nil, nil
	}
	if !u.loaded {
		uids, err := u.readUIDs()
		if err != nil {
			return nil, err
		}
		u.uids = uids
		u.loaded = true
	}
	return u.uids, nil
}

func (u *userReader) readUIDs() (uids [][]byte, err error) {
	// Members of earlier releases hide nothing, and their commands must keep their effect.
	if level, err := storedLevel(u.r); err != nil || level < feature.Fifth {
		return nil, err
	}
	x := rows{r: u.r, bucket: u.bucket}
	// Until a bucket is split its halves share their keys, so a Put could replace a row of the other half.
	if one, ok := u.r.(*pairReader); ok {
		both := *one.p
		both.half = bothHalves
		x = rows{r: &pairReader{r: one.r, p: &both}, bucket: both.lower}
	}
	err = x.Scan(keyspace.Meta, nil, nil, false, func(_, meta []byte) bool {
		if uid, ok := keyspace.PartitionUID(meta); ok {
			uids = append(uids, bytes.Clone(uid))
		}
		return true
	})
	slices.SortFunc(uids, bytes.Compare)
	return uids, err
}

func (u *userReader) hides(space Space, key []byte) (bool, error) {
	uids, err := u.hiddenPrefixes(space)
	return matchUID(uids, key) != nil, err
}

// matchUID returns the one of the sorted uids with which a key begins, or nil.
func matchUID(uids [][]byte, key []byte) []byte {
	i, found := slices.BinarySearchFunc(uids, key[:min(len(key), keyspace.UIDLen)], bytes.Compare)
	if !found {
		return nil
	}
	return uids[i]
}

// prefixEnd returns the first key after all that have a prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte {
	for i, b := range slices.Backward(prefix) {
		if b < 0xff {
			return append(prefix[:i:i], b+1)
		}
	}
	return nil
}

func (u *userReader) Get(key []byte) ([]byte, bool, error) {
	if hidden, err := u.hides(Space(key[prefixLen-1]), key[prefixLen:]); hidden || err != nil {
		return nil, false, err
	}
	return u.r.Get(key)
}

// Scan takes a range within one space.
func (u *userReader) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	space := Space(from[prefixLen-1])
	uids, err := u.hiddenPrefixes(space)
	if err != nil {
		return err
	}
	if len(uids) == 0 {
		return u.r.Scan(from, to, reverse, fn)
	}
	// A partition can have millions of rows, so the scan stops at its first and starts again beyond its last.
	for bytes.Compare(from, to) < 0 {
		var uid []byte
		err := u.r.Scan(from, to, reverse, func(key, value []byte) bool {
			uid = matchUID(uids, key[prefixLen:])
			return uid == nil && fn(key, value)
		})
		if err != nil || uid == nil {
			return err
		}
		if reverse {
			to = appendKey(nil, u.bucket, space, uid)
		} else {
			from = appendEnd(nil, u.bucket, space, prefixEnd(uid))
		}
	}
	return nil
}

package storage

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Space is a set of rows within a bucket.
type Space = shard.Space

// FirstUserSpace is the first space for data of the store's users.
const FirstUserSpace = keyspace.FirstUser

// Spaces of this package.
const (
	// SpaceBucket is "_bucket", in bucket 0 only.
	SpaceBucket = keyspace.Bucket
	// SpaceRequests holds the results of writes that had a request id; see requests.go.
	SpaceRequests = keyspace.Requests
	// SpaceKV holds the rows of the kv functions.
	SpaceKV = keyspace.KV
)

const (
	prefixLen = 5 // of a key: bucket and space
	hashLen   = 4 // of a value
)

func putPrefix(b []byte, bucket shard.BucketID, space Space) {
	binary.BigEndian.PutUint32(b, uint32(bucket))
	b[4] = byte(space)
}

// appendKey appends the engine's key of a row.
func appendKey(b []byte, bucket shard.BucketID, space Space, key []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(bucket))
	b = append(b, byte(space))
	return append(b, key...)
}

// appendEnd appends the engine's key at which a range of a space ends: that of to, or
// the end of the space when to is nil.
func appendEnd(b []byte, bucket shard.BucketID, space Space, to []byte) []byte {
	if to != nil {
		return appendKey(b, bucket, space, to)
	}
	// The last space has no successor: space+1 would wrap to the start of the bucket.
	if space == 0xff {
		return binary.BigEndian.AppendUint32(b, uint32(bucket)+1)
	}
	return appendKey(b, bucket, space+1, nil)
}

func splitValue(v []byte) (hash uint32, value []byte, err error) {
	if len(v) < hashLen {
		return 0, nil, &shard.Error{Code: shard.BucketIsCorrupted, Reason: fmt.Sprintf("a row has %d bytes and needs at least %d", len(v), hashLen)}
	}
	return binary.BigEndian.Uint32(v), v[hashLen:], nil
}

// rows reads rows of one bucket. Tx and View are it, and so have the same reads.
type rows struct {
	bucket shard.BucketID
	r      engine.Reader
	key    []byte // scratch
	end    []byte // scratch
	args   []byte // see BucketArgs
}

// BucketArgs returns the arguments that a call on many buckets has for this one, or nil.
func (x *rows) BucketArgs() []byte { return x.args }

// Bucket returns the bucket that the call is on.
func (x *rows) Bucket() shard.BucketID { return x.bucket }

// Get returns the value of a row and whether there is one. The value is valid until the
// next call and must not be changed.
func (x *rows) Get(space Space, key []byte) (value []byte, ok bool, err error) {
	x.key = appendKey(x.key[:0], x.bucket, space, key)
	v, ok, err := x.r.Get(x.key)
	if err != nil || !ok {
		return nil, false, err
	}
	_, value, err = splitValue(v)
	return value, err == nil, err
}

// Scan calls fn with the rows of a space whose keys are at least from and below to, in
// the order of their keys or backwards, until fn returns false. nil is the beginning and
// the end of the space. Key and value are valid during fn and must not be changed. fn
// may call Get.
func (x *rows) Scan(space Space, from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	// fn may call Get, so the keys of the scan are not built in the buffer that Get uses. x.end is
	// nil while fn runs, so that nothing it calls can overwrite them.
	begin := appendKey(x.end[:0], x.bucket, space, from)
	both := appendEnd(begin, x.bucket, space, to)
	x.end = nil
	var bad error
	err := x.r.Scan(both[:len(begin):len(begin)], both[len(begin):], reverse, func(k, v []byte) bool {
		_, value, err := splitValue(v)
		if err != nil {
			bad = err
			return false
		}
		return fn(k[prefixLen:], value)
	})
	x.end = both
	if bad != nil {
		return bad
	}
	return err
}

// Tx is what a write function reads and writes: rows of one bucket. Its reads see the
// rows as they were before the command, unless it calls SeeOwnWrites. It is for the
// function's goroutine and time only.
type Tx struct {
	rows
	tx      engine.Tx
	time    time.Time
	capture *capture // of the bucket, when it is being sent
	pair    *pair    // what the bucket stands for, when it is being split
	written int      // bytes of keys and values so far
	first   *Tx      // of a command on many buckets: the one that counts for all

	splitting bool   // bucket_count is being doubled
	restore   uint64 // see RestoreOf
	// member is set for Switchyard's own functions; see writesTaskRow.
	member *Storage
}

// maxWritten limits the bytes of rows that one command may write. Without a common limit, a command
// could fail on the member with the least memory and succeed on the others.
const maxWritten = 256 << 20

// write reserves space for a row.
func (t *Tx) write(keyLen, valueLen int) (key, value []byte, err error) {
	written := &t.written
	if t.first != nil {
		written = &t.first.written
	}
	if *written += keyLen + valueLen; *written > maxWritten {
		return nil, nil, &shard.Error{Code: shard.ArgumentsTooLarge, Bucket: t.bucket, Reason: fmt.Sprintf("a function writes more than %d bytes of rows in one call", maxWritten)}
	}
	key, value = t.tx.Put(keyLen, valueLen)
	return key, value, nil
}

// Time returns the master's clock when it took the command: the same on every replica,
// and never earlier than that of a command before.
func (t *Tx) Time() time.Time { return t.time }

// Put writes a row: hash is that of its sharding key. Key and value are copied.
func (t *Tx) Put(space Space, hash uint32, key, value []byte) error {
	if err := t.checkSize(space, len(key), len(value)); err != nil {
		return err
	}
	bucket, err := t.place(space, hash, key)
	if err != nil {
		return err
	}
	// The row is assembled directly in the engine's batch, which saves a copy of each key and value.
	k, v, err := t.write(prefixLen+len(key), hashLen+len(value))
	if err != nil {
		return err
	}
	putPrefix(k, bucket, space)
	copy(k[prefixLen:], key)
	// The sharding key itself is not stored. A split needs its hash to decide which half gets the row.
	binary.BigEndian.PutUint32(v, hash)
	copy(v[hashLen:], value)
	t.noteOwn(space, key, v)
	return nil
}

// place returns the bucket that a row is written to, and captures its key if the bucket is
// being sent.
func (t *Tx) place(space Space, hash uint32, key []byte) (shard.BucketID, error) {
	if t.pair != nil {
		return t.placePut(space, hash, key)
	}
	if t.capture != nil {
		t.capture.note(space, key)
	}
	return t.bucket, nil
}

// Delete deletes a row; there need not be one.
func (t *Tx) Delete(space Space, key []byte) error {
	if err := t.checkSize(space, len(key), 0); err != nil {
		return err
	}
	t.noteOwn(space, key, nil)
	if t.pair != nil {
		return t.pairDelete(space, key)
	}
	// The destination of a move may already have a copy of this row, so deletions are captured too.
	if t.capture != nil {
		t.capture.note(space, key)
	}
	k := t.tx.Delete(prefixLen + len(key))
	putPrefix(k, t.bucket, space)
	copy(k[prefixLen:], key)
	return nil
}

// DeleteRange deletes the rows of a space whose keys are at least from and below to; nil
// is the beginning and the end of the space. It costs the same for one row and for
// millions, but many of them slow down reads of the space until they are compacted.
func (t *Tx) DeleteRange(space Space, from, to []byte) error {
	// The bound right after a key is one byte longer.
	if err := t.checkSize(space, max(len(from), len(to))-1, 0); err != nil {
		return err
	}
	t.key = appendKey(t.key[:0], t.bucket, space, from)
	t.end = appendEnd(t.end[:0], t.bucket, space, to)
	t.noteOwnRange(t.key, t.end)
	if t.pair != nil {
		return t.pairDeleteRange(t.key, t.end)
	}
	if t.capture != nil {
		t.capture.noteRange(t.key, t.end)
	}
	t.tx.DeleteRange(t.key, t.end)
	return nil
}

// View is what a read function reads: rows of one bucket at one moment.
type View struct {
	rows
	references referenceReader
}

// readFrom makes v read the rows of this process from r.
func (v *View) readFrom(r engine.Reader) {
	v.references.r = r
	v.r = &v.references
}

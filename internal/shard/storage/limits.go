package storage

import (
	"fmt"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// These limits decide whether a command takes effect, so they must be the same on all members.
const (
	// MaxResult is the largest result of a function in bytes.
	MaxResult = 64 << 20

	// A row moves in one message and one log entry, which must arrive within the timeouts of a move.
	maxKey   = 64 << 10
	maxValue = 16 << 20
)

// CheckName refuses a name that no function can have. A message with such a name might not be
// encodable, which would end the stream that it shares with other calls.
func CheckName(fn string) error {
	if fn == "" || len(fn) > engine.MaxFunctionName || !utf8.ValidString(fn) {
		return &shard.Error{Code: shard.FunctionNotFound, Reason: fmt.Sprintf("%.64q is not a name of 1 to %d bytes of UTF-8", fn, engine.MaxFunctionName)}
	}
	return nil
}

// checkSize limits the rows that users write directly. Those of other spaces are bounded by their
// owners, such as tasks by limits.payload_bytes.
func (t *Tx) checkSize(space Space, keyLen, valueLen int) error {
	if (keyLen <= maxKey && valueLen <= maxValue) || (space < FirstUserSpace && space != SpaceKV) || t.writesTaskRow(space) {
		return nil
	}
	return &shard.Error{Code: shard.ArgumentsTooLarge, Bucket: t.bucket,
		Reason: fmt.Sprintf("the key has %d bytes and the value %d; the limits are %d and %d", keyLen, valueLen, maxKey, maxValue)}
}

// writesTaskRow reports whether a write to a space of users is exempt from their limits: a kept body or a result is a little larger than
// its payload. Earlier releases make no exception. The level comes from memory, because a read would release the value being written.
func (t *Tx) writesTaskRow(space Space) bool {
	return space.Shared() && t.member != nil && t.member.Level() >= feature.Fifth
}

// guarded calls a registered function, so that a bug in it fails the call and not the process. A
// result that could not be delivered is an error too, and so discards the function's writes.
func guarded[T any](bucket shard.BucketID, name string, f func(T, []byte) ([]byte, error), rows T, args []byte) (result []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			result, err = nil, panicked(bucket, name, p)
		}
	}()
	if result, err = f(rows, args); err != nil {
		// The methods of an error can panic as well, typically those of a nil pointer. They run here
		// first, where that is recovered.
		_ = EncodeError(err)
		return nil, err
	}
	// Replicas have no caller to deliver to, but must check as well, or they would keep writes that the master has
	// discarded.
	if len(result) > MaxResult {
		return nil, &shard.Error{Code: shard.FunctionFailed, Bucket: bucket, Reason: fmt.Sprintf("%s has a result of %d bytes, the limit is %d", name, len(result), MaxResult)}
	}
	return result, nil
}

package storage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Rows of SpaceRequests. They are ordinary rows with the hash of the call's sharding key, and are written by
// the same command as the function's. So they are replicated, moved and split together with those.
//
//	period, 0, bucket      how many bytes the period's rows take (varint)
//	period, 1, hash, id    fingerprint of function and arguments, result
//
// Numbers in keys have 4 bytes, big endian. A period is the time of the command divided by RequestRetention.
// Old periods are deleted as one range, which leaves no trail of tombstones.
//
// All members must decide alike, so none of these constants can change without a new name for fnEnvelope.
const (
	// RequestRetention is how long a request id is remembered at least.
	RequestRetention = 10 * time.Minute
	// MaxRequestID is the largest length of a request id in bytes.
	MaxRequestID = 128

	maxRequestResult = 4 << 20   // the largest row of a table fits, even if escaping doubles it
	maxPeriodBytes   = 256 << 20 // of one bucket
	fingerprintLen   = 8

	fnEnvelope       = "_call"            // on a bucket; args: see Envelope.Encode
	fnExpireRequests = "_expire_requests" // on a bucket; no args
)

// Envelope is a call of a write function that carries more than its arguments.
type Envelope struct {
	Function   string
	Args       []byte
	BucketArgs []byte
	// RequestID, unless empty, makes repetitions of a call that has succeeded return its result and do nothing.
	// Hash is that of the call's sharding key.
	RequestID string
	Hash      uint32
	// Identity, unless empty, is compared instead of Args to recognise a repetition.
	Identity []byte
}

// Encode returns the function and the arguments to call instead.
func (e Envelope) Encode() (fn string, args []byte) {
	b := make([]byte, 0, 16+len(e.Function)+len(e.RequestID)+len(e.BucketArgs)+len(e.Identity)+len(e.Args))
	b = appendText(appendText(appendText(b, e.Function), e.RequestID), e.BucketArgs)
	b = appendText(b, e.Identity)
	return fnEnvelope, append(binary.BigEndian.AppendUint32(b, e.Hash), e.Args...)
}

func decodeEnvelope(args []byte) (e Envelope, ok bool) {
	in := decoder{b: args}
	e = Envelope{Function: string(in.text()), RequestID: string(in.text()), BucketArgs: in.text(), Identity: in.text(), Hash: in.hash()}
	e.Args = in.b
	return e, !in.bad && len(e.RequestID) <= MaxRequestID
}

func (s *Storage) knownEnvelope(args []byte) error {
	e, ok := decodeEnvelope(args)
	if !ok {
		return errUnreadable
	}
	f, ok := s.writes[e.Function]
	// Nested envelopes would recurse as deeply as the caller likes, and hide the function from checkPeers.
	if !ok || e.Function == fnEnvelope {
		return notFound(0, e.Function, "write")
	}
	if f.known == nil {
		return nil
	}
	return f.known(e.Args)
}

func (s *Storage) callEnvelope(tx *Tx, args []byte) ([]byte, error) {
	e, _ := decodeEnvelope(args) // knownEnvelope has accepted them
	tx.args = e.BucketArgs
	// The next command reuses tx, and must not see these arguments.
	defer func() { tx.args = nil }()
	call := func() ([]byte, error) { return guarded(tx.bucket, e.Function, s.writes[e.Function].call, tx, e.Args) }
	if e.RequestID == "" {
		return call()
	}
	return e.once(tx, call)
}

// periodOf starts at 1, so that the previous period cannot wrap around.
func periodOf(t time.Time) uint32 { return uint32(max(t.UnixNano()/int64(RequestRetention), 1)) }

func periodKey(period uint32) []byte { return binary.BigEndian.AppendUint32(nil, period) }

func (e *Envelope) key(period uint32) []byte {
	return append(binary.BigEndian.AppendUint32(append(periodKey(period), 1), e.Hash), e.RequestID...)
}

func (e *Envelope) fingerprint() []byte {
	h := sha256.New()
	// The length prefixes keep different calls apart whose parts would join to the same bytes.
	h.Write(appendText(nil, e.Function))
	h.Write(appendText(nil, e.Identity))
	if len(e.Identity) == 0 {
		h.Write(e.Args)
	}
	return h.Sum(nil)[:fingerprintLen]
}

// once returns the remembered result of the request, or makes the call and remembers its result.
func (e *Envelope) once(tx *Tx, call func() ([]byte, error)) ([]byte, error) {
	// The time is the command's, so all members and every replay agree on what has expired.
	period := periodOf(tx.time)
	fingerprint := e.fingerprint()
	// The next period counts too, because the bucket may come from a replica set whose clock is ahead.
	for p := period - 1; p <= period+1; p++ {
		row, found, err := tx.Get(SpaceRequests, e.key(p))
		if err != nil {
			return nil, err
		}
		if result, same := bytes.CutPrefix(row, fingerprint); same {
			// The row is valid only until the next read, and the result outlives the command.
			return bytes.Clone(result), nil
		}
		if found {
			return nil, &shard.Error{Code: shard.RequestIDUsed, Bucket: tx.bucket, Reason: fmt.Sprintf("%q was used with another function or other arguments, so this call was not run", e.RequestID)}
		}
	}
	// A failure is not remembered: the engine discards all writes of a failed command, so it is safe to run again. For
	// the same reason, the limits below undo the call instead of leaving it without a record.
	result, err := call()
	if err != nil {
		return nil, err
	}
	if len(result) > maxRequestResult {
		return nil, &shard.Error{Code: shard.FunctionFailed, Bucket: tx.bucket, Reason: fmt.Sprintf("%s has a result of %d bytes; with a request ID the limit is %d", e.Function, len(result), maxRequestResult)}
	}
	key, row := e.key(period), append(fingerprint, result...)
	if err := chargePeriod(tx, period, len(key)+len(row)); err != nil {
		return nil, err
	}
	return result, tx.Put(SpaceRequests, e.Hash, key, row)
}

// chargePeriod accounts for a row. The first one of a period deletes the periods that have expired.
func chargePeriod(tx *Tx, period uint32, size int) error {
	// The key includes the bucket because callers with the old count see both halves of a split as one bucket, in
	// which the two counters must not have the same key.
	key := binary.BigEndian.AppendUint32(append(periodKey(period), 0), uint32(tx.bucket))
	row, begun, err := tx.Get(SpaceRequests, key)
	if err != nil {
		return err
	}
	used, _ := binary.Uvarint(row)
	// Forgetting ids early instead would silently break the promise that they stand for.
	if used += uint64(size); used > maxPeriodBytes {
		return &shard.Error{Code: shard.Overloaded, Bucket: tx.bucket, Reason: fmt.Sprintf("request IDs and their results have taken %d bytes within %v; return smaller results, or retry later", maxPeriodBytes, RequestRetention)}
	}
	if !begun {
		if _, err := expireRequests(tx, nil); err != nil {
			return err
		}
	}
	// This hash belongs to the bucket whatever bucket_count is.
	return tx.Put(SpaceRequests, uint32(tx.bucket)-1, key, binary.AppendUvarint(nil, used))
}

// expiredBelow returns the key below which rows have expired, or nil if there are no such rows.
func expiredBelow(r *rows, now time.Time) (below []byte, err error) {
	// The previous period stays, because its last requests may be only a moment old.
	end := periodKey(periodOf(now) - 1)
	err = r.Scan(SpaceRequests, nil, end, false, func(_, _ []byte) bool { below = end; return false })
	return below, err
}

// expireRequests deletes the expired periods, but only if there are any: deleted ranges slow down reads.
func expireRequests(tx *Tx, _ []byte) ([]byte, error) {
	below, err := expiredBelow(&tx.rows, tx.time)
	if err != nil || below == nil {
		return nil, err
	}
	return nil, tx.DeleteRange(SpaceRequests, nil, below)
}

// runRequestExpiry has the master delete expired periods from the buckets that get no further request ids.
func (s *Storage) runRequestExpiry(ctx context.Context) {
	for pace.Sleep(ctx, RequestRetention) {
		if s.Status().State != engine.Master {
			continue
		}
		for b := shard.BucketID(1); s.table.has(b) && ctx.Err() == nil; b++ {
			if !s.table.row(b).State.CanRead() {
				continue
			}
			// Looking first keeps the log free of commands that would do nothing.
			var below []byte
			err := s.ViewAny(ctx, b, func(v *View) (err error) { below, err = expiredBelow(&v.rows, time.Now()); return err })
			if err == nil && below != nil {
				// A bucket that refuses, for example during a move, is left to the next pass of its master.
				_, _ = s.Write(ctx, b, fnExpireRequests, nil)
			}
		}
	}
}

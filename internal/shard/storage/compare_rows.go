package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Members of a replica set have the same rows after the same command. To check this, the master
// logs a look. Where a member applies it, the member takes a snapshot, and then sums up a part of
// the rows while it continues to apply commands. So only a difference in the rows can make the sums
// differ, not writes in the meantime, moves, or a doubling of bucket_count. This finds what no
// checksum can; see docs/design/when-a-disk-lies.md.
//
// RECEIVING buckets are left out, because a member may have their rows early; see engine.Ingester.
//
// A look is a command that does nothing (fnNothing), so versions that do not know looks ignore it.

const (
	lookVersion = 2
	// lookBytes limits how many bytes of rows one look reads, and lookParts in how many buckets.
	lookBytes = 8 << 20
	lookParts = 4096
	// lookTime limits how long a look reads at a low rate: until it ends, rows that are deleted
	// remain on the disk.
	lookTime = 4 * time.Second
	// lookPace is how many bytes are read between two pauses.
	lookPace = 64 << 10
	// slowestLook is the lowest rate, in bytes per second. At a lower one, looks would read next to
	// nothing and there would be too many of them.
	slowestLook = lookPace
)

// lookAt describes a look. As arguments: version (1 byte), id (8 bytes), rate, bytes
// (varints), from.
type lookAt struct {
	id   uint64
	rate uint64 // bytes per second, 0 for no limit
	// size is how many bytes of rows are read, or up to one row more. It is part of the command, so
	// that all members stop at the same key.
	size uint64
	// from is the engine's key of the first row, empty for the beginning.
	from []byte
}

// newLook returns a look at the rows from a key on. rate is in bytes per second, 0 for no limit.
func newLook(from []byte, rate uint64) lookAt {
	l := lookAt{id: rand.Uint64(), size: lookBytes, from: from}
	if rate > 0 {
		l.rate = max(rate, slowestLook)
		l.size = min(l.size, min(l.rate, lookBytes)*uint64(lookTime/time.Second)) // without an overflow
	}
	return l
}

func (l lookAt) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{lookVersion}, l.id)
	b = binary.AppendUvarint(binary.AppendUvarint(b, l.rate), l.size)
	return appendText(b, l.from)
}

func decodeLook(args []byte) (l lookAt, ok bool) {
	in := decoder{b: args}
	version := in.byte()
	l = lookAt{id: in.fixed64(), rate: in.number(), size: in.number(), from: bytes.Clone(in.text())}
	return l, !in.bad && len(in.b) == 0 && version == lookVersion
}

// firstLooked is the first key that all members share. Space 0 of bucket 0, before it, belongs to
// the engine, whose rows differ between members.
var firstLooked = []byte{0, 0, 0, 0, 1}

// looks has the latest look on this member.
type looks struct {
	mu      sync.Mutex
	last    *look
	changed chan struct{} // closed when last changes; nil if nobody waits
	running sync.WaitGroup
	closed  bool

	read atomic.Int64 // bytes, by all looks
}

// look is one look on this member.
type look struct {
	id     uint64
	cancel context.CancelFunc
	done   chan struct{} // closed when sums and err are set
	sums   *v1.SumRowsResponse
	err    error
}

// begin starts a look where it is applied, in place of the one before. It must not affect the rows
// or the result of the command.
func (x *looks) begin(tx engine.Tx, cmd *engine.Command, except []shard.BucketID) {
	at, ok := decodeLook(cmd.Args)
	// A newer version may have logged a look that this one does not understand. Then this member
	// has no sums and is reported as missing, which is better than to stop.
	if !ok {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed {
		return
	}
	if x.last != nil {
		x.last.cancel() // nobody waits for it any more, and a restart replays many
	}
	r, release, err := tx.Freeze()
	if err != nil {
		return // the engine has failed
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &look{id: at.id, cancel: cancel, done: make(chan struct{})}
	x.last = l
	if x.changed != nil {
		close(x.changed)
		x.changed = nil
	}
	// Summing up takes seconds, and must not hold up the commands that follow.
	x.running.Go(func() {
		defer cancel()
		l.sums, l.err = x.sum(ctx, r, at, except)
		if err := release(); err != nil {
			l.err = err
		}
		close(l.done)
	})
}

// close ends the current look and prevents new ones.
func (x *looks) close() {
	x.mu.Lock()
	x.closed = true
	if x.last != nil {
		x.last.cancel()
	}
	x.mu.Unlock()
	x.running.Wait()
}

// sum returns the sums of the rows that a look covers.
func (x *looks) sum(ctx context.Context, r engine.Reader, at lookAt, except []shard.BucketID) (*v1.SumRowsResponse, error) {
	resp := &v1.SumRowsResponse{}
	from := at.from
	if len(from) == 0 {
		from = firstLooked
	}
	began := time.Now()
	var size, paced uint64
	var part *v1.SumRowsResponse_Part
	err := scanExcept(r, from, except, func(key, value []byte) bool {
		if len(key) < prefixLen {
			return false // the engine has no such keys
		}
		bucket := binary.BigEndian.Uint32(key)
		// The limits depend only on the command and the rows, never on time. So members with the
		// same rows stop at the same key.
		if size >= at.size || part != nil && part.GetBucket() != bucket && len(resp.GetParts()) >= lookParts {
			resp.Next = bytes.Clone(key)
			return false
		}
		if part == nil || part.GetBucket() != bucket {
			part = &v1.SumRowsResponse_Part{Bucket: bucket}
			resp.Parts = append(resp.Parts, part)
		}
		n := uint64(len(key) + len(value))
		part.Rows++
		part.Bytes += n
		part.Sum += rowHash(key[prefixLen-1:], value)
		if size += n; size-paced >= lookPace {
			x.read.Add(int64(size - paced))
			paced = size
			// The pause follows from the average rate since the beginning, so short delays are
			// made up for.
			if at.rate > 0 {
				pace.Sleep(ctx, time.Until(began.Add(time.Duration(float64(size)/float64(at.rate)*float64(time.Second)))))
			}
		}
		return ctx.Err() == nil
	})
	x.read.Add(int64(size - paced))
	if err == nil {
		err = ctx.Err()
	}
	return resp, err
}

// scanExcept scans all rows from a key on, except those of some buckets, which are in order.
func scanExcept(r engine.Reader, from []byte, except []shard.BucketID, fn func(key, value []byte) bool) error {
	// Scan returns nil both at the end of its range and when fn stops it, but only the former may continue.
	more := true
	visit := func(key, value []byte) bool {
		more = fn(key, value)
		return more
	}
	for _, b := range except {
		if begin := binary.BigEndian.AppendUint32(nil, uint32(b)); bytes.Compare(from, begin) < 0 {
			if err := r.Scan(from, begin, false, visit); err != nil || !more {
				return err
			}
		}
		// A look may resume beyond this bucket, and going back would sum rows a second time.
		if end := binary.BigEndian.AppendUint32(nil, uint32(b)+1); bytes.Compare(from, end) < 0 {
			from = end
		}
	}
	return r.Scan(from, nil, false, fn)
}

// SumRows waits until this member has finished a look, and returns its result.
func (s *Storage) SumRows(ctx context.Context, id uint64) (*v1.SumRowsResponse, error) {
	x := &s.looks
	// This member may not have reached the look in its log yet, or may still be summing up.
	for {
		x.mu.Lock()
		l := x.last
		// Both are read under one lock, so a look that begins right afterwards closes this channel.
		if x.changed == nil {
			x.changed = make(chan struct{})
		}
		changed := x.changed
		x.mu.Unlock()
		// The sums take a while, but the look itself does not: it holds a snapshot, and writes continue.
		if l != nil && l.id == id {
			select {
			case <-l.done:
				if l.err != nil {
					return nil, l.err
				}
				return &v1.SumRowsResponse{Parts: l.sums.GetParts(), Next: l.sums.GetNext(), Copy: s.Status().Copy}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// DiscardRows makes this member discard its rows, because they differ from those of the majority.
// It leaves service at once, and its next start begins as a new member that the others fill.
func (s *Storage) DiscardRows(ctx context.Context, reason string) error {
	st := s.eng.Status()
	// With fewer members, no majority can prove that this one is wrong.
	if len(st.Members) < minMajority {
		return &shard.Error{Code: shard.InvalidArguments, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf("the group of %d members has no majority without this one", len(st.Members))}
	}
	s.opts.Logger.Error("this member's rows differ from the others'; discarding them to be rebuilt", "replica_set", s.opts.ReplicaSet, "member", st.Member, "why", reason)
	return s.eng.Discard(errors.New(reason))
}

package storage

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// maxList is the largest number of buckets that one command changes.
const maxList = 16384

// step is a command that applies one event to a list of buckets.
type step struct {
	kind shard.EventKind
	peer string
	// together means that all buckets change or none: the first error is the error of the command.
	// Otherwise, each bucket has its own outcome.
	together bool
	items    []stepItem
	// untold is set when the command does not say what was taken, because an older
	// version logged it.
	untold bool
}

// tellsTaken reports whether the command of an event says what the destination has taken.
func tellsTaken(kind shard.EventKind) bool {
	return kind == shard.EventSent || kind == shard.EventActivate
}

type stepItem struct {
	bucket   shard.BucketID
	transfer uint64
	readOnly bool
	taken    shard.Progress // of EventSent and EventActivate
}

// outcome of a step for one bucket.
type stepOutcome struct {
	row shard.Row // after the step
	err error
}

// Arguments: kind (1 byte), together (1 byte), peer, number of buckets, then bucket and transfer
// (varints) and read-only (1 byte) of each. If tellsTaken(kind), these are followed by chunks and
// rows (varints) and sum (8 bytes) of each.
func (st *step) encode() []byte {
	b := make([]byte, 0, 16+len(st.peer)+len(st.items)*8)
	b = appendFlag(append(b, byte(st.kind)), st.together)
	b = appendText(b, st.peer)
	b = binary.AppendUvarint(b, uint64(len(st.items)))
	for _, it := range st.items {
		b = binary.AppendUvarint(b, uint64(it.bucket))
		b = binary.AppendUvarint(b, it.transfer)
		b = appendFlag(b, it.readOnly)
	}
	// These go into the log, so that every member compares the same totals and reaches the same result.
	if tellsTaken(st.kind) {
		for _, it := range st.items {
			b = binary.AppendUvarint(b, it.taken.Chunks)
			b = binary.AppendUvarint(b, it.taken.Rows)
			b = binary.BigEndian.AppendUint64(b, it.taken.Sum)
		}
	}
	return b
}

func decodeStep(args []byte) (st step, ok bool) {
	in := decoder{b: args}
	st.kind, st.together = shard.EventKind(in.byte()), in.flag()
	st.peer = string(in.text())
	n := in.number()
	if n > maxList || len(st.peer) > maxNameLength || !st.kind.Valid() {
		return st, false
	}
	st.items = make([]stepItem, n)
	for i := range st.items {
		st.items[i] = stepItem{bucket: shard.BucketID(in.number()), transfer: in.number(), readOnly: in.flag()}
	}
	if tellsTaken(st.kind) {
		// What was taken is at the end, so that commands without it can still be read.
		if st.untold = len(in.b) == 0; !st.untold {
			for i := range st.items {
				st.items[i].taken = shard.Progress{Chunks: in.number(), Rows: in.number(), Sum: in.fixed64()}
			}
		}
	}
	return st, !in.bad && len(in.b) == 0
}

// applySteps applies a step. The result has an outcome for each bucket.
func (s *Storage) applySteps(tx *Tx, args []byte) ([]byte, error) {
	st, ok := decodeStep(args)
	if !ok {
		return nil, errUnreadable
	}
	out := make([]stepOutcome, len(st.items))
	effects := make([]shard.Effect, len(st.items))
	was := make([]shard.Row, len(st.items))
	// All new rows are computed before the first one is written, so that a step for all buckets or
	// none can still be refused as a whole.
	for i, it := range st.items {
		if err := s.room(it.bucket); err != nil {
			out[i].err = err
		} else {
			was[i] = s.table.row(it.bucket)
			if st.untold {
				it.taken = was[i].Taken
			}
			out[i].row, effects[i], out[i].err = was[i].Step(shard.Event{
				Kind: st.kind, Bucket: it.bucket, Transfer: it.transfer, Peer: st.peer, ReadOnly: it.readOnly, Taken: it.taken})
			if out[i].err == nil {
				out[i].err = s.held(st.kind, it.bucket, out[i].row != was[i])
			}
		}
		if st.together && out[i].err != nil {
			return nil, out[i].err
		}
	}
	// An event that changes nothing is a repetition, and costs no write.
	for i, it := range st.items {
		if out[i].err != nil || out[i].row == was[i] {
			continue
		}
		// The rows are deleted by the same command that makes the bucket ABSENT. No crash can leave
		// an ABSENT bucket with rows, or a bucket with a part of them.
		if effects[i] == shard.EffectWipe || was[i].State == shard.Garbage && out[i].row.State == shard.Absent {
			tx.wipe(it.bucket)
		}
		// Nothing uses the rows of a RECEIVING bucket, so it does no harm if they are there too early.
		if st.kind == shard.EventReceive {
			tx.tx.ExpectTables()
		}
		if err := putRow(tx, it.bucket, out[i].row); err != nil {
			return nil, err
		}
	}
	// The new state may let readers in, at the destination of a move above all. They must find the
	// rows that the last chunks have written.
	if err := tx.tx.Flush(); err != nil {
		return nil, err
	}
	if st.kind == shard.EventSend {
		// The captures begin before the new states can be seen. In the other order, a recovery task
		// could find a move on which nobody seems to work, and abort it.
		for i, it := range st.items {
			if out[i].err == nil {
				s.captures.begin(it.bucket, out[i].row.Transfer)
			}
		}
	}
	changed := make(map[shard.BucketID]shard.Row, len(st.items))
	for i, it := range st.items {
		if out[i].err == nil && out[i].row != was[i] {
			changed[it.bucket] = out[i].row
		}
	}
	// All buckets change at once, so that routers hear of them in one message.
	s.table.setAll(changed)
	return encodeOutcomes(out), nil
}

// wipe deletes all rows of a bucket. The transaction is on bucket 0.
func (t *Tx) wipe(b shard.BucketID) {
	t.key = binary.BigEndian.AppendUint32(t.key[:0], uint32(b))
	t.end = binary.BigEndian.AppendUint32(t.end[:0], uint32(b)+1)
	t.tx.DeleteRange(t.key, t.end)
}

// Outcomes: for each bucket a code (varint), 0 for success. Then follows the row with its length
// or, after an error, its reason and destination.
func encodeOutcomes(out []stepOutcome) []byte {
	b := make([]byte, 0, len(out)*24)
	// One scratch buffer serves all rows, because each row's length has to be written before the row.
	var room [128]byte
	for _, o := range out {
		if o.err != nil {
			code, text, destination := shard.BucketInvalidUpdate, o.err.Error(), ""
			if e, ok := o.err.(*shard.Error); ok { // made by Step or room, which do not wrap
				code, text, destination = e.Code, e.Reason, e.Destination
			}
			b = binary.AppendUvarint(b, uint64(code))
			b = appendText(appendText(b, text), destination)
			continue
		}
		b = append(b, 0)
		row := appendRow(room[:0], o.row)
		b = append(binary.AppendUvarint(b, uint64(len(row))), row...)
	}
	return b
}

func (s *Storage) decodeOutcomes(items []stepItem, b []byte) ([]stepOutcome, error) {
	in := decoder{b: b}
	// The result does not repeat the buckets, because its outcomes are in the order of the items.
	out := make([]stepOutcome, len(items))
	for i := range out {
		// Each bucket has its own outcome, because a refusal need not stop the other moves of the step.
		if code := in.number(); code != 0 {
			text, destination := string(in.text()), string(in.text())
			out[i].err = &shard.Error{Code: shard.Code(code), Bucket: items[i].bucket, ReplicaSet: s.opts.ReplicaSet, Destination: destination, Reason: text}
			continue
		}
		row, err := decodeRow(in.text())
		if err != nil || in.bad {
			return nil, fmt.Errorf("storage: cannot decode the result of a move step")
		}
		out[i].row = row
	}
	return out, nil
}

// propose logs a step and returns the outcome for each bucket.
func (s *Storage) propose(ctx context.Context, st step) ([]stepOutcome, error) {
	if len(st.items) == 0 {
		return nil, nil
	}
	// decodeStep refuses anything larger, and a command that cannot be decoded stops every member.
	// So it must not be logged.
	if len(st.items) > maxList || len(st.peer) > maxNameLength {
		return nil, &shard.Error{Code: shard.InvalidArguments, ReplicaSet: s.opts.ReplicaSet,
			Reason: fmt.Sprintf("a step has %d buckets and a peer name of %d bytes; the limits are %d and %d", len(st.items), len(st.peer), maxList, maxNameLength)}
	}
	result, err := s.system(ctx, fnStep, st.encode())
	if err != nil {
		return nil, err
	}
	return s.decodeOutcomes(st.items, result)
}

package storage

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// SetWriteFunc is a WriteFunc over many buckets of one replica set, in ascending order. It is one command, so
// it changes all of them or none.
type SetWriteFunc func(txs []*Tx, args []byte) ([]byte, error)

// SetReadFunc is a ReadFunc over many buckets of one replica set, in ascending order, at one moment.
type SetReadFunc func(views []*View, args []byte) ([]byte, error)

// fnSetCall is the system function that runs a SetWriteFunc; args: see Map.encode.
const fnSetCall = "_buckets.call"

// Map is a call on many buckets. It holds up no move: a bucket that is not here at the moment of the call is
// refused, like in a call of its own, and the caller follows it.
type Map struct {
	Function string
	Args     []byte
	// Buckets are in ascending order, and numbered according to Count.
	Buckets    []shard.BucketID
	Count      uint32
	BucketArgs map[uint32][]byte
	// Together means that the function is a set function. Without Buckets, it runs over those that are here,
	// even if there are none.
	Together bool
}

// Report receives the outcome for a bucket. That of a set function comes last, for bucket 0, and holds for all
// buckets that were not refused before. An error ends the call.
type Report func(b shard.BucketID, result []byte, err error) error

// candidates returns the buckets that the call runs on if they are here.
func (m *Map) candidates() []shard.BucketID {
	if len(m.Buckets) > 0 || !m.Together {
		return m.Buckets
	}
	all := make([]shard.BucketID, m.Count)
	for i := range all {
		all[i] = shard.BucketID(i + 1)
	}
	return all
}

// ReadMap runs a read function on many buckets as of one moment, like Read or, if stale, like ReadAny.
func (s *Storage) ReadMap(ctx context.Context, m *Map, stale bool, report Report) error {
	each, all := s.reads[m.Function], s.opts.Registry.setReads[m.Function]
	switch {
	case m.Together && all == nil:
		return notFound(0, m.Function, "set read")
	case !m.Together && each == nil:
		return notFound(0, m.Function, "read")
	case !stale:
		// One barrier serves all buckets, because they share the snapshot that is taken after it.
		if err := s.checkMaster(ctx, 0); err != nil {
			return err
		}
	}
	return s.viewMap(ctx, m, func(views []*View, refused map[shard.BucketID]error) error {
		// Refusals go first, because the result of a set function counts for every bucket not reported before it.
		for b, why := range refused {
			if err := report(b, nil, why); err != nil {
				return err
			}
		}
		// If all buckets were refused, the result would stand for none. A call that names no buckets is addressed to the
		// replica set, and runs even if that is empty.
		if m.Together && (len(views) > 0 || len(refused) == 0) {
			result, err := guarded(0, m.Function, all, views, m.Args)
			return report(0, result, err)
		}
		for _, v := range views {
			result, err := guarded(v.bucket, m.Function, each, v, m.Args)
			// An error of the function concerns only its bucket. A caller that has left ends the loop, which would
			// otherwise hold the snapshot for thousands of further buckets.
			if err := cmp.Or(report(v.bucket, result, err), ctx.Err()); err != nil {
				return err
			}
		}
		return nil
	})
}

// errChanged means that states of buckets changed while a snapshot was being taken.
var errChanged = errors.New("the buckets have changed")

// viewMap is viewAny for many buckets; see there for the order of its steps.
func (s *Storage) viewMap(ctx context.Context, m *Map, fn func(views []*View, refused map[shard.BucketID]error) error) error {
	type readable struct {
		View
		before slot
		done   bool
	}
	if err := s.eng.CaughtUp(); err != nil {
		return err
	}
	s.served.Add(1)
	for {
		split, view, err := s.aim(m.Count, 1)
		if err := cmp.Or(s.Fenced(), err, ctx.Err()); err != nil {
			return err
		}
		here, refused := make([]readable, 0, len(m.Buckets)), map[shard.BucketID]error{}
		for _, b := range m.candidates() {
			if before := s.table.load(b); before.state().CanRead() {
				here = append(here, readable{View{rows: rows{bucket: b, args: m.BucketArgs[uint32(b)]}}, before, split != nil && split.isDone(view, b)})
			} else if len(m.Buckets) > 0 {
				refused[b] = before.state().CheckRead(b, s.table.destination(b))
			}
		}
		err = s.eng.View(ctx, func(r engine.Reader) (err error) {
			views := make([]*View, len(here))
			for i := range here {
				h := &here[i]
				// All buckets are checked before fn reports anything, so starting over never reports one twice.
				if s.table.load(h.bucket) != h.before || s.splits.state.Load() != split {
					return errChanged
				}
				own := r
				if split != nil && !split.whole(view, h.done) {
					if own, err = split.reader(r, view, h.bucket, h.done); err != nil {
						return err
					}
				}
				h.readFrom(own)
				views[i] = &h.View
			}
			return fn(views, refused)
		})
		if !errors.Is(err, errChanged) {
			return err
		}
	}
}

// WriteSet runs a SetWriteFunc. If ctx ends first, the function may still take effect.
func (s *Storage) WriteSet(ctx context.Context, m *Map, report Report) error {
	_, view, err := s.aim(m.Count, 1)
	if err := cmp.Or(s.Fenced(), err, ctx.Err()); err != nil {
		return err
	}
	// A member stops at a logged function that it lacks, so such a call must be refused before it is proposed.
	if s.opts.Registry.setWrites[m.Function] == nil {
		return notFound(0, m.Function, "set write")
	}
	if err := s.checkPeers(0, m.Function, nil); err != nil {
		return err
	}
	if err := s.checkSetGrowth(m); err != nil {
		return report(0, nil, err)
	}
	out, err := wait(ctx, func(done func([]byte, error)) {
		s.submit(engine.Command{Function: fnSetCall, View: view, Args: m.encode()}, done)
	})
	// The command may still be applied, so this must not be reported as the function's outcome.
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return report(0, nil, err)
	}
	var resp v1.MapCallResponse
	if err := proto.Unmarshal(out, &resp); err != nil {
		return err
	}
	for _, r := range resp.GetResults() {
		if err := report(shard.BucketID(r.GetId()), r.GetResult(), DecodeError(r.GetError())); err != nil {
			return err
		}
	}
	return nil
}

// encode returns function, arguments and count, followed by each bucket and its arguments.
func (m *Map) encode() []byte {
	out := binary.AppendUvarint(appendText(appendText(nil, m.Function), m.Args), uint64(m.Count))
	for _, b := range m.Buckets {
		out = appendText(binary.AppendUvarint(out, uint64(b)), m.BucketArgs[uint32(b)])
	}
	return out
}

func decodeMap(args []byte) (m *Map, ok bool) {
	in := decoder{b: args}
	m = &Map{Function: string(in.text()), Args: in.text(), Count: uint32(in.number()), BucketArgs: map[uint32][]byte{}, Together: true}
	for len(in.b) > 0 && !in.bad {
		b, own := uint32(in.number()), in.text()
		if m.Buckets = append(m.Buckets, shard.BucketID(b)); len(own) > 0 {
			m.BucketArgs[b] = own
		}
	}
	return m, !in.bad
}

// applySetCall carries out fnSetCall. The result is a MapCallResponse.
func (s *Storage) applySetCall(etx engine.Tx, cmd *engine.Command) ([]byte, error) {
	s.served.Add(1)
	m, ok := decodeMap(cmd.Args)
	if !ok {
		return nil, errUnreadable
	}
	fn := s.opts.Registry.setWrites[m.Function]
	if fn == nil {
		// The master had the function. Merely failing the call here would leave this member with other rows.
		return nil, unknownCommand(&engine.Command{Function: m.Function}, errNoFunction)
	}
	s.dataCalls.Lock()
	defer s.dataCalls.Unlock()
	var resp v1.MapCallResponse
	var txs []*Tx
	// The buckets are chosen at the command's place in the log. A choice made when it was proposed could include one
	// that has been handed over since.
	for _, b := range m.candidates() {
		if len(m.Buckets) == 0 && !s.table.load(b).state().CanRead() {
			continue
		}
		// The function holds all transactions at once, so the one that other commands reuse will not do.
		tx := &Tx{rows: rows{args: m.BucketArgs[uint32(b)]}}
		if err := s.enter(tx, etx, &engine.Command{Bucket: b, View: cmd.View, Time: cmd.Time}); err != nil {
			if len(m.Buckets) == 0 {
				return nil, err // the caller would not notice that a bucket was left out
			}
			resp.Results = append(resp.Results, &v1.StorageResult{Id: uint64(b), Error: EncodeError(err)})
			continue
		}
		if tx.pair != nil {
			tx.pair = new(*tx.pair) // the next bucket overwrites the shared one
			tx.r = &pairReader{r: etx, p: tx.pair}
		}
		txs = append(txs, tx)
		// maxWritten bounds the memory of a command, so its buckets share one allowance.
		tx.first = txs[0]
	}
	if len(txs) > 0 || len(m.Buckets) == 0 {
		result, err := guarded(0, m.Function, fn, txs, m.Args)
		// As in callWrite, a function that has to wait for a split gets it soon.
		for _, tx := range txs {
			if e, ok := errors.AsType[*shard.Error](err); ok && tx.pair != nil && e.Code == shard.TransferIsInProgress && e.Bucket == tx.Bucket() {
				s.splits.unthrottle(tx.pair.lower)
			}
		}
		if err != nil {
			return nil, err
		}
		resp.Results = append(resp.Results, &v1.StorageResult{Result: result})
	}
	return proto.Marshal(&resp)
}

package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// Limits and times of moves.
const (
	// chunkBytes is roughly the size of a message with rows, unless it is one chunk of tableBytes.
	chunkBytes = 512 << 10
	// window is how many messages with rows are in flight at once, and chunksAhead how many more
	// are read in advance.
	window      = 3
	chunksAhead = 2
	// A round with at most smallRound keys can be sent while writes wait. After maxRounds, writes
	// wait for the next one whatever its size, unless it still has more than hopelessKeys.
	smallRound   = 64
	maxRounds    = 30
	hopelessKeys = 20_000
	// The destination looks up what the first spotChecks rows of a round replace, so that its sum shows if those
	// are lost. It is told for the others: a lookup may wait for the disk, and all of its commands wait meanwhile.
	spotChecks = 16
	// messageTime limits a message with all its repetitions. While rows are copied, a move survives
	// that long without an answer from the destination.
	messageTime = 10 * time.Second
	retryPause  = 20 * time.Millisecond
	// defaultPauseTime is how long the writes of a bucket may wait before its move is cancelled.
	defaultPauseTime = 1500 * time.Millisecond
)

// Link reaches the masters of other replica sets.
type Link interface {
	// Transfer delivers a message to the master of replica set req.To. Some errors are temporary,
	// such as NON_MASTER and UNREACHABLE_MASTER; the message is then sent again.
	Transfer(ctx context.Context, req *v1.TransferRequest) (*v1.TransferResponse, error)
	// ReplicaSets returns the names of all known replica sets, which may include this one.
	ReplicaSets() []string
}

// send is one call of SendBuckets: a list of buckets that move together.
type send struct {
	s      *Storage
	to     string
	moves  []*move // those that have not failed
	failed map[shard.BucketID]error
	// outnumbered has a new transfer number for each bucket whose own the destination has already seen.
	outnumbered map[shard.BucketID]uint64
	// pace limits how fast rows are copied; it is nil once unthrottle was called.
	pace       *pacer
	unthrottle func()
	copied     *heldView // the rows as copy has sent them; rounds may have sent newer ones
}

// move is one bucket of a list.
type move struct {
	bucket  shard.BucketID
	row     shard.Row // after EventSend
	capture *capture
	given   shard.Progress
	started time.Time
	taken   shard.Reply // the destination's last reply
	phase   string
	// lastError is why the last message had to be sent again, or empty.
	lastError string
	// hashes has what copy has sent.
	hashes rowHashes
	// sent has the keys that rounds have sent, with what the destination has of each; sentBytes is
	// roughly the memory that this takes.
	sent      map[string]sentRow
	sentBytes int
	// size is how many bytes were sent. proven is set once the rows of the bucket have been
	// compared with what was sent.
	size   int
	proven bool
}

// sentRow is a row as it was last sent: whether it exists and, if so, its part of the sum.
type sentRow struct {
	hash  uint64
	there bool
}

// SendBuckets moves buckets to another replica set and returns when each has arrived or failed,
// with the errors of those that failed. They stay where they are, unless the error says that the
// bucket has left and its destination has not confirmed it yet. err means that nothing was begun.
// The buckets can be read and written meanwhile; see shard/move.go. When ctx ends, moves that are
// not yet SENT are cancelled.
func (s *Storage) SendBuckets(ctx context.Context, buckets []shard.BucketID, destination string) (failed map[shard.BucketID]error, err error) {
	if err := s.checkSend(buckets, destination); err != nil {
		return s.elsewhere(buckets, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Close cancels the moves that it finds here.
	defer s.moving.track(cancel)()
	// This can wait for seconds, so it comes after track, which lets Close interrupt it.
	buckets, failed, end := s.refs.beginMove(ctx, buckets)
	defer end()
	sd := &send{s: s, to: destination, failed: failed, outnumbered: map[shard.BucketID]uint64{}}
	if err := sd.run(ctx, buckets); err != nil {
		return nil, err
	}
	sd.sendOutnumbered(ctx)
	return sd.failed, nil
}

// elsewhere returns the outcome of a send that was refused with err. A router that has not heard yet that
// a bucket has left sends it back from here to here: it must learn where the bucket is, and not that the
// move is unnecessary.
func (s *Storage) elsewhere(buckets []shard.BucketID, err error) (map[shard.BucketID]error, error) {
	failed, gone := make(map[shard.BucketID]error, len(buckets)), false
	if errors.Is(err, shard.MoveToSelf) {
		for _, b := range buckets {
			state, peer := s.BucketState(b)
			if failed[b] = err; state.CheckRead(b, peer) != nil {
				failed[b], gone = state.CheckRead(b, peer), true
			}
		}
	}
	if !gone {
		return nil, err
	}
	return failed, nil
}

func (s *Storage) checkSend(buckets []shard.BucketID, destination string) error {
	if err := s.Fenced(); err != nil {
		return err
	}
	bad := func(code shard.Code, format string, args ...any) error {
		return &shard.Error{Code: code, ReplicaSet: s.opts.ReplicaSet, Destination: destination, Reason: fmt.Sprintf(format, args...)}
	}
	switch {
	case s.opts.Link == nil:
		return bad(shard.NoSuchReplicaSet, "this storage has no transport to other replica sets")
	case len(buckets) == 0 || len(buckets) > maxList:
		return bad(shard.InvalidArguments, "%d buckets cannot be sent at a time; the limit is 1 to %d", len(buckets), maxList)
	case destination == s.opts.ReplicaSet:
		return bad(shard.MoveToSelf, "")
	case !slices.Contains(s.opts.Link.ReplicaSets(), destination):
		return bad(shard.NoSuchReplicaSet, "unknown replica set")
	case s.Locked():
		return bad(shard.ReplicaSetIsLocked, "")
	case s.Status().Migrating:
		// The destination may have finished its own migration.
		return bad(shard.ReplicaSetIsLocked, "its rows are being migrated from an earlier release")
	}
	// Two items for one bucket would share a capture, and each would miss the keys that the
	// other has taken.
	seen := make(map[shard.BucketID]bool, len(buckets))
	for _, b := range buckets {
		if err := s.checkBucket(b); err != nil {
			return err
		}
		if seen[b] {
			return bad(shard.InvalidArguments, "bucket %d is listed twice", b)
		}
		seen[b] = true
	}
	return nil
}

// run moves the buckets; some may fail while others arrive. An error means that nothing was begun.
func (sd *send) run(ctx context.Context, buckets []shard.BucketID) error {
	s := sd.s
	// Captures are requested before the send is logged, so that they begin exactly at its position
	// in the log. They are released last: until then, the recovery tasks leave these buckets alone.
	captures := s.captures.want(buckets)
	defer s.captures.end(captures)
	st := step{kind: shard.EventSend, peer: sd.to}
	for _, b := range buckets {
		if captures[b] == nil {
			sd.failed[b] = &shard.Error{Code: shard.TransferIsInProgress, Bucket: b, ReplicaSet: s.opts.ReplicaSet}
			continue
		}
		st.items = append(st.items, stepItem{bucket: b, transfer: sd.outnumbered[b]})
	}
	out, err := s.propose(ctx, st)
	if err != nil {
		// The outcome may be unknown. If the command was logged after all, nobody works on its
		// moves, and a recovery task aborts them.
		s.wake()
		return err
	}
	for i, o := range out {
		b := st.items[i].bucket
		if o.err != nil {
			sd.failed[b] = o.err
			continue
		}
		m := &move{bucket: b, row: o.row, capture: captures[b], started: time.Now(), phase: "copy", sent: map[string]sentRow{}}
		sd.moves = append(sd.moves, m)
	}
	all := slices.Clone(sd.moves) // those that fail are taken out of sd.moves
	s.moving.add(all)
	defer s.moving.remove(all)
	// copy sets sd.copied later, hence the closure.
	defer func() {
		sd.copied.close()
	}()
	pace := &s.moving.pace
	end := pace.begin(func(ctx context.Context) error { _, err := s.system(ctx, fnNothing, nil); return err })
	defer end()
	sd.pace, sd.unthrottle = pace, func() {
		sd.pace = nil
		end()
	}
	// After each stage the following holds for the moves that have not failed:
	//
	//	prepare     the destination is RECEIVING and has no rows
	//	copy        it has all rows as of one moment (sd.copied)
	//	rounds      what is left to send are the latest writes, usually a few keys
	//	proveLarge  nothing was left out of buckets that are too large to be checked in finish
	//	finish      the bucket belongs to the destination
	//
	// Until finish logs EventSent, the bucket is this replica set's, and a failed move is aborted
	// here without the destination. If this member stops or is no longer the master, its captures
	// are lost with it. The new master finds a move that nobody works on, and aborts it. After
	// EventSent there is no way back: recovery tasks complete the move.
	for _, stage := range []func(context.Context) error{sd.prepare, sd.copy, sd.rounds, sd.proveLarge, sd.finish} {
		if len(sd.moves) == 0 {
			return nil
		}
		if err := stage(ctx); err != nil {
			sd.abort(sd.moves, err)
			sd.moves = nil
		}
	}
	return nil
}

// drop removes the moves that have failed from the list.
func (sd *send) drop() {
	sd.moves = slices.DeleteFunc(sd.moves, func(m *move) bool { return sd.failed[m.bucket] != nil })
}

// prepare makes the buckets RECEIVING at the destination.
func (sd *send) prepare(ctx context.Context) error {
	moves := slices.Clone(sd.moves)
	resp, err := sd.s.deliver(ctx, sd.message(v1.TransferKind_TRANSFER_KIND_PREPARE, moves), messageTime, sd.lastError(moves))
	for i, r := range resp.GetReplies() {
		// A move that was cancelled meanwhile gets the same replies, and must not be repeated.
		m, st := moves[i], reply(r).ReceiverState
		if (st == shard.ReplyNewer || st == shard.ReplyDropped) && sd.s.table.row(m.bucket) == m.row {
			sd.outnumbered[m.bucket] = shard.NextEpoch(r.GetTransfer(), time.Now())
		}
	}
	return sd.note(resp, err, moves)
}

// copy sends all rows as of one moment. What is written afterwards is captured, and sent by rounds.
func (sd *send) copy(ctx context.Context) error {
	// The view is kept until the move has ended: rounds look up in it what the destination
	// has of a key that is not among the hashes.
	view, err := sd.s.hold(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	sd.copied = view
	moves := slices.Clone(sd.moves)
	return sd.stream(ctx, messageTime, func(ctx context.Context, give func(*move, *chunkMaker) error) error {
		room := maxRowHashes
		for _, m := range moves {
			// Most buckets are small or empty, so the first chunk begins without a buffer.
			c := newChunk(&m.given, true, 0)
			var stop error
			x := readBucket(view, m.bucket)
			err := x.scan("", "", func(key, value []byte) bool {
				if len(c.b)+len(key)+len(value) > tableBytes && !c.empty() {
					if stop = give(m, &c); stop != nil {
						return false
					}
					c = newChunk(&m.given, true, tableBytes+4096)
				}
				if hash := c.there(key, value); room > 0 {
					m.hashes.put(key, hash)
					room--
				}
				return true
			})
			if err = errors.Join(err, stop); err != nil {
				return err
			}
			if err := give(m, &c); err != nil {
				return err
			}
		}
		return nil
	})
}

// finish hands the buckets over: it stops their writes, sends the last rows, and logs EventSent.
func (sd *send) finish(ctx context.Context) error {
	s := sd.s
	// Writes are about to wait, so copying does not yield to other traffic any more.
	sd.unthrottle()
	// This may take a command of its own, so it is done before the seal makes writes wait.
	changes, _, err := sd.visibleChanges(ctx)
	if err != nil {
		return err
	}
	pause, cancel := context.WithTimeout(ctx, s.opts.PauseTime)
	defer cancel()
	sd.phase("pause")
	// One more round travels while the seal is logged. Often nothing is left after it, which spares
	// the waiting writes a message and a sync at the destination.
	sealed := sd.log(pause, shard.EventSeal)
	if err := cmp.Or(sd.delta(pause, changes, s.opts.PauseTime), sealed()); err != nil {
		return err
	}
	// Writes are refused from the position of the seal in the log, and everything before it is
	// visible. So what the captures have now is the complete rest.
	changes, _ = sd.changes()
	if err := sd.delta(pause, changes, s.opts.PauseTime); err != nil {
		return err
	}
	unproven := slices.DeleteFunc(slices.Clone(sd.moves), func(m *move) bool { return m.proven })
	// Small buckets are checked only now, when nothing changes any more. The large ones have been
	// checked by proveLarge.
	if err := sd.prove(pause, unproven); err != nil {
		return err
	}
	// The destination must have confirmed exactly what was sent: after EventSent, its rows are the
	// ones that count.
	for _, m := range slices.Clone(sd.moves) {
		if _, err := s.table.row(m.bucket).Confirm(m.bucket, m.row.Transfer, m.given, m.taken); err != nil {
			sd.abort([]*move{m}, err)
		}
	}
	if sd.drop(); len(sd.moves) == 0 {
		return nil
	}
	if err := sd.log(pause, shard.EventSent)(); err != nil {
		// It is unknown whether EventSent was logged. The caller tries to abort, which has no
		// effect on a SENT bucket; in that case the recovery tasks complete the move.
		return err
	}
	sd.phase("commit")
	s.wake()
	return sd.commit(ctx)
}

func (sd *send) phase(p string) {
	sd.s.moving.mu.Lock()
	defer sd.s.moving.mu.Unlock()
	for _, m := range sd.moves {
		m.phase = p
	}
}

// log begins to log an event for all moves. wait must be called; it aborts those for which the
// event is refused.
func (sd *send) log(ctx context.Context, kind shard.EventKind) (wait func() error) {
	// Moves can be dropped while the command is under way, and its outcomes are matched by position.
	moves := slices.Clone(sd.moves)
	st := step{kind: kind}
	for _, m := range moves {
		st.items = append(st.items, stepItem{bucket: m.bucket, transfer: m.row.Transfer, taken: m.given})
	}
	// All buckets share one command, so their writes wait for a single sync and not for thousands.
	var out []stepOutcome
	done := make(chan error)
	go func() {
		var err error
		out, err = sd.s.propose(ctx, st)
		done <- err
	}()
	return func() error {
		// The outcomes are handled on the caller's goroutine, because a round may be using the moves until now.
		if err := <-done; err != nil {
			return err
		}
		for i, o := range out {
			if o.err != nil {
				sd.abort([]*move{moves[i]}, o.err)
			}
		}
		sd.drop()
		return nil
	}
}

// commit informs the destination that it owns the buckets, and waits for its confirmation. If none
// comes within messageTime, the recovery tasks continue.
func (sd *send) commit(ctx context.Context) error {
	req := sd.s.message(v1.TransferKind_TRANSFER_KIND_COMMIT, sd.to)
	for _, m := range sd.moves {
		req.Items = append(req.Items, sd.s.commitItem(m.bucket, m.row.Transfer))
	}
	resp, err := sd.s.deliver(ctx, req, messageTime, sd.lastError(slices.Clone(sd.moves)))
	var refused []stepItem
	for i, m := range sd.moves {
		switch {
		// The bucket is gone from here for good, but a recovery task still has to reach the
		// destination.
		case err != nil:
			sd.failed[m.bucket] = fmt.Errorf("the bucket has left %s, but %s has not confirmed ownership yet: %w", sd.s.opts.ReplicaSet, sd.to, err)
		case resp.GetReplies()[i].GetError() != nil:
			sd.failed[m.bucket] = replyError(m.bucket, sd.to, resp.GetReplies()[i])
		// The destination has lost rows since it confirmed them. Its refusal is in its log for
		// good, so it is safe to take the bucket back: the source still has every row.
		case reply(resp.GetReplies()[i]).ReceiverState == shard.ReplyDropped:
			sd.failed[m.bucket] = errRefused(m.bucket, sd.to)
			refused = append(refused, stepItem{bucket: m.bucket, transfer: m.row.Transfer})
		default:
			// A recovery task deletes the rows here after collectAfter.
			sd.s.recovery.took(m.bucket, m.row.Transfer)
		}
	}
	sd.moves = nil
	if err := sd.s.takeBack(ctx, sd.to, refused); err != nil {
		sd.s.opts.Logger.Warn("cannot take back rejected buckets yet", "replica_set", sd.s.opts.ReplicaSet, "destination", sd.to, "buckets", len(refused), "err", err)
	}
	sd.s.wake()
	return nil
}

// abort cancels moves. If a move is aborted more than once, the first reason counts.
func (sd *send) abort(moves []*move, why error) {
	st := step{kind: shard.EventAbort}
	for _, m := range moves {
		if sd.failed[m.bucket] != nil {
			continue
		}
		sd.failed[m.bucket] = why
		st.items = append(st.items, stepItem{bucket: m.bucket, transfer: m.row.Transfer})
	}
	if len(st.items) == 0 {
		return
	}
	// The end of the caller's context is often the reason for the abort, and must not prevent it:
	// writes may be waiting.
	ctx, cancel := context.WithTimeout(context.Background(), messageTime)
	defer cancel()
	if _, err := sd.s.propose(ctx, st); err != nil {
		sd.s.opts.Logger.Warn("cannot cancel a move yet; retrying", "replica_set", sd.s.opts.ReplicaSet, "destination", sd.to, "buckets", len(st.items), "err", err)
	}
	// If the abort could not be logged, a recovery task repeats it. The destination is not
	// informed: it asks when it has heard nothing for heardTime, or drops its rows when the next
	// transfer begins.
	sd.s.wake()
}

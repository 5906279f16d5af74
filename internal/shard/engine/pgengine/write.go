package pgengine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

var errResigned = errors.New("this node has resigned")

// committed is an entry on its way to be applied.
type committed struct {
	seq   int64
	batch []proposal
}

// writer is the state of the goroutine that commits.
type writer struct {
	t    *term
	last pgdb.Entry
	// These are reused.
	head, fields, body []byte
}

// write commits entries until the term ends.
func (t *term) write(out chan<- committed) {
	defer close(out)
	w := writer{t: t, last: t.first}
	beat := time.NewTimer(0)
	defer beat.Stop()
	for t.ctx.Err() == nil {
		var successor *string
		select {
		case <-t.queue.ready:
		case <-beat.C:
		case name := <-t.resigning:
			successor = &name
		case <-t.ctx.Done():
			return
		}
		batch := t.queue.take()
		entry := w.encode(batch)
		entry.Successor = successor
		if err := w.commit(entry); err != nil {
			t.queue.finish(batch, err)
			return
		}
		t.logged.Store(entry.Commands)
		out <- committed{w.last.Seq, batch}
		if successor != nil {
			t.end(errResigned)
		}
		// Only the next entry tells the other members that this one was acknowledged.
		beat.Reset(t.e.opts.beat())
		if entry.Body != nil {
			beat.Reset(t.e.opts.poll())
		}
	}
}

// encode gives the commands their time, and returns their entry.
func (w *writer) encode(batch []proposal) pgdb.Entry {
	t, entry := w.t, w.next()
	if cap(w.fields) > 2*maxEntryBytes {
		w.fields, w.body = nil, nil
	}
	w.fields = w.fields[:0]
	for i := range batch {
		if p := &batch[i]; !p.barrier() {
			t.lastTime = max(t.lastTime, t.e.opts.CommandTime().UnixNano())
			p.cmd.Time = time.Unix(0, t.lastTime)
			w.head = engine.AppendHead(w.head[:0], &p.cmd)
			w.fields = appendField(appendField(w.fields, w.head), p.cmd.Args)
			entry.Commands++
		}
	}
	if len(w.fields) > 0 {
		w.body = seal(w.body, w.fields)
		entry.Body = w.body
		t.e.metrics.batchSize.Observe(float64(entry.Commands - w.last.Commands))
	}
	return entry
}

// next returns the next entry, without commands.
func (w *writer) next() pgdb.Entry {
	entry := pgdb.Entry{Position: w.last.Position, Commands: w.last.Commands, Confirmed: w.t.confirmed.Load()}
	entry.Seq++
	return entry
}

// commit returns nil once the entry is as durable as the database makes it. Otherwise the term has ended, and the error is for
// the callers.
func (w *writer) commit(entry pgdb.Entry) error {
	t, e := w.t, w.t.e
	t.waitingSince.Store(int64(e.uptime()))
	defer t.waitingSince.Store(0)
	// written is set once the entry is known to be in the journal, and unsure while it may be.
	written, unsure := false, false
	for pause := pace.Doubling(e.opts.beat()/20, e.opts.beat()); t.ctx.Err() == nil; {
		began := e.uptime()
		err := w.attempt(&entry, unsure)
		switch {
		case err == nil:
			w.last = entry
			t.noteCommit(entry.Seq, began)
			return nil
		case errors.Is(err, pgdb.ErrUnconfirmed):
			// The standby receives commits in their order, so an empty entry after this one confirms both.
			w.last, written, unsure = entry, true, false
			entry = w.next()
			entry.Successor = w.last.Successor
		case errors.Is(err, pgdb.ErrFenced):
			unsure = false
			t.end(err)
		default:
			unsure = true
			t.commitErr.Store(&err)
			e.metrics.errors.Inc()
			if pause.First() && t.ctx.Err() == nil {
				e.warnings.Warn("a commit has failed or has had no answer; retrying", "error", e.db.Explain(err))
			}
			pause.Sleep(t.ctx)
		}
		if t.waiting() >= e.opts.Stuck && t.ctx.Err() == nil {
			err := fmt.Errorf("it has resigned as the master, because it cannot commit to %w", e.db.Explain(err))
			e.update(func(k *known) { k.ended = err.Error() })
			t.end(err)
		}
	}
	if written || unsure {
		return t.unknownOutcome()
	}
	return e.notMaster()
}

// attempt tries once to append an entry. unsure says that an earlier attempt has had no answer.
func (w *writer) attempt(entry *pgdb.Entry, unsure bool) error {
	t, db := w.t, w.t.e.db
	// The limit only keeps a dead connection from being used for good, so it allows for a slow network.
	ctx, cancel := context.WithTimeout(t.ctx, t.e.opts.Silence*time.Duration(2+len(entry.Body)>>20))
	defer cancel()
	if unsure {
		_ = db.EndAbandoned(ctx, t.e.opts.Silence/2) // If there are any, this attempt fails too.
	}
	err := db.Append(ctx, entry)
	if !unsure || !errors.Is(err, pgdb.ErrFenced) {
		return err
	}
	there, lookErr := db.Committed(ctx, entry.Position)
	if there {
		return pgdb.ErrUnconfirmed
	}
	return cmp.Or(lookErr, err)
}

// noteCommit records an acknowledged commit that began at that uptime.
func (t *term) noteCommit(seq int64, began time.Duration) {
	t.confirmed.Store(seq)
	t.ledAt.Store(int64(began))
	t.commitErr.Store(nil)
	took := t.e.uptime() - began
	t.e.metrics.commitTime.Observe(took.Seconds())
	// The average follows the last 16 or so.
	average := cmp.Or(t.commitTime.Load(), int64(took))
	t.commitTime.Store(average + (int64(took)-average)/16)
}

// waiting returns for how long the commit in flight has been waiting.
func (t *term) waiting() time.Duration {
	if since := t.waitingSince.Load(); since != 0 {
		return t.e.uptime() - time.Duration(since)
	}
	return 0
}

func (t *term) unknownOutcome() error {
	return t.e.refusal(&shard.Error{Code: shard.OutcomeUnknown, Reason: context.Cause(t.ctx).Error()})
}

package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// The advisory locks of the two loops, and of a change of owner. The migration has the same first number.
const lockSpace, mainLock, retryLock, ownerLock = 1398361922, 1, 2, 3

// roundLimit is how long a round may take, and how long a frozen relay keeps its lock.
const roundLimit = 20 * time.Second

// The table's statistics are nearly always wrong, so the planner is left no choice. The driver reads times only in one style.
var begin = pgx.TxOptions{BeginQuery: fmt.Sprintf(`BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = %d;
	SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL jit = off; SET LOCAL DateStyle = ISO`, roundLimit.Milliseconds())}

// A roundKind says which page a round relays, and how much time the server gets for it.
type roundKind struct {
	lock        int
	timeout     time.Duration
	query       string
	blocksBatch bool
}

var (
	nextRound    = roundKind{lock: mainLock, timeout: mainTimeout, query: mainPage}
	retryRound   = roundKind{lock: retryLock, timeout: retryTimeout, query: lanePage}
	blockerRound = roundKind{lock: retryLock, timeout: retryTimeout, query: chosenPage, blocksBatch: true}
)

// An outcome is what a round has done.
type outcome struct {
	// locked is false if the round had to give way, usually to another relay.
	locked, full bool
	rows         []*row
	next         position
	// readAt is when the ages of the rows were measured.
	readAt time.Time
	// unsettled is why only the states of the added rows could be stored.
	unsettled error
}

// errGaveWay ends a round that is simply to be repeated.
var errGaveWay = errors.New("the round has given way")

// round relays one page.
func (r *Relay) round(ctx context.Context, kind roundKind, args ...any) (o outcome, err error) {
	// A relay that is told to stop finishes its round, so that no added task keeps its row.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), roundLimit)
	defer cancel()
	err = pgx.BeginTxFunc(ctx, r.DB.pool, begin, func(tx pgx.Tx) error {
		var version int
		var database string
		err := tx.QueryRow(ctx, "SELECT pg_try_advisory_xact_lock($1, $2), switchyard_outbox.version(), pg_postmaster_start_time() || current_database()",
			lockSpace, kind.lock).Scan(&o.locked, &version, &database)
		if err = cmp.Or(err, checkVersion(version)); err != nil || !o.locked {
			return err
		}
		if kind.lock == mainLock && !r.sameDatabase(database) {
			return errGaveWay
		}
		if err := o.read(ctx, tx, kind.query, args); err != nil || len(o.rows) == 0 {
			return err
		}
		return r.relayPage(ctx, tx, kind, version, &o)
	})
	if err = cmp.Or(err, o.unsettled); err != nil {
		o = outcome{}
	}
	if errors.Is(err, errGaveWay) {
		return o, nil
	}
	err = r.DB.afterFailure(err)
	r.health.noteRound(kind.lock, o, err)
	r.report(o, err)
	return o, err
}

// relayPage sends the rows of a page and stores what has become of each.
//
// Invariant: the transaction commits the deletion of a row only if the server has its task, or the row is stored as rejected.
// After a crash the rows are sent again, and the server recognises their IDs.
func (r *Relay) relayPage(ctx context.Context, tx pgx.Tx, kind roundKind, version int, o *outcome) error {
	for _, row := range o.rows {
		row.checkNamespace(r.Namespace, r.ImplicitNamespace)
	}
	outside, err := parentsOutside(ctx, tx, o.rows)
	if err = cmp.Or(err, followGroups(ctx, tx, o.rows)); err != nil {
		return err
	}
	owner, err := deletePage(ctx, tx, o.rows, version)
	if err != nil {
		return err
	}
	// Since the last check, the outbox may have got another owner, or the address another server.
	target, err := r.identify(ctx)
	if err != nil {
		return err
	}
	if version >= ownerVersion && !owner.is(target) {
		return errGaveWay
	}
	s := sender{
		tasks: r.Tasks, target: target, readAt: o.readAt, blocksBatch: kind.blocksBatch,
		referenced: sync.OnceValues(func() (map[string]bool, error) { return lookUpReferences(ctx, tx, o.rows) }),
	}
	sending, cancel := context.WithTimeout(ctx, kind.timeout)
	defer cancel()
	s.send(sending, o.rows, outside)

	if err := keepUnadded(ctx, tx, o.rows); err != nil {
		return err
	}
	changes := changesOf(o.rows)
	if version >= ownerVersion {
		markSuperseded(changes, o.rows, r.Namespace)
	}
	// From the first add on, each statement that may fail has a savepoint. Otherwise the added rows would be sent again and again.
	if changes.Len() > 0 {
		o.unsettled = pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return tx.SendBatch(ctx, changes).Close() })
	}
	return nil
}

func lookUpReferences(ctx context.Context, tx pgx.Tx, page []*row) (ids map[string]bool, err error) {
	err = pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) (err error) {
		ids, err = referencedIDs(ctx, tx, page)
		return err
	})
	return ids, err
}

const deleteRows = "DELETE FROM switchyard_outbox.tasks WHERE seq = ANY ($1)"

// deletePage deletes the rows of a page before they are sent, which proves that it can. It returns the owner, which cannot change until
// the round ends.
func deletePage(ctx context.Context, tx pgx.Tx, page []*row, version int) (owner *Owner, err error) {
	seqs := make([]int64, len(page))
	for i, r := range page {
		seqs[i] = r.seq
	}
	var b pgx.Batch
	var deleted int64
	b.Queue("SELECT pg_advisory_xact_lock_shared($1, $2)", lockSpace, ownerLock)
	b.Queue("SAVEPOINT page")
	b.Queue(deleteRows, seqs).Exec(func(tag pgconn.CommandTag) error {
		deleted = tag.RowsAffected()
		return nil
	})
	if version >= ownerVersion {
		b.Queue(selectOwner).QueryRow(func(row pgx.Row) (err error) {
			owner, err = scanOwner(row)
			return err
		})
	}
	if err := tx.SendBatch(ctx, &b).Close(); err != nil || deleted == int64(len(seqs)) {
		return owner, err
	}
	var kept bool
	if err := tx.QueryRow(ctx, "SELECT EXISTS (SELECT FROM switchyard_outbox.tasks WHERE seq = ANY ($1))", seqs).Scan(&kept); err != nil || !kept {
		return nil, cmp.Or(err, errGaveWay)
	}
	return nil, errors.New("a policy, rule or trigger keeps the rows of switchyard_outbox.tasks from being deleted")
}

// keepUnadded undoes deletePage for the rows that the server does not have.
func keepUnadded(ctx context.Context, tx pgx.Tx, page []*row) error {
	var gone []int64
	for _, r := range page {
		if r.state == added {
			gone = append(gone, r.seq)
		}
	}
	if len(gone) == len(page) {
		return nil
	}
	var b pgx.Batch
	b.Queue("ROLLBACK TO page")
	b.Queue(deleteRows, gone)
	return tx.SendBatch(ctx, &b).Close()
}

// changesOf returns the statements that reject rows, and move them to other lanes.
func changesOf(page []*row) *pgx.Batch {
	var b pgx.Batch
	for _, r := range page {
		if r.state == rejected {
			why := reason.From(r.why)
			b.Queue(rejectWhere("seq = $3"), cmp.Or(why.Reason(), reason.RequestTooLarge), ascii(why.Message()), r.seq)
		} else if r.state == deferred && r.blocker != r.lane {
			// With a new transaction ID, other relays find it again.
			b.Queue("UPDATE switchyard_outbox.tasks SET lane = $2, xact = DEFAULT WHERE seq = $1", r.seq, r.blocker)
		}
	}
	return &b
}

// ascii makes a message fit for a database in any encoding.
func ascii(message string) string {
	quoted := strconv.QuoteToASCII(message)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

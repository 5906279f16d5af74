package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

const selectOwner = `SELECT store_id, namespace, development, address, relay_host, abs(extract(epoch FROM clock_timestamp() - seen_at))::float8,
	table_oid <> tableoid FROM switchyard_outbox.owner`

// scanOwner returns nil if there is none.
func scanOwner(row pgx.Row) (*Owner, error) {
	var o Owner
	err := row.Scan(&o.StoreID, &o.Namespace, &o.Development, &o.Address, &o.RelayHost, &o.SilentSeconds, &o.copied)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return &o, nil
}

// A Handover is a change of owner.
type Handover struct {
	// From is nil if there was no other owner.
	From *Owner `json:"from"`
	To   Target `json:"to"`
	// Copied counts the rows that were rejected because they came with a copy of the other owner's database.
	Copied int64 `json:"copied_rows"`
}

// copiedRows selects the rows that came from a dump, which creates a table's indexes after its rows.
const copiedRows = `age(xmin) >= (SELECT age(xmin) FROM pg_index WHERE indrelid = 'switchyard_outbox.tasks'::regclass AND indisprimary)`

// claim makes a target the owner, or records that it is alive, unless check returns an error.
func (db *DB) claim(ctx context.Context, t Target, check func(*Owner) error) (h Handover, err error) {
	h.To = t
	owner, err := scanOwner(db.pool.QueryRow(ctx, selectOwner))
	if err = cmp.Or(err, check(owner)); err != nil {
		return h, err
	}
	if owner.is(t) && owner.StoreID == t.StoreID && !owner.copied {
		return h, db.renew(ctx, owner, t)
	}
	err = pgx.BeginTxFunc(ctx, db.pool, begin, func(tx pgx.Tx) error {
		// This waits for the rounds under way, so no row goes to both owners.
		if _, err := tx.Exec(ctx, "SELECT pg_advisory_xact_lock($1, $2)", lockSpace, ownerLock); err != nil {
			return err
		}
		owner, err := scanOwner(tx.QueryRow(ctx, selectOwner+" FOR UPDATE"))
		if err = cmp.Or(err, check(owner)); err != nil {
			return err
		}
		if !owner.is(t) {
			h.From = owner
		}
		if h.From != nil && owner.copied {
			why := fmt.Sprintf("it came with a copy of a database that fed %v, which may have run it", owner.Target)
			tag, err := tx.Exec(ctx, rejectWhere(copiedRows), reasonOtherServer, ascii(why))
			if err != nil {
				return err
			}
			h.Copied = tag.RowsAffected()
		}
		var b pgx.Batch
		b.Queue("DELETE FROM switchyard_outbox.owner")
		b.Queue(`INSERT INTO switchyard_outbox.owner (store_id, namespace, development, address, relay_host, seen_at, table_oid)
			VALUES ($1, $2, $3, $4, $5, clock_timestamp(), 'switchyard_outbox.owner'::regclass)`, t.StoreID, t.Namespace, t.Development, t.Address, t.RelayHost)
		return tx.SendBatch(ctx, &b).Close()
	})
	return h, err
}

// renew is a single statement, so that a frozen relay cannot keep the others of its server from renewing.
func (db *DB) renew(ctx context.Context, owner *Owner, t Target) error {
	if !t.Development && owner.silence() < renewInterval {
		return nil
	}
	_, err := db.pool.Exec(ctx, `UPDATE switchyard_outbox.owner SET seen_at = clock_timestamp(), address = $4, relay_host = $5
		WHERE (store_id, namespace, development) = ($1, $2, $3) AND (store_id <> '' OR address = $4)`, t.StoreID, t.Namespace, t.Development, t.Address, t.RelayHost)
	const concurrentUpdate = "40001" // by another relay, at a stricter default isolation level
	if sqlState(err) == concurrentUpdate {
		return nil
	}
	return err
}

// release lets the next server take over from a development server at once.
func (db *DB) release(ctx context.Context, t Target) error {
	_, err := db.pool.Exec(ctx, `UPDATE switchyard_outbox.owner SET seen_at = now() - make_interval(secs => $3) WHERE development AND (store_id, namespace) = ($1, $2)`,
		t.StoreID, t.Namespace, developmentTimeout.Seconds())
	return err
}

// TakeOver makes the relay's server and namespace the owner. If there is another one, it asks confirm first.
func (r *Relay) TakeOver(ctx context.Context, confirm func(from *Owner, to Target) error) (Handover, error) {
	version, err := r.DB.checkWritable(ctx)
	if err != nil {
		return Handover{}, err
	}
	if version < ownerVersion {
		return Handover{}, fmt.Errorf("an outbox of version %d has no owner; upgrade its relays, and then %w", version, ErrNoOutbox)
	}
	target, err := r.identify(ctx)
	if err != nil {
		return Handover{}, err
	}
	owner, err := scanOwner(r.DB.pool.QueryRow(ctx, selectOwner))
	if owner != nil && !owner.is(target) {
		err = confirm(owner, target)
	}
	if err != nil {
		return Handover{}, err
	}
	return r.DB.claim(ctx, target, func(*Owner) error { return nil })
}

// identifyLimit is how long the server may take to say who it is.
const identifyLimit = 2 * time.Second

var hostName = sync.OnceValue(func() string {
	name, _ := os.Hostname() // It only describes the relay.
	return ascii(name)
})

// identify asks which server is at the relay's address now. Its errors are of type *reason.Error.
func (r *Relay) identify(ctx context.Context) (Target, error) {
	ctx, cancel := context.WithTimeout(ctx, identifyLimit)
	defer cancel()
	info, err := r.Server.GetServerInfo(ctx, &v1.GetServerInfoRequest{})
	if info.GetStoreId() == "" && slices.Contains(info.GetFeatures(), feature.RelayedTasks) {
		info, err = r.Server.GetServerInfo(ctx, &v1.GetServerInfoRequest{Identify: true})
	}
	if e := reason.From(err); e != nil && e.Code() != codes.Unimplemented {
		return Target{}, reason.New(e.Code(), e.Reason(), nil, "cannot use the server at %s: %s", r.Address, e.Message())
	}
	return Target{StoreID: info.GetStoreId(), Namespace: r.Namespace, Development: info.GetDevelopment(), Address: ascii(r.Address), RelayHost: hostName()}, nil
}

// uptime returns for how long the server has run, or 0 if it does not say.
func (r *Relay) uptime(ctx context.Context) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, identifyLimit)
	defer cancel()
	info, _ := r.Server.GetServerInfo(ctx, &v1.GetServerInfoRequest{Identify: true})
	return info.GetUptime().AsDuration()
}

// takesAges reports whether the server has feature.RelayedTasks, which its ID is a part of.
func (t Target) takesAges() bool { return t.StoreID != "" }

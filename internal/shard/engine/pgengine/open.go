package pgengine

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/logthrottle"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// openTime is how long an attempt to start may take. A commit waits for a missing standby without end.
const openTime = 30 * time.Second

var errSingleRuns = errors.New("the cluster adopts it once the single server and its standby have stopped")

// Open checks the database, creates or migrates the schema, and joins the group. A single node is the master when it returns.
func Open(ctx context.Context, o Options) (*Engine, error) {
	o.setDefaults()
	e, err := start(ctx, o)
	for errors.Is(err, errSingleRuns) || (o.Wait && pgdb.MayPass(err)) {
		o.Waiting(err)
		if !pace.Sleep(ctx, o.beat()) {
			return nil, ctx.Err()
		}
		e, err = start(ctx, o)
	}
	if err != nil || !o.single() {
		return e, err
	}
	if err := e.awaitOffice(ctx); err != nil {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), o.Silence)
		defer cancel()
		_ = e.Close(closing) // The first error says more.
		return nil, err
	}
	return e, nil
}

// start makes one attempt to join the group.
func start(ctx context.Context, o Options) (*Engine, error) {
	ctx, cancel := context.WithTimeout(ctx, openTime)
	defer cancel()
	db, err := pgdb.Connect(ctx, o.Database)
	if err != nil {
		return nil, err
	}
	e := &Engine{
		opts: o, db: db, began: time.Now(), metrics: newMetrics(), warnings: logthrottle.New(o.Logger),
		changed: make(chan struct{}), wake: make(chan struct{}, 1), tell: make(chan struct{}, 1), applied: -1,
	}
	var former []string
	report, err := o.Check(ctx, db)
	if err == nil {
		former, err = e.join(ctx, report)
	}
	if err != nil {
		db.Close()
		return nil, db.Explain(err)
	}
	for _, w := range report.Warnings {
		o.Logger.Warn("PostgreSQL: " + w)
	}
	e.life, e.stop = context.WithCancel(context.Background())
	e.following.Go(e.follow)
	e.following.Go(e.probeHosts)
	if !o.Database.AllowUnsafe {
		e.following.Go(func() { e.auditSettings(report.Settings) })
	}
	if o.Exchange != nil {
		e.following.Go(func() { e.compare(former) })
	}
	return e, nil
}

// Check returns why a node with these options could not use the database. It only reads.
func (o *Options) Check(ctx context.Context, db *pgdb.DB) (pgdb.Report, error) {
	report, err := db.Check(ctx)
	if err == nil && report.Version == 0 && o.MustExist {
		err = fmt.Errorf("%w, and postgres.must_exist is set; correct the URL and the schema, restore the database, or create a new store with: switchyard postgres migrate", pgdb.ErrNoStore)
	}
	return report, cmp.Or(err, o.CheckOwner(report.Store))
}

// join claims the schema, and returns the addresses of its last members.
func (e *Engine) join(ctx context.Context, report pgdb.Report) (former []string, err error) {
	o := &e.opts
	if report.Version < pgdb.Version {
		if _, err := e.db.Migrate(ctx); err != nil {
			return nil, err
		}
		o.Logger.Info("the schema was migrated", "schema", o.Database.Schema, "from", report.Version, "to", pgdb.Version)
	}
	members, err := e.db.Members(ctx)
	if err != nil {
		return nil, err
	}
	// Members of a cluster have addresses.
	if o.adopts(report.Store) && slices.ContainsFunc(members, func(m pgdb.Member) bool { return m.Address == "" && m.Silent < 2*o.Silence }) {
		return nil, errSingleRuns
	}
	if err := cmp.Or(e.readSummary(ctx), e.checkLevel()); err != nil {
		return nil, err
	}
	store, err := e.claim(ctx)
	if err != nil {
		return nil, err
	}
	e.bucketCount = store.BucketCount
	e.self = engine.Member{ID: o.Name, Address: o.Address, Identity: o.Name + "#" + newID(), Voter: true}
	if o.single() {
		e.self.ID = o.ReplicaSet
	}
	e.known.lineage = store.Lineage
	e.known.stopped = store.Stopped
	e.known.hesitant = o.Exchange != nil
	if o.Exchange == nil || store.Lineage == "" {
		return nil, e.announce(ctx)
	}
	if engine.Generation(store.Lineage) > 0 {
		if e.known.neighbours, err = e.db.Neighbours(ctx, o.ClusterID, report.OtherStores); err != nil {
			return nil, err
		}
	}
	// The database may be a stale copy, so this member announces itself only after it has asked the others.
	e.known.members = append(slices.DeleteFunc(members, named(e.self.ID)), pgdb.Member{Member: e.self})
	return e.db.Addresses(ctx)
}

// claim records the owner of the schema, and bootstraps that of a single node.
func (e *Engine) claim(ctx context.Context) (store pgdb.Store, err error) {
	o := &e.opts
	if err := e.db.Claim(ctx, o.ClusterID, o.ReplicaSet, o.BucketCount); err != nil {
		return store, err
	}
	// Another node may have claimed it first.
	store, err = e.db.Store(ctx)
	if err = cmp.Or(err, o.CheckOwner(store)); err != nil || !o.single() || store.Lineage != "" {
		return store, err
	}
	if err := e.db.Bootstrap(ctx, newID(), ""); err != nil {
		return store, err
	}
	return e.db.Store(ctx)
}

// awaitOffice waits until a single node is the master.
func (e *Engine) awaitOffice(ctx context.Context) error {
	o := &e.opts
	if !o.Wait {
		ctx, cancel := context.WithTimeout(ctx, openTime)
		defer cancel()
		return e.awaitMaster(ctx, e.self.ID)
	}
	for pace.Sleep(ctx, o.poll()/4) {
		switch s := e.Status(); {
		case s.State == engine.Master, s.Err != nil:
			return s.Err
		case s.Warning != "":
			o.Waiting(errors.New(s.Warning))
		case o.Standby && e.latest.Load() == nil && e.uptime() > o.beat():
			o.Waiting(e.db.Explain(errors.New("this server is a standby, and takes over once no other is using it")))
		}
	}
	return ctx.Err()
}

func newID() string { return strings.ToLower(rand.Text()) }

// awaitMaster waits until a member is the master, or any if id is empty.
func (e *Engine) awaitMaster(ctx context.Context, id string) error {
	for {
		changed := e.change()
		switch s := e.Status(); {
		case s.Master != "" && (id == "" || s.Master == id):
			return nil
		case s.Err != nil:
			return s.Err
		case s.State == engine.Damaged:
			return &shard.Error{Code: shard.LostCommits, Reason: s.Warning}
		case s.State == engine.Closed:
			return errClosed
		case ctx.Err() != nil:
			return &shard.Error{Code: shard.MissingMaster, Reason: cmp.Or(s.Warning, cmp.Or(id, "a member")+" has not become the master in time"), Err: ctx.Err()}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

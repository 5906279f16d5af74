package pgengine

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/logthrottle"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

const (
	// maxArgs bounds the arguments of one command.
	maxArgs = 64 << 20
	// openTime is how long a start may take. A commit waits for a missing standby without end.
	openTime = 30 * time.Second
	// maxCheckpointBytes bounds Options.CheckpointBytes, because a new master has to apply that much before it serves.
	maxCheckpointBytes = 32 << 20
)

// Options of Open. The zero value of a field is its default.
type Options struct {
	// Database, Machine, ReplicaSet and BucketCount are required.
	Database    pgdb.Config
	Machine     engine.Machine
	ReplicaSet  string
	BucketCount uint32
	// ClusterID is empty for a single node. That bootstraps its group by itself, and refuses to share it.
	ClusterID string
	// Name and Address are those of a node in a cluster.
	Name, Address string
	// Reach returns how many nodes of the cluster this one is in contact with, or a negative number if it must not lead. The
	// database would let a master go on that nobody can call, so one hands over to a member that reaches more.
	Reach func() int
	// Silence is how long the journal must stand still before another member takes over (default 2 s). The other
	// intervals follow from it.
	Silence time.Duration
	// MaxInFlight bounds the commands that are proposed and not done (default 16384), and MaxInFlightBytes their arguments
	// (default 256 MiB).
	MaxInFlight      int
	MaxInFlightBytes int64
	// CheckpointBytes is how much is written to the journal between two checkpoints (default and at most 32 MiB).
	CheckpointBytes int64
	// CacheBytes and MemTableBytes are the sizes of Pebble's block cache and of one of its memtables (default 64 MiB).
	CacheBytes    int64
	MemTableBytes uint64
	Logger        *slog.Logger
}

func (o *Options) setDefaults() {
	o.Silence = cmp.Or(o.Silence, 2*time.Second)
	o.MaxInFlight, o.MaxInFlightBytes = cmp.Or(o.MaxInFlight, 16384), cmp.Or(o.MaxInFlightBytes, 256<<20)
	o.CheckpointBytes = min(cmp.Or(o.CheckpointBytes, maxCheckpointBytes), maxCheckpointBytes)
	o.CacheBytes, o.MemTableBytes = cmp.Or(o.CacheBytes, 64<<20), cmp.Or(o.MemTableBytes, 64<<20)
	if o.Reach == nil {
		o.Reach = func() int { return 0 }
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

func (o *Options) single() bool { return o.ClusterID == "" }

// beat is how often an idle master writes an entry, and poll how often members look at the journal.
func (o *Options) beat() time.Duration { return min(o.Silence/10, engine.ReadLease/2) }
func (o *Options) poll() time.Duration { return o.beat() / 2 }

// CheckOwner returns an error if a schema is in use for something else than these options describe.
func (o *Options) CheckOwner(s pgdb.Store) error {
	_, doubles := o.Machine.(engine.Splitter)
	switch {
	case s.ReplicaSet == "":
	case s.Cluster == "" && !o.single():
		return errors.New("it has the data of a single server; give the cluster another schema, and restore a backup of the server into it")
	case s.Cluster != o.ClusterID || s.ReplicaSet != o.ReplicaSet:
		return fmt.Errorf("it belongs to replica set %s of cluster %s; each replica set needs a schema of its own; see postgres.schema", s.ReplicaSet, s.Cluster)
	case s.BucketCount != o.BucketCount && !((doubles || o.Machine == nil) && engine.Doubled(s.BucketCount, o.BucketCount)):
		return fmt.Errorf("it was created with bucket_count %d and cannot be used with %d", s.BucketCount, o.BucketCount)
	}
	return nil
}

// Open checks the database, creates or migrates the schema, and joins the group. A single node is the master when it returns.
func Open(ctx context.Context, o Options) (*Engine, error) {
	o.setDefaults()
	ctx, cancel := context.WithTimeout(ctx, openTime)
	defer cancel()
	db, err := pgdb.Connect(ctx, o.Database)
	if err != nil {
		return nil, err
	}
	e := &Engine{
		opts: o, db: db, began: time.Now(), metrics: newMetrics(), warnings: logthrottle.New(o.Logger),
		changed: make(chan struct{}), wake: make(chan struct{}, 1), applied: -1,
	}
	if err := e.join(ctx); err != nil {
		db.Close()
		return nil, db.Explain(err)
	}
	e.life, e.stop = context.WithCancel(context.Background())
	e.following.Go(e.follow)
	if o.single() {
		if err := e.awaitMaster(ctx, e.self.ID); err != nil {
			closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), o.Silence)
			defer cancel()
			_ = e.Close(closing) // The first error says more.
			return nil, err
		}
	}
	return e, nil
}

// join writes nothing before all checks have passed.
func (e *Engine) join(ctx context.Context) error {
	o := &e.opts
	report, err := e.db.Check(ctx)
	if err = cmp.Or(err, o.CheckOwner(report.Store)); err != nil {
		return err
	}
	for _, w := range report.Warnings {
		o.Logger.Warn("PostgreSQL: " + w)
	}
	if report.Version < pgdb.Version {
		if _, err := e.db.Migrate(ctx); err != nil {
			return err
		}
		o.Logger.Info("the schema was migrated", "schema", o.Database.Schema, "from", report.Version, "to", pgdb.Version)
	}
	if err := cmp.Or(e.readSummary(ctx), e.checkLevel()); err != nil {
		return err
	}
	if err := e.db.Claim(ctx, o.ClusterID, o.ReplicaSet, o.BucketCount); err != nil {
		return err
	}
	// Another node may have claimed the schema first.
	store, err := e.db.Store(ctx)
	if err = cmp.Or(err, o.CheckOwner(store)); err == nil && o.single() && store.Lineage == "" {
		if err = e.db.Bootstrap(ctx, newID(), ""); err == nil {
			store, err = e.db.Store(ctx)
		}
	}
	if err != nil {
		return err
	}
	e.bucketCount = store.BucketCount
	e.self = engine.Member{ID: o.Name, Address: o.Address, Identity: o.Name + "#" + newID(), Voter: true}
	if o.single() {
		e.self.ID = o.ReplicaSet
	}
	e.known.lineage, e.known.stopped = store.Lineage, store.Stopped
	return e.announce(ctx)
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

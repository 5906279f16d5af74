package pgengine

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

const (
	// maxArgs bounds the arguments of one command.
	maxArgs = 64 << 20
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
	// Reach returns how many nodes of the cluster this one is in contact with, less something for each broken link and for a wrong clock,
	// or a negative number if it must not lead. The database would let a master go on that nobody can call, so one hands over to a member that
	// reaches more.
	Reach func() int
	// CommandTime is the clock for the times of commands, which never go back. Default time.Now.
	CommandTime func() time.Time
	// Refuses reports whether the port of a member refuses connections. Such a master is replaced without waiting for Silence.
	// It may be nil.
	Refuses func(ctx context.Context, address string) bool
	// Watermarks are those of the replica set that this node knows. The engine adds its own.
	Watermarks *Watermarks
	// Exchange tells all nodes of the cluster the Watermarks, and adds theirs. Nodes at the former addresses are only asked. It is
	// called once Joined is closed, by one goroutine at a time, and is nil without a cluster.
	Exchange func(ctx context.Context, former []string) Answers
	Joined   <-chan struct{}
	Start
	// Waiting is told again and again why Open has not returned.
	Waiting func(error)
	// Stuck is how long a master goes on without progress before it resigns (default 4 times Silence, and at least 8 s).
	Stuck time.Duration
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

// Start says what Open does about a database that it cannot use at once.
type Start struct {
	// MustExist forbids creating the tables. Wait makes Open wait instead of failing. Standby implies that, and lets a single node
	// wait for another one to stop.
	MustExist, Wait, Standby bool
}

func (o *Options) setDefaults() {
	o.Silence = cmp.Or(o.Silence, 2*time.Second)
	o.Stuck = cmp.Or(o.Stuck, max(4*o.Silence, 8*time.Second))
	o.Watermarks = cmp.Or(o.Watermarks, new(Watermarks))
	o.Wait = o.Wait || o.Standby
	if o.Waiting == nil {
		o.Waiting = func(error) {}
	}
	o.MaxInFlight, o.MaxInFlightBytes = cmp.Or(o.MaxInFlight, 16384), cmp.Or(o.MaxInFlightBytes, 256<<20)
	o.CheckpointBytes = min(cmp.Or(o.CheckpointBytes, maxCheckpointBytes), maxCheckpointBytes)
	o.CacheBytes, o.MemTableBytes = cmp.Or(o.CacheBytes, 64<<20), cmp.Or(o.MemTableBytes, 64<<20)
	if o.CommandTime == nil {
		o.CommandTime = time.Now
	}
	if o.Reach == nil {
		o.Reach = func() int { return 0 }
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

func (o *Options) single() bool { return o.ClusterID == "" }

// beat is how often an idle master writes an entry, and poll how often members look at the journal.
func (o *Options) beat() time.Duration { return min(o.Silence/6, engine.ReadLease*2/3) }
func (o *Options) poll() time.Duration { return o.beat() * 3 / 10 }

// adopts reports whether the store is that of a single server which this cluster continues.
func (o *Options) adopts(s pgdb.Store) bool { return !o.single() && s.AdoptedBy() == o.ClusterID }

// CheckOwner returns an error if a schema is in use for something else than these options describe.
func (o *Options) CheckOwner(s pgdb.Store) error {
	_, doubles := o.Machine.(engine.Splitter)
	switch {
	case s.ReplicaSet == "":
	case s.Cluster == "" && !o.single() && !o.adopts(s):
		return fmt.Errorf("it has the data of a single server; to adopt that, set cluster.id to %s, see docs/postgres.md#from-one-server-to-a-cluster; "+
			"or give the cluster another schema", s.AdoptedBy())
	case (s.Cluster != o.ClusterID || s.ReplicaSet != o.ReplicaSet) && !o.adopts(s):
		return fmt.Errorf("it belongs to replica set %s of cluster %s; each replica set needs a schema of its own; see postgres.schema", s.ReplicaSet, s.Cluster)
	case s.BucketCount != o.BucketCount && !((doubles || o.Machine == nil) && engine.Doubled(s.BucketCount, o.BucketCount)):
		return fmt.Errorf("it was created with bucket_count %d and cannot be used with %d", s.BucketCount, o.BucketCount)
	}
	return nil
}

package fanout

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Options configure Queues.
type Options struct {
	// Router leads to the store, where the rows of queues are. Without one, as in a client
	// outside of the cluster, queues learn their counts from their roots; they are not
	// created, and calls about queues as a whole fail.
	Router *router.Router
	// Peers finds the owners of partitions. Required.
	Peers Peers
	// Logger; default slog.Default().
	Logger *slog.Logger
	// AutoCreateQueues makes adding to, and polling, a queue that does not exist
	// create it.
	AutoCreateQueues bool
	// Quota limits queues and their partitions; nil for no limit.
	Quota Quota
	// Partitions is how many a new queue has that does not say. Default 4.
	Partitions int
	// KeepCompleted and ScheduleBytes are as in partition.Limits.
	KeepCompleted time.Duration
	ScheduleBytes int
	// Now is the wall clock, in unix nanoseconds. Nil for that of the machine.
	Now func() int64
	// Level is the feature level of the node; nil for the newest.
	Level *feature.Gate
	// Restored is called by StoreRestored. It may be nil.
	Restored func()
	// OnlyHome is homes.Service.OnlyHome, or nil on a node without partitions.
	OnlyHome func(id routing.Partition, key string) bool
}

// Queues does what concerns a queue as a whole, on any node: it chooses partitions
// for adds and polls, sends each lease's end to where the lease is, and asks all
// partitions where all have to be asked. It implements the calls of TaskService,
// CallService and QueueService. All methods may be called from any goroutine.
type Queues struct {
	router     *router.Router
	peers      Peers
	namer      OwnerNamer // nil if peers is none
	log        *slog.Logger
	autoCreate atomic.Bool
	quota      Quota
	partitions int
	keep       time.Duration // Options.KeepCompleted
	onlyHome   func(routing.Partition, string) bool
	now        func() int64 // wall clock, unix nanoseconds
	level      *feature.Gate
	table      queueTable
	searches   searchPacer
	// created counts the unknown queues in a row that were new, and changes the calls of RowChanged.
	created, changes atomic.Uint64
	// See StoreRestored.
	sequenceBase atomic.Uint64
	restored     func()

	ownerRetrier, countsRetrier *retry.Retrier
	scheduleBytes               int // Options.ScheduleBytes
}

// New makes Queues. It needs no stopping.
func New(o Options) (*Queues, error) {
	if o.Peers == nil {
		return nil, errors.New("matching: peers are required")
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Partitions == 0 {
		o.Partitions = routing.DefaultPartitions
	}
	if err := checkPartitions(int32(min(max(o.Partitions, -1), routing.MaxPartitions+1))); err != nil {
		return nil, err
	}
	if o.Quota == nil {
		o.Quota = func(string, quota.Resource) (int64, func() error) { return -1, nil }
	}
	if o.Now == nil {
		o.Now = func() int64 { return time.Now().UnixNano() }
	}
	q := &Queues{router: o.Router, peers: o.Peers, log: o.Logger, quota: o.Quota, partitions: o.Partitions, keep: o.KeepCompleted, now: o.Now, restored: o.Restored, onlyHome: o.OnlyHome}
	q.level = o.Level
	q.scheduleBytes = o.ScheduleBytes
	q.namer, _ = o.Peers.(OwnerNamer)
	var retries pace.Group
	if o.Router != nil {
		retries = o.Router.Retries()
	}
	q.ownerRetrier = retries.Doubling("owner", firstPause, lastPause)
	q.countsRetrier = retries.Retrier("partition_counts", countsRule, CountsPause)
	q.SetAutoCreate(o.AutoCreateQueues)
	return q, nil
}

// AutoCreate reports whether a queue is created by its first task or poll.
func (q *Queues) AutoCreate() bool { return q.autoCreate.Load() }

// SetAutoCreate changes Options.AutoCreateQueues.
func (q *Queues) SetAutoCreate(on bool) { q.autoCreate.Store(on) }

// BucketOf is the bucket in which a partition's rows are.
func (q *Queues) BucketOf(id routing.Partition) shard.BucketID {
	return shard.BucketOf(id.Hash(), q.router.BucketCount())
}

func checkPartitions(n int32) error {
	if n < 0 || n > routing.MaxPartitions {
		return reason.New(codes.InvalidArgument, reason.InvalidPartition, nil, "a queue cannot have %d partitions; use 1 to %d, or 0 for the default", n, routing.MaxPartitions)
	}
	return nil
}

// public is a queue's row as clients see it.
func (q *Queues) public(row *v1.StoredQueue) *v1.Queue {
	return &v1.Queue{Namespace: row.GetNamespace(), Name: row.GetName(), Config: row.GetConfig(), Paused: row.GetPaused(),
		CreatedAt: row.GetCreatedAt(), UpdatedAt: row.GetUpdatedAt(), WritePartitions: row.GetWritePartitions(),
		ReadPartitions: row.GetReadPartitions(), Deleting: row.GetDeleting(), PausedAt: row.GetPausedAt(), PausedBy: row.GetPausedBy(),
		Holds: activeHolds(row, q.now()), Warnings: q.warningTexts(row)}
}

// setPartitions follows a change of the configured number. More partitions are
// there at once; fewer are added to at once, and polled until the others are empty.
func (q *Queues) setPartitions(row *v1.StoredQueue) {
	if n := row.GetConfig().GetPartitions(); n > 0 && !queuerow.Managed(row) {
		queuerow.SetPlacement(row, n, nil, 0, q.now())
		row.ReadPartitions = max(n, row.GetReadPartitions())
	}
}

// CreateQueue makes a queue; see QueueService.
func (q *Queues) CreateQueue(ctx context.Context, req *v1.CreateQueueRequest) (*v1.CreateQueueResponse, error) {
	if err := checkPartitions(req.GetConfig().GetPartitions()); err != nil {
		return nil, err
	}
	if err := checkSettings(req.GetConfig()); err != nil {
		return nil, err
	}
	if err := q.checkDeadLetterQueue(ctx, req.GetNamespace(), req.GetQueue(), req.GetConfig().GetDeadLetterQueue()); err != nil {
		return nil, err
	}
	if err := q.checkLimitExists(ctx, req.GetNamespace(), req.GetConfig().GetLimit()); err != nil {
		return nil, err
	}
	if err := q.checkRoomForQueue(ctx, req.GetNamespace(), req.GetQueue()); err != nil {
		return nil, err
	}
	row, err := q.CreateRow(ctx, req.GetNamespace(), req.GetQueue(), req.GetConfig())
	if err != nil {
		return nil, err
	}
	return &v1.CreateQueueResponse{Queue: q.public(row)}, nil
}

// UpdateQueue changes a queue's configuration; see QueueService.
func (q *Queues) UpdateQueue(ctx context.Context, req *v1.UpdateQueueRequest) (*v1.UpdateQueueResponse, error) {
	row, err := q.ChangeRow(ctx, req.GetNamespace(), req.GetQueue(), func(row *v1.StoredQueue) error {
		before := q.mostPartitions(row)
		deadLetters := row.GetConfig().GetDeadLetterQueue()
		if err := checkPartitions(req.GetConfig().GetPartitions()); err != nil {
			return err
		}
		config, err := updated(row.Config, req)
		if err != nil {
			return err
		}
		if err := q.checkRoomForSettings(row, config); err != nil {
			return err
		}
		if limit := config.GetLimit(); limit != row.GetConfig().GetLimit() {
			if err := q.checkLimitExists(ctx, req.GetNamespace(), limit); err != nil {
				return err
			}
		}
		// A call that changes nothing, such as a repeated one, must not hide the change before it.
		if change := changeOf(row, config); change != nil {
			change.ChangedAt, change.ChangedBy = convert.Timestamp(q.now()), callerName(ctx)
			row.LastChange = change
		}
		row.Config = config
		q.setPartitions(row)
		q.resetPartitions(row, req)
		if to := row.GetConfig().GetDeadLetterQueue(); to != deadLetters {
			if err := q.checkDeadLetterQueue(ctx, req.GetNamespace(), req.GetQueue(), to); err != nil {
				return err
			}
		}
		return q.admitPartitions(row, before)
	})
	if err != nil {
		return nil, err
	}
	q.loadAffected(ctx, row)
	return &v1.UpdateQueueResponse{Queue: q.public(row)}, nil
}

// PauseQueue stops handing out tasks; see QueueService.
func (q *Queues) PauseQueue(ctx context.Context, req *v1.PauseQueueRequest) (*v1.PauseQueueResponse, error) {
	row, err := q.ChangeRow(ctx, req.GetNamespace(), req.GetQueue(), func(row *v1.StoredQueue) error {
		if !row.GetPaused() {
			row.Paused, row.PausedAt, row.PausedBy = true, convert.Timestamp(q.now()), callerName(ctx)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &v1.PauseQueueResponse{Queue: q.public(row)}, nil
}

// ResumeQueue hands out tasks again; see QueueService.
func (q *Queues) ResumeQueue(ctx context.Context, req *v1.ResumeQueueRequest) (*v1.ResumeQueueResponse, error) {
	row, err := q.ChangeRow(ctx, req.GetNamespace(), req.GetQueue(), func(row *v1.StoredQueue) error {
		if err := q.checkResume(ctx, row); err != nil {
			return err
		}
		row.Paused = false
		row.PausedAt = nil
		row.PausedBy = ""
		row.FrozenAt = 0
		row.Holds = nil
		return nil
	})
	if err == nil {
		err = q.resumeOwnBreaker(ctx, row)
	}
	if err != nil {
		return nil, err
	}
	return &v1.ResumeQueueResponse{Queue: q.public(row)}, nil
}

// ListQueues lists a namespace's queues by name; see QueueService.
func (q *Queues) ListQueues(ctx context.Context, req *v1.ListQueuesRequest) (*v1.ListQueuesResponse, error) {
	ns := req.GetNamespace()
	after, err := readPageToken(req.GetPageToken(), "queues of "+ns)
	if err != nil {
		return nil, err
	}
	if q.router == nil {
		return nil, errNoStore
	}
	viewer := access.Viewer(ctx)
	type page struct {
		rows []*v1.StoredQueue
		next string
	}
	found, err := views.Rows(ctx, q.router, q.NamespaceBucket(ns), router.CallMR, func(v *storage.View) (p page, err error) {
		from := queueKey(ns, string(after))
		if len(after) > 0 {
			from = append(from, 0)
		}
		var bad error
		size := 0
		err = v.Scan(rows.SpaceQueues, from, append([]byte(ns), 1), false, func(key, value []byte) bool {
			// Removing hidden queues from the finished page would leave their names in its token.
			if !viewer.May(access.Read, ns, string(key[len(ns)+1:])) {
				return true
			}
			// A token only if there is another queue, so that the last page is never an empty one.
			if len(p.rows) >= int(req.GetPageSize()) || size >= api.PageBytes {
				last := p.rows[len(p.rows)-1].GetName()
				p.next = pageToken("queues of "+ns, []byte(last))
				return false
			}
			var row *v1.StoredQueue
			if row, bad = queuerow.Decode(value); bad != nil {
				return false
			}
			p.rows = append(p.rows, row)
			size += len(value)
			return true
		})
		if err == nil {
			err = bad
		}
		return p, err
	})
	if err != nil {
		return nil, q.StoreError(err)
	}
	// The counts are not in the rows. They come from the owners of all partitions.
	counts, err := q.countTasks(ctx, found.rows...)
	if err != nil {
		return nil, err
	}
	resp := &v1.ListQueuesResponse{Queues: counts, NextPageToken: found.next}
	for i, row := range found.rows {
		resp.Queues[i].Queue = q.public(row)
	}
	return resp, nil
}

// checkScaling refuses settings that cannot be.
func checkScaling(c *v1.QueueConfig) error {
	if c.GetScaling() == nil {
		return nil
	}
	if _, ok := v1.QueueScaling_Mode_name[int32(c.GetScaling().GetMode())]; !ok {
		return reason.New(codes.InvalidArgument, reason.InvalidScaling, map[string]string{"field": "config.scaling.mode"},
			"scaling.mode is %d; it must be one of MODE_OFF, MODE_ON, MODE_SHADOW", c.GetScaling().GetMode())
	}
	if err := queuerow.ScalingSettings(&v1.StoredQueue{Config: c, WritePartitions: 1, ReadPartitions: 1}, 1).Check(); err != nil {
		return reason.New(codes.InvalidArgument, reason.InvalidScaling, map[string]string{"field": "config.scaling"}, "%v", err)
	}
	return nil
}

// Every partition in memory has a copy of its queue's row, so what the row remembers of changes is limited.
const (
	previousBytes = 4 << 10
	callerBytes   = 255
)

// callerName returns the name under which a change is recorded.
func callerName(ctx context.Context) string {
	name := access.Viewer(ctx).Name
	return convert.ValidText(name[:min(len(name), callerBytes)])
}

// changeOf returns what a new configuration changes in a row, without the time and the caller, or nil if it changes nothing.
func changeOf(row *v1.StoredQueue, config *v1.QueueConfig) *v1.SettingsChange {
	paths := differences(row.GetConfig().ProtoReflect(), config.ProtoReflect(), "")
	if len(paths) == 0 {
		return nil
	}
	previous := &v1.QueueConfig{}
	for _, path := range paths {
		_ = updatePath(previous.ProtoReflect(), row.GetConfig().ProtoReflect(), path) // The paths are those of fields.
	}
	// A return to 0 partitions would leave their number as it is, so the way back has to name the old one.
	if row.GetConfig().GetPartitions() == 0 && config.GetPartitions() != 0 && !queuerow.Managed(row) {
		previous.Partitions = row.GetWritePartitions()
	}
	if proto.Size(previous) > previousBytes {
		previous = nil
	}
	return &v1.SettingsChange{Paths: paths, Previous: previous}
}

// differences returns the paths, as an update mask has them, of the fields in which two messages of one type differ.
func differences(a, b protoreflect.Message, prefix string) (paths []string) {
	fields := a.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case hasPaths(f):
			paths = append(paths, differences(a.Get(f).Message(), b.Get(f).Message(), prefix+string(f.Name())+".")...)
		case a.Has(f) != b.Has(f), a.Has(f) && !a.Get(f).Equal(b.Get(f)):
			paths = append(paths, prefix+string(f.Name()))
		}
	}
	return paths
}

// hasPaths reports whether a path can lead into a field. Lists and durations are only replaced as a whole.
func hasPaths(f protoreflect.FieldDescriptor) bool {
	return f.Message() != nil && !f.IsList() && !f.IsMap() && f.Message().ParentFile().Package() == f.ParentFile().Package()
}

// Peers finds the owner of any partition. Implementations are safe for concurrent
// use.
type Peers interface {
	// Owner returns the way to the partition's owner: the Engine itself when it is
	// in this process (local), else a client. It looks nothing up over the network.
	// An error means that there is no owner at the moment; it should carry the
	// reason NOT_READY.
	Owner(id routing.Partition) (service v1.MatchingServiceServer, local bool, err error)
}

// OwnerNamer is implemented by Peers whose nodes have names.
type OwnerNamer interface {
	// OwnerName returns the name of the node that owns a partition, or "" if there is none at the moment.
	OwnerName(id routing.Partition) string
}

// QueueNames returns the names of the first queues of a namespace, as far as the caller may read them.
func (q *Queues) QueueNames(ctx context.Context, namespace string, limit int) ([]string, error) {
	return q.visibleQueues(ctx, access.Read, namespace, "", limit)
}

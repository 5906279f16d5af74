package switchyard

import (
	"context"
	"iter"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
)

// Queues manages the queues in the namespace of a client.
type Queues struct{ c *Client }

// Queues returns the interface for managing queues.
func (c *Client) Queues() Queues { return Queues{c} }

// QueueCounts has the number of tasks in each state. Delayed tasks wait for
// their start time and Retrying ones for the time of another attempt; both count
// as Ready once it has come. Held tasks wait for their key or for other tasks.
type QueueCounts struct{ Ready, Delayed, Retrying, Leased, Dead, Held int64 }

func countsOf(c *v1.QueueCounts) QueueCounts {
	return QueueCounts{Ready: c.GetReady(), Delayed: c.GetDelayed(), Retrying: c.GetRetrying(), Leased: c.GetLeased(), Dead: c.GetDead(), Held: c.GetHeld()}
}

// QueueSummary is an entry in a list of queues.
type QueueSummary struct {
	Queue
	Counts QueueCounts
}

// QueueStats has statistics about a queue. Rates are tasks per second over the
// last 30 s.
type QueueStats struct {
	// BacklogAge is the time for which the oldest ready task has been waiting.
	BacklogAge                                    time.Duration
	AddRate, DispatchRate, CompleteRate, FailRate float64
	// SyncMatchShare is the share of delivered tasks for which a poll was
	// already waiting.
	SyncMatchShare float64
	// RateLimited reports whether tasks are waiting because of a rate limit.
	RateLimited bool
	// ConcurrencyLimited reports the same for QueueConfig.Concurrency.
	ConcurrencyLimited bool
	// RecentlyExpired is the number of tasks whose time to live has ended before
	// they started, within about the last 5 minutes.
	RecentlyExpired int64
}

// PriorityStats has statistics about the tasks of one priority. See QueueStats.
type PriorityStats struct {
	Priority              int
	Ready                 int64
	BacklogAge            time.Duration
	AddRate, DispatchRate float64
	SyncMatchShare        float64
}

// Poller is a worker that has polled a queue within the last 5 minutes.
type Poller struct {
	Identity   string
	LastPollAt time.Time
	// Waiting is the number of polls that are currently waiting.
	Waiting int
	// Kinds are those that the worker says it has handlers for. They are empty
	// if it does not say.
	Kinds []string
	// Version is its WorkerOptions.Version.
	Version string
}

// Partition describes a partition of a queue.
type Partition struct {
	Number  int
	Counts  QueueCounts
	RangeID int64
	// LoadedTasks is the number of ready tasks in memory.
	LoadedTasks  int64
	WaitingPolls int
	// Loaded reports whether the partition is in memory. Otherwise there are no
	// Stats, Priorities and Pollers.
	Loaded     bool
	Stats      QueueStats
	Priorities []PriorityStats
	Pollers    []Poller
}

// QueueDescription has all available information about a queue.
type QueueDescription struct {
	Queue
	Counts     QueueCounts
	Stats      QueueStats
	Priorities []PriorityStats
	Pollers    []Poller // a sample if there are very many; see api.DescribedPollers
	Partitions []Partition
	// Scaling is the state of managed scaling.
	Scaling ScalingStatus
	// Outgoing counts the tasks that have left the queue and not yet arrived, by the name of their destination. They wait
	// there while it is full, and are in the Counts of neither queue.
	Outgoing map[string]int64
}

// Create creates a queue. It fails with ErrQueueAlreadyExists if the queue
// exists.
func (q Queues) Create(ctx context.Context, name string, config QueueConfig) (Queue, error) {
	if err := q.c.requireForQueue(ctx, &config); err != nil {
		return Queue{}, err
	}
	var out Queue
	err := q.c.rpc.Do(ctx, "create queue", quote(name), func(ctx context.Context, repeated bool) error {
		response, err := q.c.rpc.Queues.CreateQueue(ctx, &v1.CreateQueueRequest{
			Namespace: q.c.opts.namespace, Queue: name, Config: config.proto()})
		if err == nil {
			out = queueOf(response.GetQueue())
			return nil
		}
		if repeated && Reason(err) == reason.QueueAlreadyExists { // by the first try
			described, err := q.c.rpc.Queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: q.c.opts.namespace, Queue: name})
			out = queueOf(described.GetQueue())
			return err
		}
		return err
	})
	q.warn(out)
	return out, err
}

func (q Queues) warn(queue Queue) {
	for _, warning := range queue.Warnings {
		q.c.opts.logger.Warn("a setting of a queue may not do what is intended", "queue", queue.Name, "warning", warning)
	}
}

// Update changes the configuration of a queue. Without fields, it replaces the
// whole configuration. Otherwise it only sets these fields, which have the
// names of the protocol's QueueConfig, such as "max_attempts", "key_concurrency",
// "retry.jitter" or, for TTL, "time_to_live".
func (q Queues) Update(ctx context.Context, name string, config QueueConfig, fields ...string) (Queue, error) {
	if err := q.c.requireForQueue(ctx, &config); err != nil {
		return Queue{}, err
	}
	var mask *fieldmaskpb.FieldMask
	if len(fields) > 0 {
		mask = &fieldmaskpb.FieldMask{Paths: fields}
	}
	return q.update(ctx, name, &v1.UpdateQueueRequest{Config: config.proto(), UpdateMask: mask})
}

// SetKeyConcurrency gives one key a limit of its own, and leaves the other
// KeyOverrides alone. Limit(0) stops the key, and nil removes its override.
func (q Queues) SetKeyConcurrency(ctx context.Context, name, key string, limit *int) (Queue, error) {
	return q.update(ctx, name, &v1.UpdateQueueRequest{
		Config:            &v1.QueueConfig{KeyOverrides: []*v1.KeyOverride{{Key: key, Concurrency: limitProto(limit)}}},
		UpdateMask:        &fieldmaskpb.FieldMask{Paths: []string{"key_overrides"}},
		MergeKeyOverrides: true,
	})
}

func (q Queues) update(ctx context.Context, name string, request *v1.UpdateQueueRequest) (Queue, error) {
	request.Namespace, request.Queue = q.c.opts.namespace, name
	var out Queue
	err := q.c.rpc.Do(ctx, "update queue", quote(name), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.UpdateQueue(ctx, request)
		out = queueOf(response.GetQueue())
		return err
	})
	q.warn(out)
	return out, err
}

// Delete deletes a queue. If the queue still has tasks, Delete fails with
// ErrQueueNotEmpty, unless force is set, which deletes the tasks too.
func (q Queues) Delete(ctx context.Context, name string, force bool) error {
	return q.c.rpc.Do(ctx, "delete queue", quote(name), func(ctx context.Context, repeated bool) error {
		_, err := q.c.rpc.Queues.DeleteQueue(ctx, &v1.DeleteQueueRequest{Namespace: q.c.opts.namespace, Queue: name, Force: force})
		if repeated && Reason(err) == reason.QueueNotFound { // by the first try
			return nil
		}
		return err
	})
}

// List iterates over all queues, ordered by name. It ends after an error.
func (q Queues) List(ctx context.Context) iter.Seq2[QueueSummary, error] {
	return pages(func(token string) (page []QueueSummary, next string, err error) {
		err = q.c.rpc.Do(ctx, "list", "queues", func(ctx context.Context, _ bool) error {
			response, err := q.c.rpc.Queues.ListQueues(ctx, &v1.ListQueuesRequest{Namespace: q.c.opts.namespace, PageToken: token})
			for _, entry := range response.GetQueues() {
				page = append(page, QueueSummary{queueOf(entry.GetQueue()), countsOf(entry.GetCounts())})
			}
			next = response.GetNextPageToken()
			return err
		})
		return page, next, err
	})
}

// Describe returns the configuration, counts, rates and pollers of a queue.
func (q Queues) Describe(ctx context.Context, name string) (*QueueDescription, error) {
	var out *QueueDescription
	err := q.c.rpc.Do(ctx, "describe queue", quote(name), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: q.c.opts.namespace, Queue: name, IncludeOutgoing: true})
		if err == nil {
			out = descriptionOf(response)
		}
		return err
	})
	return out, err
}

func descriptionOf(r *v1.DescribeQueueResponse) *QueueDescription {
	out := &QueueDescription{
		Queue:      queueOf(r.GetQueue()),
		Counts:     countsOf(r.GetCounts()),
		Stats:      statsOf(r.GetStats()),
		Priorities: prioritiesOf(r.GetPriorities()),
		Pollers:    pollersOf(r.GetPollers()),
		Outgoing:   r.GetOutgoing(),
		Scaling: ScalingStatus{
			Target: int(r.GetScaling().GetTarget()), Largest: int(r.GetScaling().GetLargest()),
			ShadowTarget: int(r.GetScaling().GetShadowTarget()), AddRate: r.GetScaling().GetAddRate(),
		},
	}
	for _, p := range r.GetPartitions() {
		out.Partitions = append(out.Partitions, Partition{
			Number:       int(p.GetPartition()),
			Counts:       countsOf(p.GetCounts()),
			RangeID:      p.GetRangeId(),
			LoadedTasks:  p.GetLoadedTasks(),
			WaitingPolls: int(p.GetWaitingPolls()),
			Loaded:       p.GetLoaded(),
			Stats:        statsOf(p.GetStats()),
			Priorities:   prioritiesOf(p.GetPriorities()),
			Pollers:      pollersOf(p.GetPollers()),
		})
	}
	return out
}

func statsOf(s *v1.QueueStats) QueueStats {
	return QueueStats{
		BacklogAge:     s.GetBacklogAge().AsDuration(),
		AddRate:        s.GetAddRate(),
		DispatchRate:   s.GetDispatchRate(),
		CompleteRate:   s.GetCompleteRate(),
		FailRate:       s.GetFailRate(),
		SyncMatchShare: s.GetSyncMatchShare(),
		RateLimited:    s.GetRateLimited(),

		ConcurrencyLimited: s.GetConcurrencyLimited(),
		RecentlyExpired:    s.GetRecentlyExpired(),
	}
}

func prioritiesOf(stats []*v1.PriorityStats) []PriorityStats {
	var out []PriorityStats
	for _, s := range stats {
		out = append(out, PriorityStats{
			Priority: int(s.GetPriority()), Ready: s.GetReady(), BacklogAge: s.GetBacklogAge().AsDuration(),
			AddRate: s.GetAddRate(), DispatchRate: s.GetDispatchRate(), SyncMatchShare: s.GetSyncMatchShare(),
		})
	}
	return out
}

func pollersOf(pollers []*v1.Poller) []Poller {
	var out []Poller
	for _, p := range pollers {
		out = append(out, Poller{p.GetIdentity(), timeOf(p.GetLastPollAt()), int(p.GetWaiting()), p.GetKinds(), p.GetWorkerVersion()})
	}
	return out
}

// Pause stops the delivery of tasks. Tasks can still be added, completed and
// failed.
func (q Queues) Pause(ctx context.Context, name string) (Queue, error) {
	var out Queue
	err := q.c.rpc.Do(ctx, "pause queue", quote(name), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.PauseQueue(ctx, &v1.PauseQueueRequest{Namespace: q.c.opts.namespace, Queue: name})
		out = queueOf(response.GetQueue())
		return err
	})
	return out, err
}

// Resume resumes a paused queue.
func (q Queues) Resume(ctx context.Context, name string) (Queue, error) {
	var out Queue
	err := q.c.rpc.Do(ctx, "resume queue", quote(name), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.ResumeQueue(ctx, &v1.ResumeQueueRequest{Namespace: q.c.opts.namespace, Queue: name})
		out = queueOf(response.GetQueue())
		return err
	})
	return out, err
}

// Purge removes all waiting tasks (ready, delayed, held or waiting for a retry) and,
// with includeDead, the dead ones. It returns their number. Tasks that workers
// hold are not removed. If the call had to be retried, the number may not
// include the tasks that the first attempt removed.
//
// The dead letters in a dead-letter queue are waiting tasks, and are removed
// even without includeDead. PurgeWith can keep them.
func (q Queues) Purge(ctx context.Context, name string, includeDead bool) (int64, error) {
	return q.PurgeWith(ctx, name, PurgeOptions{IncludeDead: includeDead})
}

// PurgeOptions say what PurgeWith removes. IncludeDead and KeepDeadLetters
// cannot be combined.
type PurgeOptions struct {
	// IncludeDead removes dead tasks too.
	IncludeDead bool
	// KeepDeadLetters keeps the dead letters in a dead-letter queue. The purge
	// then runs as an operation, which continues if ctx ends first. If the server
	// lacks the feature "keep_dead_letters", the call fails and removes nothing.
	KeepDeadLetters bool
	// KeepStarted keeps the tasks that have recorded a step and are not dead, and
	// their gathered children. Without IncludeDead, it implies KeepDeadLetters.
	KeepStarted bool
}

// PurgeWith is Purge with options.
func (q Queues) PurgeWith(ctx context.Context, name string, opts PurgeOptions) (int64, error) {
	// An older server would ignore the option and remove the dead letters.
	if opts.KeepDeadLetters {
		if _, err := q.c.ServerInfo(ctx, "keep_dead_letters"); err != nil {
			return 0, err
		}
	}
	if err := q.c.requireHandled(ctx, opts.KeepStarted, "KeepStarted"); err != nil {
		return 0, err
	}
	var purged int64
	err := q.c.rpc.Do(ctx, "purge queue", quote(name), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.PurgeQueue(ctx, &v1.PurgeQueueRequest{
			Namespace: q.c.opts.namespace, Queue: name, IncludeDead: opts.IncludeDead, KeepDeadLetters: opts.KeepDeadLetters, KeepStarted: opts.KeepStarted})
		purged = response.GetPurged()
		return err
	})
	return purged, err
}

// DeadTasks iterates over the dead tasks of a queue, one partition after the
// other, in the order in which they were added. It ends after an error.
func (q Queues) DeadTasks(ctx context.Context, name string) iter.Seq2[*TaskInfo, error] {
	return pages(func(token string) (page []*TaskInfo, next string, err error) {
		err = q.c.rpc.Do(ctx, "list the dead tasks of queue", quote(name), func(ctx context.Context, _ bool) error {
			response, err := q.c.rpc.Queues.ListDeadTasks(ctx, &v1.ListDeadTasksRequest{
				Namespace: q.c.opts.namespace, Queue: name, PageToken: token})
			for _, task := range response.GetTasks() {
				page = append(page, q.c.decodeInfo(ctx, taskInfoOf(task)))
			}
			next = response.GetNextPageToken()
			return err
		})
		return page, next, err
	})
}

// Redrive selects the dead tasks that RedriveDead makes ready again.
type Redrive struct {
	// IDs selects tasks by ID. If one of them is not dead, none is redriven. An
	// empty list without All is an error.
	IDs []string
	// All selects all dead tasks. It cannot be combined with IDs.
	All bool
	// Limit is the maximum number of tasks. 0 means no limit. The tasks that have
	// been dead longest are redriven.
	Limit int64
	// ToQueue moves the tasks to another queue. By default, they stay in theirs.
	// With it, the dead letters that wait in a dead-letter queue count as dead.
	ToQueue string
	// SkipHandled leaves a task dead if its failure handler has started, or if its
	// caller has gone on without it or may still do so.
	SkipHandled bool
}

// RedriveDead makes dead tasks ready again, with all their attempts, and
// returns their number. If the call had to be retried, the number may not
// include the tasks that the first attempt redrove.
//
// A request with a limit is not retried, because two attempts together could
// exceed the limit.
func (q Queues) RedriveDead(ctx context.Context, name string, which Redrive) (int64, error) {
	var redriven int64
	const op = "redrive the dead tasks of queue"
	// An older server would take this for all dead tasks, or for none.
	if len(which.IDs) == 0 && !which.All {
		return 0, rpc.CallError(ctx, op, quote(name), reason.New(codes.InvalidArgument, reason.InvalidRequest, map[string]string{"field": "ids"},
			"no dead tasks are selected; set Redrive.IDs, or Redrive.All"))
	}
	if err := q.c.requireHandled(ctx, which.SkipHandled, "SkipHandled"); err != nil {
		return 0, err
	}
	var final error
	err := q.c.rpc.Do(ctx, op, quote(name), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.RedriveDeadTasks(ctx, &v1.RedriveDeadTasksRequest{
			Namespace: q.c.opts.namespace, Queue: name, Ids: which.IDs, All: which.All, Limit: which.Limit, ToQueue: which.ToQueue, SkipHandled: which.SkipHandled})
		redriven = response.GetRedriven()
		if which.Limit > 0 {
			final, err = rpc.CallError(ctx, op, quote(name), err), nil
		}
		return err
	})
	if err == nil {
		err = final
	}
	return redriven, err
}

// pages goes over a list that comes in pages.
func pages[T any](fetch func(token string) (page []T, next string, err error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for token := ""; ; {
			page, next, err := fetch(token)
			if err != nil {
				var zero T
				yield(zero, err)
				return
			}
			for _, item := range page {
				if !yield(item, nil) {
					return
				}
			}
			if next == "" || next == token {
				return
			}
			token = next
		}
	}
}

// EndPolls ends all waiting polls of a worker, identified by its identity, in
// all partitions of a queue and in its sticky queues. It returns their number.
//
// These polls return without tasks, or with the tasks that they already have.
// New polls of the worker are rejected for 30 s. A Worker of this package ends
// its own polls when it stops.
func (q Queues) EndPolls(ctx context.Context, name, identity string) (int, error) {
	var ended int
	err := q.c.rpc.Do(ctx, "end polls of queue", quote(name), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.EndWorkerPolls(ctx, &v1.EndWorkerPollsRequest{Namespace: q.c.opts.namespace, Queue: name, Identity: identity})
		ended = int(response.GetEnded())
		return err
	})
	return ended, err
}

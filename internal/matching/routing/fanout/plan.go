package fanout

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// PlanQueues says what would make queues match their declarations; see QueueService. It runs the checks of the calls that
// would follow, against the state that all of them together would leave. It only reads the store, and loads no partition.
func (q *Queues) PlanQueues(ctx context.Context, req *v1.PlanQueuesRequest) (*v1.PlanQueuesResponse, error) {
	if q.router == nil {
		return nil, errNoStore
	}
	namespace := req.GetNamespace()
	deadLetters := map[string]string{}
	for _, d := range req.GetQueues() {
		deadLetters[d.GetName()] = d.GetConfig().GetDeadLetterQueue()
	}
	room, refuse, err := q.roomForQueues(ctx, namespace)
	if err != nil {
		return nil, err
	}
	resp := &v1.PlanQueuesResponse{}
	chains := map[string]int{}
	for _, d := range req.GetQueues() {
		plan, err := q.planQueue(ctx, namespace, d)
		if err == nil {
			chains[d.GetName()], err = q.plannedChain(ctx, namespace, d.GetName(), deadLetters)
		}
		if err == nil && plan.Change == v1.PlannedChange_PLANNED_CHANGE_CREATE {
			room--
			if room < 0 {
				err = refuse()
			}
		}
		if err == nil {
			plan.Schedules, err = q.planSchedules(ctx, namespace, d)
		}
		if err != nil {
			return nil, apierr.OfDeclared(err, d.GetName(), "")
		}
		resp.Queues = append(resp.Queues, plan)
	}
	// Then each change finds its chain of dead-letter queues as it will stay, and cannot close a cycle on the way.
	slices.SortStableFunc(resp.Queues, func(a, b *v1.QueuePlan) int { return cmp.Compare(chains[a.Name], chains[b.Name]) })
	return resp, nil
}

// roomForQueues returns how many more queues the quota of a namespace allows.
func (q *Queues) roomForQueues(ctx context.Context, namespace string) (room int64, refuse func() error, err error) {
	limit, refuse := q.quota(namespace, quota.Queues)
	if limit < 0 {
		return math.MaxInt64, refuse, nil
	}
	room, err = views.Rows(ctx, q.router, q.NamespaceBucket(namespace), router.CallMR, func(v *storage.View) (int64, error) {
		left := limit
		err := scanQueues(v, namespace, func(_, _ []byte) bool {
			left--
			return left > 0
		})
		return left, err
	})
	return room, refuse, q.StoreError(err)
}

// planQueue plans the settings of a queue.
func (q *Queues) planQueue(ctx context.Context, namespace string, d *v1.DeclaredQueue) (*v1.QueuePlan, error) {
	config := cmp.Or(d.GetConfig(), &v1.QueueConfig{})
	if err := checkPartitions(config.Partitions); err != nil {
		return nil, apierr.OfField(err, "partitions")
	}
	if err := checkScaling(config); err != nil {
		return nil, apierr.OfField(err, faultyScaling(config))
	}
	row, err := q.GetRow(ctx, namespace, d.GetName())
	if err != nil && reason.Of(err) != reason.QueueNotFound {
		return nil, err
	}
	config = q.withScalersPartitions(config, row)
	plan := &v1.QueuePlan{Name: d.GetName(), Paused: row.GetPaused()}
	plan.Paths = differences(normalConfig(row.GetConfig()), normalConfig(config), "")
	change := &v1.SettingsChange{Paths: plan.Paths}
	if row != nil {
		change.Previous = cmp.Or(row.GetConfig(), &v1.QueueConfig{})
	}
	plan.Warnings = q.warnings(config, row, change)
	switch {
	case row == nil:
		plan.Change = v1.PlannedChange_PLANNED_CHANGE_CREATE
		return plan, q.checkCreation(ctx, namespace, d.GetName(), config)
	case row.GetDeleting():
		return nil, reason.New(codes.AlreadyExists, reason.QueueAlreadyExists, nil,
			"queue %q is being deleted; if that was interrupted, delete it again", d.GetName())
	case len(plan.Paths) == 0:
		plan.Change = v1.PlannedChange_PLANNED_CHANGE_NONE
		return plan, nil
	}
	plan.Change = v1.PlannedChange_PLANNED_CHANGE_UPDATE
	plan.Previous = row.GetConfig()
	req := &v1.UpdateQueueRequest{Namespace: namespace, Queue: d.GetName(), Config: config, ResetPartitions: slices.Contains(plan.Paths, "partitions")}
	return plan, q.checkUpdate(row, req)
}

// normalConfig returns settings without the order of their keys, and without the entries and words that stand for nothing.
func normalConfig(config *v1.QueueConfig) protoreflect.Message {
	c := &v1.QueueConfig{}
	proto.Merge(c, config)
	c.FairnessKeys = slices.DeleteFunc(c.FairnessKeys, func(k *v1.FairnessKey) bool { return k.Weight == 0 && k.RateLimit == nil })
	slices.SortFunc(c.FairnessKeys, func(a, b *v1.FairnessKey) int { return strings.Compare(a.Key, b.Key) })
	slices.SortFunc(c.KeyOverrides, func(a, b *v1.KeyOverride) int { return strings.Compare(a.Key, b.Key) })
	if c.GetRateBurst() == 0 {
		c.RateBurst = nil
	}
	if !c.GetLimitDeadRuns() {
		c.LimitDeadRuns = nil
	}
	return c.ProtoReflect()
}

// faultyScaling returns the path of a setting of scaling without which the others would be valid.
func faultyScaling(c *v1.QueueConfig) string {
	fields := c.GetScaling().ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		without := proto.CloneOf(c.GetScaling())
		without.ProtoReflect().Clear(fields.Get(i))
		if checkScaling(&v1.QueueConfig{Scaling: without}) == nil {
			return "scaling." + fields.Get(i).TextName()
		}
	}
	return "scaling"
}

func (q *Queues) checkCreation(ctx context.Context, namespace, queue string, config *v1.QueueConfig) error {
	n := cmp.Or(config.Partitions, q.defaultPartitions(namespace))
	row := &v1.StoredQueue{Namespace: namespace, Name: queue, Config: config, WritePartitions: n, ReadPartitions: n}
	return cmp.Or(checkNewName(reason.InvalidNamespace, "namespace", namespace), checkNewName(reason.InvalidQueueName, "queue", queue),
		checkSettings(config), q.checkRoomForQueue(ctx, namespace, queue), q.checkPlannedPartitions(row, 0))
}

func (q *Queues) checkUpdate(row *v1.StoredQueue, req *v1.UpdateQueueRequest) error {
	config, err := updated(row.GetConfig(), req)
	if err != nil {
		return err
	}
	next := proto.CloneOf(row)
	next.Config = config
	q.setPartitions(next)
	q.resetPartitions(next, req)
	return cmp.Or(q.checkRoomForSettings(row, config), q.checkPlannedPartitions(next, q.mostPartitions(row)))
}

// checkPlannedPartitions is admitPartitions with the setting that is to blame.
func (q *Queues) checkPlannedPartitions(row *v1.StoredQueue, before int32) error {
	err := q.admitPartitions(row, before)
	if err != nil && q.mostPartitions(row) == row.GetConfig().GetPartitions() {
		return apierr.OfField(err, "partitions")
	}
	return apierr.OfField(err, "scaling")
}

// plannedChain returns how many dead-letter queues will follow a queue. targets has the dead-letter queues of the declared
// queues, and gains those of others as they are read.
func (q *Queues) plannedChain(ctx context.Context, namespace, queue string, targets map[string]string) (int, error) {
	n := 0
	for next := targets[queue]; next != ""; next = targets[next] {
		if next == queue || n == maxDeadLetterChain {
			return 0, errDeadLetterCycle(queue, targets[queue])
		}
		n++
		if _, known := targets[next]; known {
			continue
		}
		row, err := q.GetRow(ctx, namespace, next)
		if err != nil && reason.Of(err) != reason.QueueNotFound {
			return 0, err
		}
		targets[next] = row.GetConfig().GetDeadLetterQueue()
	}
	return n, nil
}

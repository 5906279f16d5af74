package matchingtest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// DistantPeers delays notes and messages, and their answers, by a time for each partition number.
type DistantPeers struct {
	*matching.Engine
	Delays [16]atomic.Int64
}

func (p *DistantPeers) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return p, true, nil
}

func (p *DistantPeers) DelayAll(d time.Duration) {
	for n := range p.Delays {
		p.Delays[n].Store(int64(d))
	}
}

func (p *DistantPeers) travel(ctx context.Context, n int32, call func() error) (err error) {
	d := time.Duration(p.Delays[n].Load())
	if pace.Sleep(ctx, d) {
		err = call()
	}
	if !pace.Sleep(ctx, d) {
		return ctx.Err()
	}
	return err
}

func (p *DistantPeers) LinkTasks(ctx context.Context, req *v1.LinkTasksRequest) (resp *v1.LinkTasksResponse, err error) {
	err = p.travel(ctx, req.GetPartition(), func() error { resp, err = p.Engine.LinkTasks(ctx, req); return err })
	return resp, err
}

func (p *DistantPeers) DeliverMessages(ctx context.Context, req *v1.DeliverMessagesRequest) (resp *v1.DeliverMessagesResponse, err error) {
	if len(req.GetMessages()) == 0 {
		return p.Engine.DeliverMessages(ctx, req)
	}
	err = p.travel(ctx, req.GetPartition(), func() error { resp, err = p.Engine.DeliverMessages(ctx, req); return err })
	return resp, err
}

// Wanderers returns keys whose homes are 3, 9 and 1 with 4, 16 and 2 partitions.
func Wanderers(n int) (keys []string) {
	for i := 0; len(keys) < n; i++ {
		if key := fmt.Sprint(i); keyhome.Home(key, 4) == 3 && keyhome.Home(key, 16) == 9 && keyhome.Home(key, 2) == 1 {
			keys = append(keys, key)
		}
	}
	return keys
}

// overheard counts calls between the partitions of an engine.
type overheard struct {
	*matching.Engine
	Finds, Gets, Rounds atomic.Int32
}

func NewOverheard(t *testing.T) (*Fixture, *overheard) {
	calls := &overheard{}
	f := NewFixture(t, NewStore(t, ""), func(o *matching.Options) { o.Peers = calls })
	calls.Engine = f.Engine
	return f, calls
}

func (c *overheard) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return c, true, nil
}

func (c *overheard) FindKeys(ctx context.Context, req *v1.FindKeysRequest) (*v1.FindKeysResponse, error) {
	c.Finds.Add(int32(len(req.GetKeys())))
	return c.Engine.FindKeys(ctx, req)
}

func (c *overheard) PartitionGetTask(ctx context.Context, req *v1.PartitionGetTaskRequest) (*v1.PartitionGetTaskResponse, error) {
	c.Gets.Add(1)
	return c.Engine.PartitionGetTask(ctx, req)
}

func (c *overheard) ShareSlots(ctx context.Context, req *v1.ShareSlotsRequest) (*v1.ShareSlotsResponse, error) {
	c.Rounds.Add(1)
	return c.Engine.ShareSlots(ctx, req)
}

// MailRig is an engine whose deliveries a test can disturb.
type MailRig struct {
	*Fixture
	// Refuse, if set, says which requests do not arrive. After LoseAnswer, no answer to a request with messages does.
	Refuse     atomic.Pointer[func(*v1.DeliverMessagesRequest) bool]
	LoseAnswer atomic.Bool
	engine     atomic.Pointer[matching.Engine]
	// Linked, if set, runs once, before the answer to a call of LinkTasks.
	Linked atomic.Pointer[func()]
	// Relink makes that call arrive again afterwards, as if its answer had been lost.
	Relink atomic.Bool
}

type mailPeer struct {
	*matching.Engine
	rig *MailRig
}

var errCut = errors.New("the connection is cut")

func (p mailPeer) DeliverMessages(ctx context.Context, req *v1.DeliverMessagesRequest) (*v1.DeliverMessagesResponse, error) {
	if refuse := p.rig.Refuse.Load(); refuse != nil && (*refuse)(req) {
		return nil, errCut
	}
	lose := p.rig.LoseAnswer.Load() && len(req.GetMessages()) > 0
	resp, err := p.Engine.DeliverMessages(ctx, req)
	if lose {
		return nil, errCut
	}
	return resp, err
}

func (p mailPeer) LinkTasks(ctx context.Context, req *v1.LinkTasksRequest) (*v1.LinkTasksResponse, error) {
	if then := p.rig.Linked.Swap(nil); then != nil {
		resp, err := p.Engine.LinkTasks(ctx, req)
		(*then)()
		if !p.rig.Relink.Load() {
			return resp, err
		}
	}
	return p.Engine.LinkTasks(ctx, req)
}

func (r *MailRig) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	if e := r.engine.Load(); e != nil {
		return mailPeer{e, r}, true, nil
	}
	return nil, false, errCut
}

func NewMailRig(t *testing.T) *MailRig {
	t.Parallel()
	return newMailRig(t)
}

// MailRigInBubble runs a test with a rig in virtual time.
func MailRigInBubble(t *testing.T, test func(*testing.T, *MailRig)) {
	InBubble(t, func(t *testing.T) { test(t, newMailRig(t)) })
}

func newMailRig(t *testing.T) *MailRig {
	r := &MailRig{}
	r.Fixture = NewFixture(t, NewStore(t, ""), r.setUp)
	r.engine.Store(r.Engine)
	return r
}

func (r *MailRig) setUp(o *matching.Options) { o.Peers, o.AutoCreateQueues = r, false }

func (r *MailRig) Restart() {
	require.NoError(r, r.Stop(r.Ctx))
	r.Fixture = NewFixture(r.TB, r.Router, r.setUp)
	r.engine.Store(r.Engine)
}

func (r *MailRig) Cut(refuse func(*v1.DeliverMessagesRequest) bool) { r.Refuse.Store(&refuse) }

// Set creates a queue, or replaces its configuration.
func (r *MailRig) Set(queue string, c *v1.QueueConfig) {
	r.Helper()
	_, err := r.UpdateQueue(r.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: queue, Config: c})
	if reason.Of(err) == reason.QueueNotFound {
		_, err = r.CreateQueue(r.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: queue, Config: c})
	}
	require.NoError(r, err)
}

func (r *MailRig) Next(queue string) *v1.LeasedTask {
	r.Helper()
	var got []*v1.LeasedTask
	await.True(r, "a task is in "+queue, func() bool { got = r.Poll(queue, 1, time.Second, 0); return len(got) > 0 })
	return got[0]
}

// KillNext fails the next task of a queue for good.
func (r *MailRig) KillNext(queue string) *v1.LeasedTask {
	r.Helper()
	l := r.Next(queue)
	require.Nil(r, r.FailTask(queue, &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), Error: "broken", NotRetryable: true}).GetError())
	return l
}

func (f *Fixture) Pending(queue string, n int32) rows.PendingWork {
	d, err := views.Stored(f.Ctx, f.Queues, routing.Root("default", queue).Sibling(n), func(v *storage.View, uid uint64) (rows.PendingWork, error) {
		return rows.ReadPendingWork(v, uid)
	})
	require.NoError(f, err)
	return d
}

package storage

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func alerted(s *Storage, code shard.Code) bool {
	return slices.ContainsFunc(s.Alerts(), func(a *v1.StorageAlert) bool { return a.GetCode() == int32(code) })
}

func TestAlerts_sendingAndReceivingAtOnce(t *testing.T) {
	c := newCluster(t, 4, false, "a", "b")
	a, b := c.set("a"), c.set("b")
	_, err := a.SendBuckets(testContext(t), []shard.BucketID{1}, "b")
	require.NoError(t, err)
	require.Equal(t, "b", c.owner(1))
	var seen atomic.Bool
	c.setFault(func(req *v1.TransferRequest) (before, after error) {
		switch kind := req.GetKind(); {
		case kind == v1.TransferKind_TRANSFER_KIND_COMMIT, kind == v1.TransferKind_TRANSFER_KIND_ASK:
			return &shard.Error{Code: shard.StoreFailed}, nil // so b keeps receiving
		case req.GetFrom() == "b" && alerted(b, shard.InvalidRebalancing):
			seen.Store(true)
		}
		return nil, nil
	})
	_, _ = a.SendBuckets(testContext(t), []shard.BucketID{2}, "b")
	require.False(t, alerted(b, shard.InvalidRebalancing))
	_, _ = b.SendBuckets(testContext(t), []shard.BucketID{1}, "a")
	require.True(t, seen.Load())
}

// hoarder is an engine that refuses to delete the rows of moved buckets until it is told to.
type hoarder struct {
	engine.Engine
	deletes atomic.Bool
}

func (h *hoarder) Propose(c engine.Command, done func([]byte, error)) {
	if st, _ := decodeStep(c.Args); c.Function == fnStep && st.kind == shard.EventDeleted && !h.deletes.Load() {
		done(nil, &shard.Error{Code: shard.Overloaded})
		return
	}
	h.Engine.Propose(c, done)
}

func TestAlerts_rowsThatCannotBeDeleted(t *testing.T) {
	c, h := newCluster(t, 4, true, "a", "b"), &hoarder{}
	c.close("a")
	c.wrap = func(e engine.Engine) engine.Engine { h.Engine = e; return h }
	a := c.open("a")
	_, err := a.SendBuckets(testContext(t), []shard.BucketID{1}, "b")
	require.NoError(t, err)
	await.True(t, "there is an alert", func() bool { return alerted(a, shard.BucketGC) })
	h.deletes.Store(true)
	await.True(t, "the rows are deleted", func() bool { return a.BucketRow(1).State == shard.Absent })
}

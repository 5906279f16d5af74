package fence

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// writes makes batches of one partition by hand.
type writes struct {
	testing.TB
	r  *router.Router
	id routing.Partition
	m  rows.Meta
}

func (w *writes) call(fn string, args []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), await.Limit)
	defer cancel()
	return w.r.Call(ctx, shard.BucketOf(w.id.Hash(), w.r.BucketCount()), router.CallRW, fn, args)
}

func (w *writes) take() {
	row, err := w.call(fnTake, takeArgs(w.id.Hash(), 7, w.id.Key()))
	require.NoError(w, err)
	require.NoError(w, w.m.Decode(row))
}

func (w *writes) write(number uint64) error {
	m := w.m
	m.Batch = number
	var b rows.Batch
	b.Begin(w.id.Hash(), m.UID, m.RangeID, w.id.Key())
	b.PutBody(rows.Location{Priority: 3, Pass: number}, m.UID, number, []byte("body"))
	b.Seal(&m)
	_, err := w.call(Write, b.Args)
	return err
}

func TestWrite_that_does_not_follow_the_last_one_is_refused(t *testing.T) {
	w := &writes{TB: t, r: newStore(t, registry()), id: routing.Root("n", "q")}
	w.take()
	require.NoError(t, w.write(1))
	require.Equal(t, reason.PartitionMoved, reason.Of(w.write(3)), "a gap")
	require.NoError(t, w.write(2))
	require.Equal(t, reason.PartitionMoved, reason.Of(w.write(2)), "for the second time")
	require.NoError(t, w.write(3))
	w.take()
	require.Equal(t, reason.PartitionMoved, reason.Of(w.write(4)), "a new owner counts from 1")
	require.NoError(t, w.write(1))
	w.m.RangeID--
	require.Equal(t, reason.PartitionMoved, reason.Of(w.write(2)), "of the old owner")
}

// A move finds a body that the same write has put.
func TestMove_of_a_body_sees_the_writes_before_it(t *testing.T) {
	w := &writes{TB: t, r: newStore(t, registry()), id: routing.Root("n", "q")}
	w.take()
	at := rows.Location{Priority: 3, Pass: 5}
	var b rows.Batch
	b.Begin(w.id.Hash(), w.m.UID, w.m.RangeID, w.id.Key())
	b.PutBody(at, w.m.UID, 1, []byte("one"))
	b.ParkBody(at, w.m.UID, 1)
	w.m.Batch = 1
	b.Seal(&w.m)
	_, err := w.call(Write, b.Args)
	require.NoError(t, err)
	require.NoError(t, w.r.View(t.Context(), shard.BucketOf(w.id.Hash(), w.r.BucketCount()), router.CallRO, func(v *storage.View) error {
		loc := at
		body, ok, err := rows.GetBody(v, w.m.UID, &loc, 1)
		require.NoError(t, err)
		require.True(t, ok && loc.Deferred)
		require.Equal(t, "one", string(body))
		return nil
	}))
}

func registry() *storage.Registry {
	reg := storage.NewRegistry()
	Register(reg, func([]byte) {})
	fanout.RegisterFunctions(reg, func([]byte) {})
	return reg
}

// newStore opens a real store in memory.
func newStore(t *testing.T, reg *storage.Registry) *router.Router {
	t.Helper()
	const buckets = 16
	s, err := storage.Open(t.Context(), storage.Options{
		Registry: reg, BucketCount: buckets, ReplicaSet: "main",
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			return raftengine.Open(ctx, raftengine.Options{Memory: true, Machine: m, BucketCount: buckets})
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close(context.Background())) })
	require.NoError(t, s.Bootstrap(t.Context()))
	r, err := router.New(router.Options{ReplicaSets: []router.ReplicaSet{s}})
	require.NoError(t, err)
	return r
}

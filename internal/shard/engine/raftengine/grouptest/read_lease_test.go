package grouptest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

const lease = int64(engine.ReadLease)

func (s *steered) leaseBarrier() error { return s.engine.LeaseBarrier(s.t.Context()) }

func TestReadLease_needsNoOtherMemberUntilItExpires(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		_, m := newSteeredGroup(t, 2)
		replica := m[1]
		await.NoError(t, "the replica has a lease", replica.leaseBarrier)
		m[0].kill()
		replica.clock.Store(lease - 1)
		require.NoError(t, replica.leaseBarrier())
		for _, now := range []int64{lease, -lease} {
			replica.clock.Store(now)
			require.ErrorIs(t, replica.leaseBarrier(), shard.OutOfSync)
		}
	})
}

func TestReadLease_isRefusedToAReplicaThatLags(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g, m := newSteeredGroup(t, 3)
		gate := m[1].holdSyncs(false)
		g.add("b")
		require.ErrorIs(t, m[1].leaseBarrier(), shard.OutOfSync)
		gate.open()
		await.NoError(t, "the replica has a lease", m[1].leaseBarrier)
		require.Equal(t, []string{"a", "b"}, m[1].names())
	})
}

func TestReadLease_isRenewedEarlyAndShortenedByAPause(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		_, m := newSteeredGroup(t, 2)
		replica := m[1]
		replica.kill()
		// Each answer of the master takes half a lease to arrive.
		replica.dial = []grpc.DialOption{grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := next(ctx, method, req, reply, cc, opts...)
			if method == v1.RaftService_ReadIndex_FullMethodName {
				replica.clock.Add(lease / 2)
			}
			return err
		})}
		replica.start()
		await.NoError(t, "the replica has a lease", replica.leaseBarrier)
		m[0].kill()
		granted := replica.clock.Load()
		require.NoError(t, replica.leaseBarrier())
		await.True(t, "it asks in the background", func() bool { return replica.clock.Load() > granted })
		require.ErrorIs(t, replica.leaseBarrier(), shard.OutOfSync)
	})
}

func TestReadLease_doesNotLetAFrozenMasterPassForCurrent(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g, m := newSteeredGroup(t, 3)
		old := m[0]
		await.NoError(t, "the master has a lease", old.leaseBarrier)
		old.cut.Store(true)
		restart(m[1], m[2])
		g.add("b", old.member)
		// Its clock has stood still, so it holds its lease and takes itself for the master.
		require.NoError(t, old.leaseBarrier())
		old.cut.Store(false)
		_, err := old.engine.ReadIndex(testContext(t))
		require.ErrorIs(t, err, shard.NonMaster)
	})
}

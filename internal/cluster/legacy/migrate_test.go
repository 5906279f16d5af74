package legacy

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// firstRelease opens a copy of the directory that 15dfdb1 has written, and replays its log.
func firstRelease(t *testing.T) (*storage.Storage, []Partition) { return linked(t, nil) }

func linked(t *testing.T, link storage.Link) (*storage.Storage, []Partition) {
	dir := t.TempDir()
	out, err := exec.Command("tar", "-xzf", "../../test/upgrade/testdata/15dfdb1.tar.gz", "-C", dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	d, ok := Describe(raftengine.Disk{}, dir)
	require.True(t, ok)
	buckets := 2 * d.BucketCount // They were doubled after meta.json was written.
	functions := storage.NewRegistry()
	matching.RegisterFunctions(functions)
	RegisterFunctions(functions)
	s, err := storage.Open(t.Context(), storage.Options{
		Registry: functions, BucketCount: buckets, ReplicaSet: "main", Link: link,
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			return raftengine.Open(ctx, raftengine.Options{Dir: dir, Machine: m, BucketCount: buckets, Durability: raftengine.Interval, Adopt: Adopted(d, "", "")})
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, s.Close(context.Background())) })
	partitions, err := Partitions(t.Context(), s)
	require.NoError(t, err)
	require.NotEmpty(t, partitions)
	return s, partitions
}

// migrateAll returns all rows of the queues afterwards.
func migrateAll(t *testing.T, s *storage.Storage, partitions []Partition, maxRows uint16) map[string]string {
	for _, p := range partitions {
		converted := p.Migrated
		for finished := false; !finished; {
			tasks, done, err := p.Step(t.Context(), s, maxRows)
			require.NoError(t, err)
			converted, finished = converted+tasks, done
		}
		assert.Equal(t, p.Tasks, converted, "the progress of %s ends at 100 %%", p.Key)
	}
	left, err := Partitions(t.Context(), s)
	require.NoError(t, err)
	require.Empty(t, left)
	all := map[string]string{}
	for _, space := range append(rows.PartitionSpaces, rows.SpaceMeta) {
		require.NoError(t, s.ScanAll(t.Context(), space, func(r storage.Row) bool {
			all[fmt.Sprintf("%d %d %x", r.Bucket, space, r.Key)] = fmt.Sprintf("%d %x", r.Hash, r.Value)
			return true
		}))
	}
	return all
}

func TestMigration_endsWithTheSameRowsWhereverItIsInterrupted(t *testing.T) {
	s, partitions := firstRelease(t)
	want := migrateAll(t, s, partitions, 4096)

	for _, maxRows := range []uint16{1, 7} {
		s, partitions := firstRelease(t)
		for _, p := range partitions {
			_, _, err := p.Step(t.Context(), s, maxRows)
			require.NoError(t, err)
		}
		// Another master knows only what is stored.
		partitions, err := Partitions(t.Context(), s)
		require.NoError(t, err)
		assert.Equal(t, want, migrateAll(t, s, partitions, maxRows))
	}
}

func TestMigration_leavesNothingForARepair(t *testing.T) {
	s, partitions := firstRelease(t)
	migrateAll(t, s, partitions, 4096)
	var leases, retries, expiries int
	for _, p := range partitions {
		require.NoError(t, s.View(t.Context(), shard.BucketOf(p.hash, s.BucketCount()), func(v *storage.View) error {
			var m rows.Meta
			row, _, _ := v.Get(rows.SpaceMeta, []byte(p.Key))
			require.NoError(t, m.Decode(row))
			page, err := rows.Check{UID: m.UID, Rows: 1 << 20}.Read(v)
			require.NoError(t, err)
			_, miscounted := page.Next.Census.Correct(p.Key, m.Append(nil), 0)
			assert.Empty(t, append(page.Findings, miscounted...), p.Key)

			// A repair does not look at these.
			loaded, err := rows.Load(v, m)
			require.NoError(t, err)
			for _, l := range loaded.Leases {
				body, _, _ := v.Get(l.Loc.Space(), l.Loc.AppendBodyKey(nil, m.UID, l.Seq))
				assert.Len(t, body, int(l.Size))
				leases++
			}
			uid := binary.BigEndian.AppendUint64(nil, m.UID)
			require.NoError(t, v.Scan(rows.SpaceExpiry, uid, rows.UIDEnd(m.UID), false, func(_, _ []byte) bool { expiries++; return true }))
			return v.Scan(rows.SpaceTimers, uid, rows.UIDEnd(m.UID), false, func(key, value []byte) bool {
				var timer rows.Scheduled
				require.NoError(t, timer.Decode(value))
				onOwnClock := rows.ClockOf(int64(binary.BigEndian.Uint64(key[8:])))
				assert.Equal(t, timer.Attempt > 0, onOwnClock == 1)
				retries += onOwnClock
				return true
			})
		}))
	}
	assert.Positive(t, min(leases, retries, expiries), "the directory has some of each")
}

func TestMigration_includesReadOnlyBuckets(t *testing.T) {
	s, partitions := firstRelease(t)
	var buckets []shard.BucketID
	for b := shard.BucketID(1); b <= shard.BucketID(s.BucketCount()); b++ {
		if state, _ := s.BucketState(b); state == shard.Active {
			buckets = append(buckets, b)
		}
	}
	require.NoError(t, s.SetReadOnly(t.Context(), buckets, true))
	migrateAll(t, s, partitions, 4096)
	assert.LessOrEqual(t, len(buckets), s.BucketCounts()[shard.ReadOnly])
}

// cutOff leads to another replica set, but loses the messages that end a move.
type cutOff struct{ *storage.Storage }

func (*cutOff) ReplicaSets() []string { return []string{"main", "other"} }

func (l *cutOff) Transfer(ctx context.Context, req *v1.TransferRequest) (*v1.TransferResponse, error) {
	if req.GetKind() == v1.TransferKind_TRANSFER_KIND_COMMIT {
		return nil, errors.New("cut off")
	}
	return l.Receive(ctx, req)
}

func TestPartitions_waitForABucketThatMayComeBack(t *testing.T) {
	link := new(cutOff)
	source, partitions := linked(t, link)
	var err error
	link.Storage, err = storage.Open(t.Context(), storage.Options{
		Registry: storage.NewRegistry(), BucketCount: source.BucketCount(), ReplicaSet: "other",
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			return raftengine.Open(ctx, raftengine.Options{Memory: true, Machine: m, BucketCount: source.BucketCount()})
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, link.Close(context.Background())) })
	require.NoError(t, source.RaiseLevel(t.Context(), feature.Newest)) // No move begins before.

	var bucket shard.BucketID
	for _, p := range partitions {
		if state, _ := source.BucketState(shard.BucketOf(p.hash, source.BucketCount())); state == shard.Active {
			bucket = shard.BucketOf(p.hash, source.BucketCount())
		}
	}
	failed, err := source.SendBuckets(t.Context(), []shard.BucketID{bucket}, "other")
	state, _ := source.BucketState(bucket)
	require.Equal(t, shard.Sent, state, "%v, %v", failed, err)
	for _, s := range []*storage.Storage{source, link.Storage} {
		_, err = Partitions(t.Context(), s)
		assert.ErrorIs(t, err, ErrMoving, s.ReplicaSet())
	}
}

func TestCommands_ofTheFirstReleaseAreNotLoggedAgain(t *testing.T) {
	s, partitions := firstRelease(t)
	p := partitions[0]
	args := append(binary.BigEndian.AppendUint32([]byte{argsVersion}, p.hash), append(make([]byte, 8), p.Key...)...)
	_, err := s.Write(t.Context(), shard.BucketOf(p.hash, s.BucketCount()), "matching.take", args)
	require.ErrorIs(t, err, shard.InvalidArguments)

	args[0] = rows.WriteVersion
	_, err = s.Write(t.Context(), shard.BucketOf(p.hash, s.BucketCount()), "matching.take", args)
	require.ErrorIs(t, err, storage.ErrNotMigrated, "and the member goes on")
	migrateAll(t, s, partitions, 4096)
}

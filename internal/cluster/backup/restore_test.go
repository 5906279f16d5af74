package backup

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

const buckets = 4

// target is a store of two replica sets, with the service in front of it.
type target struct {
	*Service
	t        *testing.T
	client   v1.BackupServiceClient
	restored atomic.Int32
}

func newTarget(t *testing.T) *target {
	t.Parallel()
	var sets []router.ReplicaSet
	for i, name := range []string{"a", "b"} {
		functions := storage.NewRegistry()
		Register(functions)
		matching.RegisterFunctions(functions)
		s, err := storage.Open(t.Context(), storage.Options{Registry: functions, BucketCount: buckets, ReplicaSet: name,
			OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
				return raftengine.Open(ctx, raftengine.Options{Memory: true, Machine: m, BucketCount: buckets})
			}})
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, s.Close(context.Background())) })
		require.NoError(t, s.RaiseLevel(t.Context(), feature.Newest))
		require.NoError(t, s.BootstrapReplicaSet(t.Context(), &v1.BootstrapStorageRequest{
			ClusterId: "new", ReplicaSet: name, BucketCount: buckets, Buckets: []*v1.BucketRange{{First: uint32(2*i + 1), Last: uint32(2*i + 2)}},
		}))
		sets = append(sets, s)
	}
	r, err := router.New(router.Options{ReplicaSets: sets})
	require.NoError(t, err)
	t.Cleanup(r.Close)
	x := &target{t: t}
	e, err := matching.New(matching.Options{Router: r})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, e.Stop(context.Background())) })
	x.Service = New(Options{Router: r, Queues: e.Queues, Cluster: "new", Migrating: func() error { return nil }, Restored: func() { x.restored.Add(1) }, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(x.Stop)

	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	v1.RegisterBackupServiceServer(server, x.Service)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	x.client = v1.NewBackupServiceClient(conn)
	return x
}

type restoreStream = v1.BackupService_RestoreBackupClient

func (x *target) start(change func(*v1.BackupSource)) (restoreStream, error) {
	stream, err := x.client.RestoreBackup(x.t.Context())
	require.NoError(x.t, err)
	source := &v1.BackupSource{Cluster: "old", BucketCount: buckets, FeatureLevel: uint32(feature.Base)}
	if change != nil {
		change(source)
	}
	require.NoError(x.t, stream.Send(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Begin_{Begin: &v1.RestoreBackupRequest_Begin{Id: "id", Source: source}}}))
	_, err = stream.Recv()
	return stream, err
}

func (x *target) mustStart() restoreStream {
	stream, err := x.start(nil)
	require.NoError(x.t, err)
	return stream
}

// rowsWith returns a row with a key in each bucket.
func rowsWith(key string) (list []byte) {
	for b := range uint32(buckets) {
		list = record.Record{Key: append(append(record.Start(b+1), byte(storage.SpaceKV)), key...), Value: []byte("hashvalue")}.Append(list)
	}
	return list
}

// sendRows sends a byte at a time. Its errors show in the answer.
func sendRows(stream restoreStream, list []byte) {
	for i := range list {
		_ = stream.Send(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Rows{Rows: list[i : i+1]}})
		_, _ = stream.Recv()
	}
}

func end(stream restoreStream, rows int64) error {
	_ = stream.Send(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_End{End: &v1.BackupCounts{Rows: rows}}})
	_, err := stream.Recv()
	return err
}

func (x *target) put(b shard.BucketID) error {
	_, err := x.o.Router.Call(x.t.Context(), b, router.CallRW, storage.KVPut, storage.KVPutArgs(0, []byte("own"), nil))
	return err
}

// rows returns what a backup has, without the state.
func (x *target) rows() (list []byte) {
	stream, err := x.client.CreateBackup(x.t.Context(), &v1.CreateBackupRequest{})
	for err == nil {
		var resp *v1.CreateBackupResponse
		resp, err = stream.Recv()
		require.NoError(x.t, record.Each(resp.GetRows(), func(r record.Record) error {
			if shard.Space(r.Space()) != stateSpace {
				list = r.Append(list)
			}
			return nil
		}))
	}
	require.ErrorIs(x.t, err, io.EOF)
	return list
}

func (x *target) awaitRows() {
	await.True(x.t, "rows arrive", func() bool {
		used, _ := x.used(x.t.Context())
		return len(used) > 0
	})
}

func TestRestore_thatTakesOverLeavesNothingOfTheFirst(t *testing.T) {
	x := newTarget(t)
	_, err := x.RecordBackup(t.Context(), &v1.RecordBackupRequest{Backup: &v1.RecordedBackup{Id: "of nothing", Time: timestamppb.Now()}})
	require.NoError(t, err)
	first := x.mustStart()
	sendRows(first, rowsWith("first"))
	x.awaitRows()
	for b := range shard.BucketID(buckets) {
		assert.Equal(t, reason.NotReady, reason.Of(x.put(b+1)))
	}
	assert.Error(t, x.Ready())

	second := x.mustStart()
	assert.ErrorContains(t, end(first, buckets), "another restore has taken over")
	sendRows(second, rowsWith("second"))
	require.NoError(t, end(second, buckets))
	assert.Equal(t, rowsWith("second"), x.rows())
	assert.NoError(t, x.Ready())
	assert.NoError(t, x.put(1))
	assert.EqualValues(t, 1, x.restored.Load())
	state, err := x.DescribeBackups(t.Context(), nil)
	require.NoError(t, err)
	assert.Nil(t, state.GetLast())
}

func TestRestore_refusesWhatDoesNotFitAndChangesNothing(t *testing.T) {
	x := newTarget(t)
	for want, change := range map[string]func(*v1.BackupSource){
		"another cluster.id": func(s *v1.BackupSource) { s.Cluster = "new" },
		"bucket_count 8":     func(s *v1.BackupSource) { s.BucketCount = 8 },
		"feature level":      func(s *v1.BackupSource) { s.FeatureLevel = uint32(feature.Newest + 1) },
		"not empty":          func(*v1.BackupSource) { require.NoError(t, x.put(buckets)) },
	} {
		_, err := x.start(change)
		assert.Equal(t, reason.RestoreRefused, reason.Of(err))
		assert.ErrorContains(t, err, want)
	}
	st, err := x.read(t.Context(), router.CallMR)
	require.NoError(t, err)
	assert.Nil(t, st.restore)
}

func TestRestore_needsAStoreAtTheLevelOfTheBackup(t *testing.T) {
	gate := new(feature.Gate)
	gate.Raise(feature.ExtensibleRows)
	o := newTarget(t).o
	o.Level = gate
	s := New(o)
	defer s.Stop()
	begin := &v1.RestoreBackupRequest_Begin{Id: "id", Source: &v1.BackupSource{Cluster: "old", BucketCount: buckets, FeatureLevel: uint32(feature.Fourth)}}
	_, err := s.check(t.Context(), begin)
	assert.ErrorContains(t, err, feature.FinishCommand)
	gate.Raise(feature.Fourth)
	_, err = s.check(t.Context(), begin)
	assert.NoError(t, err)
}

func TestRestore_keepsTheRowOfAClientThatCameAfterTheCheck(t *testing.T) {
	x := newTarget(t)
	require.NoError(t, x.put(1))
	own := x.rows()
	_, _, err := x.begin(t.Context(), nil, "id")
	require.ErrorContains(t, err, "not empty")
	assert.Equal(t, own, x.rows())

	// The same if the node stops while it closes the replica sets, and an operator gives up.
	at, err := x.settled(t.Context())
	require.NoError(t, err)
	_, err = x.takeOver(t.Context(), at, v1.StoredRestore_PHASE_CLOSING, "id")
	require.NoError(t, err)
	_, err = x.client.AbortRestore(t.Context(), &v1.AbortRestoreRequest{})
	require.NoError(t, err)
	assert.Equal(t, own, x.rows())
	assert.NoError(t, x.put(1))
}

func TestRestore_ofBrokenRowsStaysClosedUntilItIsAborted(t *testing.T) {
	x := newTarget(t)
	whole := rowsWith("k")
	for name, list := range map[string][]byte{"cut short": whole[:len(whole)-1], "too few": whole[:len(whole)/2], "out of order": append(whole[:len(whole):len(whole)], whole...)} {
		stream := x.mustStart()
		sendRows(stream, list)
		assert.Equal(t, reason.InvalidRequest, reason.Of(end(stream, buckets)), name)
		assert.Error(t, x.put(1), name)
	}
	resp, err := x.client.AbortRestore(t.Context(), &v1.AbortRestoreRequest{})
	require.NoError(t, err)
	assert.Equal(t, "id", resp.GetId())
	assert.Empty(t, x.rows())
}

func TestRestore_isFinishedByAnyNodeOnceItIsDecided(t *testing.T) {
	x := newTarget(t)
	at, _, err := x.begin(t.Context(), nil, "id")
	require.NoError(t, err)
	require.NoError(t, x.advance(t.Context(), at, inPhase(at, v1.StoredRestore_PHASE_OPENING)))
	await.NoError(t, "the store opens", func() error { return cmp.Or(x.Ready(), x.put(1), x.put(buckets)) })
}

func TestRecordBackup_beforeTheUpgradeIsFinishedIsRememberedAndStoredLater(t *testing.T) {
	o := newTarget(t).o
	o.Level = new(feature.Gate)
	s := New(o)
	defer s.Stop()
	st, err := s.refresh(t.Context(), router.CallMR)
	require.NoError(t, err)
	_, known := s.Last()
	assert.False(t, known, "another node may have made one")
	_, err = s.RecordBackup(t.Context(), &v1.RecordBackupRequest{Backup: &v1.RecordedBackup{Id: "id", Time: timestamppb.Now()}})
	require.NoError(t, err)
	last, _ := s.Last()
	assert.Equal(t, "id", last.GetId())

	o.Level.Raise(feature.Newest)
	require.NoError(t, s.storeLast(t.Context(), st))
	st, err = s.read(t.Context(), router.CallMR)
	require.NoError(t, err)
	assert.Equal(t, "id", st.last.GetId())
}

func TestWait_hasNoEffectOnAStoreWithRows(t *testing.T) {
	x := newTarget(t)
	require.NoError(t, x.put(buckets))
	x.Wait()
	await.NoError(t, "the node opens", x.Ready)
}

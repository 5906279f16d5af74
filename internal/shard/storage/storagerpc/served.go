package storagerpc

import (
	"context"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Storage is what is served; *storage.Storage implements it. Tests put something before one to see or
// to change calls. All methods may be called from any goroutine. On a member that is not the master,
// those that change something return NON_MASTER.
type Storage interface {
	ReplicaSet() string
	BucketCount() uint32
	// As returns the storage as a client with another bucket_count knows it.
	As(count uint32) (*storage.Counted, error)

	// Calls on one bucket. ReadAny and ViewAny are answered by replicas, too.
	Write(ctx context.Context, bucket shard.BucketID, fn string, args []byte) ([]byte, error)
	WriteAsync(bucket shard.BucketID, fn string, args []byte, done func([]byte, error))
	Read(ctx context.Context, bucket shard.BucketID, fn string, args []byte) ([]byte, error)
	ReadAny(ctx context.Context, bucket shard.BucketID, fn string, args []byte) ([]byte, error)
	View(ctx context.Context, bucket shard.BucketID, fn func(*storage.View) error) error
	ViewAny(ctx context.Context, bucket shard.BucketID, fn func(*storage.View) error) error
	LeaseBarrier(ctx context.Context) error

	// Calls on many buckets.
	ReadMap(ctx context.Context, m *storage.Map, stale bool, report storage.Report) error
	WriteSet(ctx context.Context, m *storage.Map, report storage.Report) error

	// A reference keeps a bucket where it is.
	Ref(ctx context.Context, ref storage.Ref) error
	Unref(ctx context.Context, id string) error
	LongReferenced() func(shard.BucketID) bool

	// The condition of this member, and notice of its changes.
	Status() engine.Status
	Alerts() []*v1.StorageAlert
	History() []*v1.AppliedMark
	Functions() []string
	Size() int64
	Served() uint64
	NoRoom() bool
	Shortage() uint64
	Changed() <-chan struct{}
	WatchMaster(fn func(engine.Leadership)) (stop func())

	// The buckets that are here.
	BucketState(bucket shard.BucketID) (shard.State, string)
	BucketCounts() map[shard.State]int
	ListBuckets(ctx context.Context, sizes bool, fn func(*v1.ListBucketsResponse_Bucket) error) error
	// CheckBuckets computes the number and the sum of the rows of buckets, nil for all that are
	// here. It returns the number of the last command that is certainly reflected in the results.
	CheckBuckets(ctx context.Context, buckets []shard.BucketID, fn func(*v1.CheckBucketsResponse_Bucket) error) (applied uint64, err error)

	// Changes of buckets where they are: of all of the list or none.
	Pin(ctx context.Context, buckets []shard.BucketID) error
	Unpin(ctx context.Context, buckets []shard.BucketID) error
	SetReadOnly(ctx context.Context, buckets []shard.BucketID, on bool) error
	ForceCreate(ctx context.Context, buckets []shard.BucketID) error
	ForceDrop(ctx context.Context, buckets []shard.BucketID) error

	// SendBuckets moves buckets and returns when each has arrived or failed, with the errors of
	// those that failed. err means that nothing was begun.
	SendBuckets(ctx context.Context, buckets []shard.BucketID, destination string) (failed map[shard.BucketID]error, err error)
	// CancelSends cancels moves that are not SENT yet.
	CancelSends(ctx context.Context, buckets []shard.BucketID) error
	// Moves returns the moves on which this member is working.
	Moves() []*v1.BucketMove

	// What the replica set records about itself and about the others.
	BootstrapReplicaSet(ctx context.Context, req *v1.BootstrapStorageRequest) error
	ClusterID() string
	MetadataSum() uint64
	Weight() float64
	SetWeight(ctx context.Context, weight float64) error
	Locked() bool
	SetLock(ctx context.Context, locked bool) error
	KnownReplicaSets() []string
	Generation() (generation uint64, known bool)
	Generations() map[string]uint64
	ExpectReplicaSet(ctx context.Context, name string, generation uint64) error
	ForgetReplicaSet(ctx context.Context, name string, generation uint64) error
	RemovedReplicaSets() []string
	// Rebalancing returns the latest request to switch rebalancing on or off that the replica set
	// knows, and its number.
	Rebalancing() (on bool, version uint64)
	SetRebalancing(ctx context.Context, on bool, version uint64) error
	Placement() *v1.PlacementRule
	RecordPlacement(ctx context.Context, rule *v1.PlacementRule) error

	// The members of the replica set, and whether their rows are the same.
	Members() []*v1.StorageMember
	AddMember(ctx context.Context, m *v1.StorageMember) error
	RemoveMember(ctx context.Context, id string) error
	HandOver(ctx context.Context, id string) error
	CompareRows(ctx context.Context, from []byte, rate uint64) (*v1.CompareRowsResponse, error)
	SumRows(ctx context.Context, look uint64) (*v1.SumRowsResponse, error)
	VerifyFiles(ctx context.Context, from, rate uint64) (engine.Verified, error)
	DiscardRows(ctx context.Context, reason string) error
	Expunge(ticket uint64) *v1.ExpungeResponse
	PadLog(ctx context.Context) error

	// Backups and restores.
	BeginCut(ctx context.Context, id uint64, hold time.Duration) (*v1.BeginCutResponse, error)
	ConfirmCut(ctx context.Context, id uint64) error
	ReadCut(id uint64, from, to []byte) (rows, next []byte, err error)
	EndCut(id uint64)
	SetRestore(ctx context.Context, attempt uint64, open bool) error

	// Doubling bucket_count, in this replica set.
	HoldMoves(ctx context.Context, count uint32) error
	ReleaseMoves(ctx context.Context, count uint32) error
	BeginSplit(ctx context.Context, count uint32) error
	FinishSplit(ctx context.Context, count uint32, despite bool) error
	SplitProgress() storage.SplitProgress
}

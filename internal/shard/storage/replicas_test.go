package storage_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

const testBucket = shard.BucketID(5)

func testContext(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// rowsOf sums up a bucket on one member.
func rowsOf(t *testing.T, ctx context.Context, m *localsets.Member, b shard.BucketID) string {
	t.Helper()
	said := ""
	await.NoError(t, m.ID+" answers", func() error { // it refuses while it takes another member's rows over
		_, err := m.Storage.CheckBuckets(ctx, []shard.BucketID{b}, func(o *v1.CheckBucketsResponse_Bucket) error {
			said = fmt.Sprintf("%d rows, sum %x", o.GetRows(), o.GetSum())
			return nil
		})
		return err
	})
	return said
}

// TestApply_readErrorOnOneMemberNeverMakesReplicasDiffer lets one of three members fail to read a table while
// a command needs it: it stops, and has what the others have when it is back.
func TestApply_readErrorOnOneMemberNeverMakesReplicasDiffer(t *testing.T) {
	tier.Declare(t, tier.CI)
	for _, whose := range []engine.State{engine.Replica, engine.Master} {
		for _, fault := range []struct {
			name string
			kind errorfs.OpKind
			err  error
		}{{"a bad sector", errorfs.OpFileReadAt, syscall.EIO}, {"too many open files", errorfs.OpOpen, syscall.EMFILE}} {
			t.Run(fmt.Sprintf("%s on a %v", fault.name, whose), func(t *testing.T) {
				ctx := testContext(t)
				var victim atomic.Pointer[string]
				fs := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
					if v := victim.Load(); v != nil && strings.Contains(op.Path, "/"+*v+"/rows") && strings.HasSuffix(op.Path, ".sst") && op.Kind == fault.kind {
						return &os.PathError{Op: "read", Path: op.Path, Err: fault.err}
					}
					return nil
				}))
				c, err := localsets.Start(ctx, localsets.Options{Dir: t.TempDir(), Members: 3, Sets: []string{"a"},
					Engine: raftengine.Options{Durability: raftengine.Interval, MemTableBytes: 256 << 10, CacheBytes: 64 << 10}.WithFS(fs)})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				r, err := c.Router()
				if err != nil {
					t.Fatal(err)
				}
				defer r.Close()
				for i := range 100 {
					if _, err := r.CallIdempotent(ctx, testBucket, storage.KVPut, storage.KVPutArgs(4, fmt.Appendf(nil, "row %05d", i), make([]byte, 12_000))); err != nil {
						t.Fatal(err)
					}
				}
				struck, err := c.Master(ctx, "a")
				if err != nil {
					t.Fatal(err)
				}
				if whose == engine.Replica {
					for _, m := range c.Members("a") {
						if m.Storage.Status().State == engine.Replica {
							struck = m
						}
					}
				}
				// Deleting looks first whether the row is there.
				victim.Store(&struck.ID)
				i := 0
				await.True(t, "the member stops", func() bool {
					key := fmt.Appendf(nil, "row %05d", i%100)
					i++
					_, deleted := r.Call(ctx, testBucket, router.CallRW, storage.KVDelete, storage.KVDeleteArgs(key))
					// All tables may be open already, so new ones must keep coming.
					_, put := r.Call(ctx, testBucket, router.CallRW, storage.KVPut, storage.KVPutArgs(4, append(key, '+'), make([]byte, 12_000)))
					for _, err := range []error{deleted, put} {
						if err != nil && !errors.Is(err, shard.OutcomeUnknown) && !errors.Is(err, shard.StoreFailed) {
							t.Fatalf("what a caller hears: %v", err)
						}
					}
					return struck.Storage.Status().State == engine.Failed
				})
				if err := struck.Storage.Status().Err; !errors.Is(err, fault.err) {
					t.Errorf("it says %v", err)
				}
				victim.Store(nil)
				struck.Kill()
				// Without a master that can spare it, a damaged member would start with its log alone.
				if _, err := c.Master(ctx, "a"); err != nil {
					t.Fatal(err)
				}
				if err := struck.Start(ctx); err != nil {
					t.Fatal(err)
				}
				if _, err := r.CallIdempotent(ctx, testBucket, storage.KVPut, storage.KVPutArgs(4, []byte("last"), nil)); err != nil {
					t.Fatal(err)
				}
				master, err := c.Master(ctx, "a")
				if err != nil {
					t.Fatal(err)
				}
				for _, m := range c.Members("a") {
					await.True(t, m.ID+" has caught up", func() bool { return m.Storage.Status().Applied >= master.Storage.Status().Applied })
					if got, want := rowsOf(t, ctx, m, testBucket), rowsOf(t, ctx, master, testBucket); got != want {
						t.Errorf("%s has %s, the master %s", m.ID, got, want)
					}
				}
			})
		}
	}
}

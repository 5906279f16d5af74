package router

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// SetDiscovery says whether the router follows the buckets that masters announce, which is the default. If not,
// it learns of a move when a call meets it. After switching it on, call Discover for what was missed.
func (r *Router) SetDiscovery(on bool) { r.undiscovering.Store(!on) }

// Discover asks all replica sets which buckets they have.
func (r *Router) Discover(ctx context.Context) error {
	r.discoverAll(ctx) // this round may have begun before the call
	if asked, answered := r.discoverAll(ctx); answered < asked {
		return &shard.Error{Code: shard.UnreachableMaster, Reason: fmt.Sprintf("%d of %d replica sets do not answer", asked-answered, asked)}
	}
	return ctx.Err()
}

// Rerouted returns a channel that is closed when a result of Route may have changed.
func (r *Router) Rerouted() <-chan struct{} { return r.rerouted.wait() }

// Ref takes a reference that keeps a bucket where it is for d, or extends one, and returns the name of the
// replica set; see storage.Storage.Ref.
func (r *Router) Ref(ctx context.Context, b shard.BucketID, id string, d time.Duration, extend bool) (string, error) {
	return r.onOwner(ctx, b, func(ctx context.Context, c v1.StorageServiceClient) error {
		_, err := c.Ref(ctx, &v1.RefRequest{Id: id, Bucket: uint32(b), Timeout: durationpb.New(d), Extend: extend})
		return err
	})
}

// Unref releases a reference; see storage.Storage.Unref.
func (r *Router) Unref(ctx context.Context, b shard.BucketID, id string) error {
	_, err := r.onOwner(ctx, b, func(ctx context.Context, c v1.StorageServiceClient) error {
		_, err := c.Unref(ctx, &v1.UnrefRequest{Id: id})
		return err
	})
	return err
}

// onOwner calls fn for the master that has a bucket, and repeats it like a read.
func (r *Router) onOwner(ctx context.Context, b shard.BucketID, fn func(context.Context, v1.StorageServiceClient) error) (set string, err error) {
	_, err = r.call(ctx, &request{bucket: b, mode: CallMR, send: func(ctx context.Context, s *replicaSet, m *member, _ bool) error {
		// Attempts follow the bucket, so only the last one knows which replica set has it.
		set = s.name
		return m.conn.admin(ctx, fn)
	}})
	return set, err
}

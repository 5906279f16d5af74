package owner_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func TestReads_thatWaitForTheStoreEndWithTheirPartition(t *testing.T) {
	for name, read := range map[string]func(*testing.T, *runner.Runner) error{
		"its rows": func(t *testing.T, r *runner.Runner) error {
			return r.View(t.Context(), func(*storage.View) error { return nil })
		},
		"its queue": func(t *testing.T, r *runner.Runner) error {
			_, err := r.Reload(t.Context())
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.InBubble(t, func(t *testing.T) {
				functions := storage.NewRegistry()
				matching.RegisterFunctions(functions)
				store, router := matchingtest.OpenStorage(t, "", functions, matchingtest.Buckets)
				f := matchingtest.TimelessFixture(t, matching.Options{Router: router, Partitions: 1})
				f.Add("q", matchingtest.Spec(""))
				r := f.Present(routing.Root("default", "q"))
				// The router waits for buckets that are arriving.
				for b := range shard.BucketID(matchingtest.Buckets) {
					require.NoError(t, store.SetBucketState(f.Ctx, b+1, shard.Sending, ""))
					require.NoError(t, store.SetBucketState(f.Ctx, b+1, shard.Sent, "elsewhere"))
					require.NoError(t, store.SetBucketState(f.Ctx, b+1, shard.Receiving, ""))
				}
				time.AfterFunc(time.Second, r.Stop)

				began := time.Now()
				require.ErrorIs(t, read(t, r), background.ErrNotOwned)
				require.Equal(t, 2*time.Second, time.Since(began))
			})
		})
	}
}

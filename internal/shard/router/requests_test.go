package router

import (
	"sync"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestRequestID_aWriteWhoseReplyIsLostIsAppliedOnce(t *testing.T) {
	g := newGroup(t, newStorage(t, "a", countRegistry()), 2)
	r, ctx := newRemoteRouter(t, Options{}, g), testContext(t)
	hold := make(chan struct{})
	g.nodes[0].hold.Store(&hold)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		fn, args := storage.Envelope{Function: "add", RequestID: "x"}.Encode()
		if n, err := r.CallIdempotent(ctx, 1, fn, args); err != nil || n[0] != 1 {
			t.Errorf("the counter is %v, %v", n, err)
		}
	})
	await.True(t, "the master has the call", func() bool { return g.nodes[0].writes.Load() > 0 })
	g.nodes[0].proxy.set("cut")
	close(hold)
	await.True(t, "it is applied", func() bool { n, err := g.store.Read(ctx, 1, "get", nil); return err == nil && n[0] == 1 })
	g.lead(g.nodes[1])
}

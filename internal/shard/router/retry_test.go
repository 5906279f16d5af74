package router

import (
	"context"
	"testing"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// onThrottle is an observer that calls fn when the budget has delayed a retry.
type onThrottle struct {
	retry.NoObserver
	fn func()
}

func (o *onThrottle) Count(c retry.Count) {
	if c == retry.CountThrottled {
		o.fn()
	}
}

func TestRetry_newsWakesThrottledCalls(t *testing.T) {
	observer := new(onThrottle)
	r, err := New(Options{ReplicaSets: []ReplicaSet{newStorage(t, "a", storage.NewRegistry())}, RetryPause: time.Hour, CallTimeout: 1000 * time.Hour,
		Retries: pace.Group{Budget: retry.EmptyBudget(), Observe: func(string) retry.Observer { return observer }}})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var answer error
	observer.fn = func() { answer = nil; go r.set("a").changed() }
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	// A deadline would shorten the pauses.
	defer time.AfterFunc(await.Limit, cancel).Stop()

	answer = &shard.Error{Code: shard.MasterNotSynced}
	if err := r.OnMaster(ctx, "a", func(context.Context, v1.StorageServiceClient) error { return answer }); err != nil {
		t.Errorf("OnMaster: %v", err)
	}
	answer = &shard.Error{Code: shard.MasterNotSynced}
	if _, err := r.call(ctx, &request{bucket: 1, mode: CallRW, send: func(context.Context, *replicaSet, *member, bool) error { return answer }}); err != nil {
		t.Errorf("call: %v", err)
	}
}

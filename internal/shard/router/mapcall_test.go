package router

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// bucketRegistry has "bucket", which writes and returns its bucket's number, and "odd", which
// fails on odd buckets.
func bucketRegistry() *storage.Registry {
	reg := storage.NewRegistry()
	reg.Register("bucket", func(tx *storage.Tx, args []byte) ([]byte, error) {
		return fmt.Append(nil, tx.Bucket()), tx.Put(storage.SpaceKV, 0, []byte("here"), args)
	})
	reg.Register("odd", func(tx *storage.Tx, _ []byte) ([]byte, error) {
		if tx.Bucket()%2 == 1 {
			return nil, &shard.Error{Code: shard.InvalidArguments, Bucket: tx.Bucket()}
		}
		return nil, nil
	})
	return reg
}

// newHalves serves two replica sets, the first with buckets 1 to 8, the second with 9 to 16.
func newHalves(t *testing.T, size int) (a, b *group) {
	t.Helper()
	var groups []*group
	for i, name := range []string{"a", "b"} {
		s := newStorage(t, name, bucketRegistry())
		for k := shard.BucketID(1); k <= 8; k++ {
			states(t, s, k+shard.BucketID(8*(1-i)), "", shard.Sending, shard.Sent, shard.Garbage, shard.Absent)
		}
		g := newGroup(t, s, size)
		groups = append(groups, g)
	}
	return groups[0], groups[1]
}

func TestMapCallRW_runsOnEveryBucketOnce(t *testing.T) {
	a, b := newHalves(t, 1)
	r := newRemoteRouter(t, Options{}, a, b)
	for _, buckets := range [][]shard.BucketID{nil, {2, 3, 12}, {5}, {9, 9, 9}} {
		results, err := r.MapCallRW(testContext(t), buckets, "bucket", []byte("v"))
		if err != nil {
			t.Fatal(err)
		}
		want := len(buckets)
		switch {
		case buckets == nil:
			want = 16
		case len(buckets) == 3 && buckets[0] == 9:
			want = 1
		}
		if len(results) != want {
			t.Errorf("%v: %d results", buckets, len(results))
		}
		for bucket, result := range results {
			if string(result) != fmt.Sprint(bucket) {
				t.Errorf("bucket %d has the result %q", bucket, result)
			}
		}
	}
}

func TestMapCallRW_saysWhereItFailed(t *testing.T) {
	a, b := newHalves(t, 1)
	r := newRemoteRouter(t, Options{}, a, b)
	results, err := r.MapCallRW(testContext(t), nil, "odd", nil)
	var m *MapError
	if !errors.As(err, &m) || len(m.Failed) != 8 || m.Of != 16 || len(results) != 8 {
		t.Fatalf("%d results, %v", len(results), err)
	}
	for bucket, err := range m.Failed {
		if bucket%2 != 1 || !errors.Is(err, shard.InvalidArguments) {
			t.Errorf("bucket %d: %v", bucket, err)
		}
	}
	if !errors.Is(err, shard.InvalidArguments) || !strings.Contains(err.Error(), "8 of 16") {
		t.Errorf("the error is %v", err)
	}
}

func TestMapCallRW_aReplicaSetThatIsLostMeanwhile(t *testing.T) {
	a, b := newHalves(t, 1)
	r := newRemoteRouter(t, Options{}, a, b)
	hold := make(chan struct{})
	b.nodes[0].hold.Store(&hold)
	type outcome struct {
		results map[shard.BucketID][]byte
		err     error
	}
	got := make(chan outcome, 1)
	ctx := testContext(t)
	go func() {
		results, err := r.MapCallRW(ctx, nil, "bucket", nil)
		got <- outcome{results, err}
	}()
	await.True(t, "it has the calls", func() bool { return b.nodes[0].writes.Load() == 8 })
	b.nodes[0].proxy.set("cut")
	o := <-got
	var m *MapError
	if !errors.As(o.err, &m) || len(m.Failed) != 8 || len(o.results) != 8 {
		t.Fatalf("%d results, %v", len(o.results), o.err)
	}
	for bucket, err := range m.Failed {
		if bucket <= 8 || !errors.Is(err, shard.OutcomeUnknown) {
			t.Errorf("bucket %d: %v", bucket, err)
		}
	}
}

func TestMapCallRW_inOneProcess(t *testing.T) {
	r, err := New(Options{ReplicaSets: []ReplicaSet{newStorage(t, "a", bucketRegistry())}})
	if err != nil {
		t.Fatal(err)
	}
	results, err := r.MapCallRW(testContext(t), nil, "bucket", nil)
	if err != nil || len(results) != 16 {
		t.Errorf("%d results, %v", len(results), err)
	}
	if _, err := r.MapCallRW(testContext(t), []shard.BucketID{17}, "bucket", nil); !errors.Is(err, shard.NoRouteToBucket) {
		t.Errorf("no such bucket: %v", err)
	}
}

func TestMapCallRO_overReplicaSets(t *testing.T) {
	a, b := newHalves(t, 1)
	r := newRemoteRouter(t, Options{}, a, b)
	if _, err := r.MapCallRW(testContext(t), nil, "bucket", []byte("v")); err != nil {
		t.Fatal(err)
	}
	results, err := r.MapCallRO(testContext(t), nil, storage.KVGet, storage.KVGetArgs([]byte("here")))
	if err != nil || len(results) != 16 {
		t.Fatalf("%d results, %v", len(results), err)
	}
	for bucket, result := range results {
		if v, ok, err := storage.KVGetResult(result); string(v) != "v" || !ok || err != nil {
			t.Errorf("bucket %d: %q %v %v", bucket, v, ok, err)
		}
	}
}

func TestMapCallRW_withADeadlineFarAway(t *testing.T) {
	a, b := newHalves(t, 1)
	r := newRemoteRouter(t, Options{}, a, b)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 24*time.Hour)
	defer cancel()
	if results, err := r.MapCallRW(ctx, nil, "bucket", nil); err != nil || len(results) != 16 {
		t.Errorf("%d results, %v", len(results), err)
	}
}

// countRegistry has functions that add 1 to a counter in each bucket, and that read it. Their results are the
// lowest bytes of the counters.
func countRegistry() *storage.Registry {
	key := []byte("n")
	get := func(v *storage.View, _ []byte) ([]byte, error) {
		old, _, err := v.Get(storage.SpaceKV, key)
		return append(slices.Clone(old), 0)[:1], err
	}
	add := func(tx *storage.Tx, _ []byte) ([]byte, error) {
		old, _, err := tx.Get(storage.SpaceKV, key)
		n := []byte{append(slices.Clone(old), 0)[0] + 1}
		return n, errors.Join(err, tx.Put(storage.SpaceKV, uint32(tx.Bucket())-1, key, n))
	}
	reg := storage.NewRegistry()
	reg.Register("add", add)
	reg.RegisterRead("get", get)
	reg.RegisterSet("add all", onEach(add))
	reg.RegisterSetRead("get all", onEach(get))
	return reg
}

func onEach[T any](fn func(T, []byte) ([]byte, error)) func([]T, []byte) ([]byte, error) {
	return func(buckets []T, args []byte) (all []byte, _ error) {
		for _, b := range buckets {
			one, err := fn(b, args)
			if err != nil {
				return nil, err
			}
			all = append(all, one...)
		}
		return all, nil
	}
}

// countEverywhere makes a map call of each kind, and checks that all 16 counters go from n to n+2.
func countEverywhere(t *testing.T, r *Router, n byte, before func()) {
	t.Helper()
	for _, m := range []Map{{Function: "add"}, {Function: "get", Mode: CallMR}, {Function: "add all", Together: true}, {Function: "get all", Mode: CallMR, Together: true}} {
		before()
		if m.Mode == CallRW {
			n++
		}
		parts, err := r.Map(testContext(t), m)
		var got []byte
		covered := map[shard.BucketID]bool{}
		for _, p := range parts {
			got = append(got, p.Result...)
			for _, b := range p.Buckets {
				covered[b] = true
			}
		}
		if err != nil || len(covered) != 16 || !bytes.Equal(got, bytes.Repeat([]byte{n}, 16)) {
			t.Errorf("%s: %v, %v; want %d everywhere", m.Function, parts, err, n)
		}
	}
}

func sendAway(t *testing.T, from, to *group, buckets ...shard.BucketID) {
	t.Helper()
	// A move gives up if the machine is too slow for its handover.
	await.NoError(t, "the buckets move", func() error {
		failed, err := from.store.SendBuckets(testContext(t), buckets, to.name)
		buckets = slices.DeleteFunc(buckets, func(b shard.BucketID) bool { return to.store.BucketRow(b).Owns() })
		if len(buckets) > 0 {
			return fmt.Errorf("%v, %v", failed, err)
		}
		return nil
	})
}

func TestMap_costsOneRequestPerReplicaSet(t *testing.T) {
	g := newMovers(t, false, countRegistry, "a", "b")
	sendAway(t, g[0], g[1], 2, 3, 9)
	var requests atomic.Int64
	r := newRemoteRouter(t, Options{Silence: testTime, Dial: []grpc.DialOption{grpc.WithChainStreamInterceptor(
		func(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			if method == v1.StorageService_MapCall_FullMethodName {
				requests.Add(1)
			}
			return open(ctx, d, c, method, o...)
		})}}, g...)
	await.NoError(t, "the routes are known", func() error { return r.Discover(t.Context()) })
	countEverywhere(t, r, 0, func() {})
	if n := requests.Load(); n != 8 {
		t.Errorf("four calls on two replica sets took %d requests", n)
	}
}

func TestMap_followsBucketsThatHaveLeftWithoutDiscovery(t *testing.T) {
	g := newMovers(t, false, countRegistry, "a", "b")
	r := newRemoteRouter(t, Options{}, g...)
	await.True(t, "the routes are known", func() bool { _, err := r.Route(16); return err == nil })
	r.SetDiscovery(false)
	countEverywhere(t, r, 0, func() {
		sendAway(t, g[0], g[1], 1, 7)
		if name, _ := r.Route(7); name != g[0].name {
			t.Errorf("without discovery, the route has changed to %q", name)
		}
		slices.Reverse(g)
	})
}

func TestMap_neitherStarvesMovesNorIsStarved(t *testing.T) {
	g := newMovers(t, false, countRegistry, "a", "b")
	r := newRemoteRouter(t, Options{Silence: testTime}, g...)
	var stop atomic.Bool
	var rounds atomic.Int64
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	wg.Go(func() {
		for n := byte(0); !stop.Load() && !t.Failed(); n += 2 {
			countEverywhere(t, r, n, func() {})
			rounds.Add(1)
		}
	})
	for i := 0; (i < 10 || rounds.Load() < 10) && !t.Failed(); i++ {
		sendAway(t, g[i%2], g[(i+1)%2], 1, 2, 9)
	}
}

func TestMap_aReadThatIsStuckHoldsUpNoMove(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	g := newMovers(t, false, func() *storage.Registry {
		reg := storage.NewRegistry()
		reg.RegisterSetRead("stuck", func(views []*storage.View, _ []byte) ([]byte, error) {
			close(entered)
			<-release
			value, _, err := views[0].Get(storage.SpaceKV, []byte("k"))
			return slices.Clone(value), err
		})
		return reg
	}, "a", "b")
	r := newRemoteRouter(t, Options{Silence: testTime}, g...)
	mustPut(t, r, 1, "k", "v")
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(release)
	wg.Go(func() {
		if result, err := r.CallSet(testContext(t), "a", CallMR, "stuck", nil); err != nil || string(result) != "v" {
			t.Errorf("%q, %v", result, err)
		}
	})
	<-entered
	sendAway(t, g[0], g[1], 1)
}

func TestMap_aMissingBucketFailsNoOther(t *testing.T) {
	a, b := newHalves(t, 1)
	for _, lost := range []shard.BucketID{1, 3} {
		states(t, a.store, lost, "", shard.Sending, shard.Sent, shard.Garbage, shard.Absent)
	}
	r := newRemoteRouter(t, Options{}, a, b)
	// The calls start where all these buckets are thought to be in the same situation as the first.
	for _, start := range []func(*mapCall, context.Context, []shard.BucketID, Mode, pace.Call){(*mapCall).search, (*mapCall).run} {
		c := &mapCall{Map: Map{Mode: CallRW, Function: "bucket"}, r: r, failed: map[shard.BucketID]error{}}
		start(c, testContext(t), []shard.BucketID{1, 2, 3, 12}, CallRW, pace.Call{Retrier: r.mapRetrier})
		c.running.Wait()
		if len(c.parts) != 2 || len(c.failed) != 2 {
			t.Errorf("done: %v, failed: %v", c.parts, c.failed)
		}
		for bucket, err := range c.failed {
			if wantError(t, err, shard.NoRouteToBucket).Bucket != bucket {
				t.Errorf("bucket %d has the error of another: %v", bucket, err)
			}
		}
	}
}

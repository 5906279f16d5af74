package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/store"
)

// probe has the functions that let a test look into single nodes.
type probe struct {
	gates  sync.Map // node → a channel for which probe.wait waits there
	states sync.Map // node and bucket → the last state that was announced
}

func (p *probe) register(node string) func(*store.Functions) {
	return func(f *store.Functions) {
		f.OnBucketEvent(func(b store.Bucket, state string) { p.states.Store(fmt.Sprint(node, b), state) })
		f.RegisterRead("probe.node", func(store.View, []byte) ([]byte, error) { return []byte(node), nil })
		f.Register("probe.wait", func(store.Tx, []byte) ([]byte, error) {
			if gate, ok := p.gates.Load(node); ok {
				<-gate.(chan struct{})
			}
			return nil, nil
		})
		f.Register("probe.args", func(tx store.Tx, comma []byte) ([]byte, error) { return bytes.Join(tx.BucketArgs(), comma), nil })
		f.RegisterRead("probe.read_args", func(v store.View, comma []byte) ([]byte, error) { return bytes.Join(v.BucketArgs(), comma), nil })
		f.RegisterSet("probe.put", func(txs []store.Tx, fail []byte) (_ []byte, err error) {
			for _, tx := range txs {
				for _, key := range tx.BucketArgs() {
					err = errors.Join(err, tx.Put(notes, store.Key(key), key, nil))
				}
			}
			if len(fail) > 0 {
				panic("oh")
			}
			return fmt.Append(nil, len(txs)), err
		})
		f.RegisterSetRead("probe.keys", func(views []store.View, _ []byte) (keys []byte, err error) {
			for _, v := range views {
				err = errors.Join(err, v.Scan(notes, nil, nil, false, func(key, _ []byte) bool { keys = append(keys, key...); return true }))
			}
			return keys, err
		})
	}
}

const onceKeys = 8

// requestOnce counts some keys with the same request ids each time.
func requestOnce(t *testing.T, client *store.Client) {
	t.Helper()
	for i := range onceKeys {
		key := fmt.Sprint("once ", i)
		if n, err := client.Call(testContext(t), store.Key(key), "test.count", []byte(key), store.RequestID(key)); err != nil || number(n) != 1 {
			t.Errorf("%s was counted %d times, %v", key, number(n), err)
		}
	}
}

// twoSets starts the replica sets one and two, whose buckets move only on request.
func twoSets(t *testing.T) (*cluster, *store.Client) {
	c := newCluster(t)
	c.add("one")
	c.add("two")
	c.bootstrap(2)
	c.operate("the rebalancer is off", func(ctx context.Context, o v1.ClusterServiceClient) error {
		_, err := o.SetRebalancing(ctx, &v1.SetRebalancingRequest{})
		return err
	})
	return c, c.dial(store.Options{})
}

// moveUntil tries to move a bucket until that ends with a code, which is empty for success.
func (c *cluster) moveUntil(code string, b store.Bucket, to string) {
	c.t.Helper()
	c.operate("a move ends with "+code, func(ctx context.Context, o v1.ClusterServiceClient) error {
		stream, err := o.MoveBuckets(ctx, &v1.MoveBucketsRequest{Buckets: []*v1.BucketSpan{{First: uint32(b), Last: uint32(b)}}, ReplicaSet: to})
		got := ""
		for err == nil {
			var resp *v1.MoveBucketsResponse
			resp, err = stream.Recv()
			for _, f := range resp.GetFailed() {
				got = f.GetCode()
			}
		}
		if got != code || code == "" && !errors.Is(err, io.EOF) {
			return fmt.Errorf("%q, %w", got, err)
		}
		return nil
	})
}

func TestClient_mapCallsRunOncePerReplicaSetWithArgumentsPerBucket(t *testing.T) {
	_, client := twoSets(t)
	ctx := testContext(t)
	some := []store.CallOption{store.ForBucket(1, []byte("a"), nil), store.ForBucket(24), store.ForBucket(1, []byte("b"))}
	written, err1 := client.MapCall(ctx, "probe.args", []byte(","), some...)
	read, err2 := client.MapRead(ctx, "probe.read_args", []byte(","), some...)
	for _, got := range []map[store.Bucket][]byte{written, read} {
		if err := errors.Join(err1, err2); err != nil || len(got) != 2 || string(got[1]) != "a,,b" || len(got[24]) > 0 {
			t.Errorf("%v, %v", got, err)
		}
	}

	var keys []store.CallOption
	for key := range bytes.SplitSeq([]byte("abcdefghij"), nil) {
		keys = append(keys, store.ForKey(store.Key(key), key))
	}
	if _, err := client.MapCallSets(ctx, "probe.put", []byte("fail"), keys...); !errors.Is(err, store.FunctionFailed) {
		t.Errorf("a panic: %v", err)
	}
	if left, err := client.ReadSet(ctx, "one", "probe.keys", nil); err != nil || len(left) > 0 {
		t.Errorf("a function that failed has written %q, %v", left, err)
	}
	if runs, err := client.MapCallSets(ctx, "probe.put", nil, keys...); err != nil || len(runs) != 2 {
		t.Errorf("%v, %v", runs, err)
	}
	runs, err := client.MapReadSets(ctx, "probe.keys", nil)
	if err != nil || len(runs) != 2 || len(runs[0].Buckets) != 12 || len(runs[0].Result)+len(runs[1].Result) != 10 {
		t.Errorf("%v, %v", runs, err)
	}
	if n, err := client.CallSet(ctx, "two", "probe.put", nil); err != nil || string(n) != "12" {
		t.Errorf("without a bucket: %q, %v", n, err)
	}

	requestOnce(t, client)
	failure := func(_ any, err error) error { return err }
	key := store.Key("once 0")
	for want, all := range map[store.Code][]error{
		store.InvalidArguments: {
			failure(client.MapRead(ctx, "probe.node", nil, store.ForBucket(25))),
			failure(client.MapRead(ctx, "probe.node", nil, store.ForKey(store.ShardingKey{}))),
			failure(client.MapCall(ctx, "probe.args", nil, store.RequestID("x"))),
			failure(client.Read(ctx, key, "probe.node", nil, store.Mode(9))),
			failure(client.Call(ctx, key, "probe.args", nil, store.Balanced)),
			failure(client.Call(ctx, key, "probe.args", nil, store.RequestID(""))),
		},
		store.RequestIDUsed: {
			failure(client.Call(ctx, key, "test.count", []byte("other"), store.RequestID("once 0"))),
		},
		store.FunctionNotFound: {
			failure(client.Call(ctx, key, "nothing", nil, store.RequestID("x"))),
			failure(client.MapCallSets(ctx, "probe.args", nil)),
			failure(client.MapReadSets(ctx, "probe.node", nil)),
		},
	} {
		for i, err := range all {
			if !errors.Is(err, want) {
				t.Errorf("call %d: %v, want %v", i, err, want)
			}
		}
	}
}

func TestClient_refsEventsAndRequestIDsAcrossAMove(t *testing.T) {
	tier.Declare(t, tier.CI)
	c, client := twoSets(t)
	ctx, key := testContext(t), store.Key("once 0")
	b, _ := client.Bucket(key)
	var last atomic.Value
	defer client.OnBucketEvent(func(e store.BucketEvent) {
		if e.Bucket == b {
			last.Store(e.From + ">" + e.To)
		}
	})()
	requestOnce(t, client)
	ref, err := client.BucketRef(ctx, key)
	if err != nil {
		t.Fatal(err)
	}
	from := ref.ReplicaSet()
	to := map[string]string{"one": "two", "two": "one"}[from]
	await.True(t, "the first place is announced", func() bool { return last.Load() == ">"+from })
	c.moveUntil("STORAGE_IS_REFERENCED", b, to)
	if err := errors.Join(ref.Unref(ctx), ref.Unref(ctx)); err != nil {
		t.Error(err)
	}

	client.SetDiscovery(false)
	c.moveUntil("", b, to)
	if at, _ := client.Route(b); at != from {
		t.Errorf("without discovery, the route has changed to %q", at)
	}
	client.SetDiscovery(true)
	await.True(t, "client and nodes announce the move", func() bool {
		left, _ := c.probe.states.Load(fmt.Sprint(from, b))
		arrived, _ := c.probe.states.Load(fmt.Sprint(to, b))
		return last.Load() == from+">"+to && left == "ABSENT" && arrived == "ACTIVE"
	})
	requestOnce(t, client)
	if sets := client.ReplicaSets(); !slices.Equal(sets, []string{"one", "two"}) || client.BucketCount() != 24 {
		t.Errorf("%d buckets on %v", client.BucketCount(), sets)
	}
}

func TestClient_modesZonesLagSyncAndFailoverInASetOfThree(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newCluster(t)
	for _, name := range []string{"a", "b", "c"} {
		c.add(name, func(config *server.Config) { config.Cluster.ReplicaSet, config.Node.Zone = "s", name })
	}
	c.operate("the store is made", func(ctx context.Context, o v1.ClusterServiceClient) error {
		_, err := o.BootstrapCluster(ctx, &v1.BootstrapClusterRequest{ReplicaSets: 1, Members: 3})
		return err
	})
	client, ctx, key := c.dial(store.Options{ZoneWeights: map[string]int{"a": 3, "b": 2, "c": 1}}), testContext(t), store.Key("k")
	who := func(mode store.Mode) string {
		node, err := client.Read(ctx, key, "probe.node", nil, mode)
		if err != nil {
			t.Fatal(err)
		}
		return string(node)
	}
	// The master is looked up each time, because a busy machine can cause an election.
	replicas := func() string { return strings.Replace("abc", who(store.Master), "", 1) }
	for mode, want := range map[store.Mode]func() string{
		store.PreferMaster: func() string { return who(store.Master) }, store.Balanced: func() string { return "abc" },
		store.PreferReplica: func() string { return replicas()[1:] }, store.BalancedReplicas: replicas,
	} {
		await.True(t, fmt.Sprint("the right members answer in mode ", mode), func() bool {
			seen := map[string]bool{}
			for range 30 {
				seen[who(mode)] = true
			}
			return strings.Join(slices.Sorted(maps.Keys(seen)), "") == want()
		})
	}

	await.InTime(t, "a replica that is stuck is reported", 3*time.Second, func(limit time.Duration) error {
		return c.lagBehind(client, replicas()[:1], limit)
	})
	requestOnce(t, client)
	if err := client.Sync(ctx); err != nil {
		t.Fatal(err)
	}
	if all, err := client.MapRead(ctx, "test.sum", nil, store.BalancedReplicas); err != nil || sum(all) != onceKeys {
		t.Errorf("after Sync, a replica has counted %d, %v", sum(all), err)
	}

	ref, err := client.BucketRef(ctx, key)
	if err != nil {
		t.Fatal(err)
	}
	c.stops[who(store.Master)]()
	requestOnce(t, client)
	<-ref.Done()
	if err := ref.Unref(ctx); !errors.Is(err, store.RefLost) {
		t.Errorf("a reference of the former master: %v", err)
	}
}

// lagBehind keeps a replica from applying a write until Info and Sync have both said so.
func (c *cluster) lagBehind(client *store.Client, replica string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	gate := make(chan struct{})
	c.probe.gates.Store(replica, gate)
	defer close(gate)
	if _, err := client.Call(ctx, store.Key("k"), "probe.wait", nil); err != nil {
		return err
	}
	short, cancel := context.WithTimeout(ctx, limit/2)
	defer cancel()
	if err := client.Sync(short); !errors.Is(err, store.Unavailable) || !strings.Contains(err.Error(), "member "+replica) {
		return fmt.Errorf("sync: %v", err)
	}
	info, err := client.Info(ctx)
	if err != nil || !slices.ContainsFunc(info.Alerts, func(a store.Alert) bool { return a.Name == "HIGH_REPLICATION_LAG" }) ||
		!slices.ContainsFunc(info.ReplicaSets[0].Members, func(m store.MemberInfo) bool { return m.Name == replica && m.Lag >= time.Second }) {
		return fmt.Errorf("%+v, %v", info, err)
	}
	return nil
}

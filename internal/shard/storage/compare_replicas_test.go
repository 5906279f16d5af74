package storage_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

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

// discarding is an engine that only notes that it was told to discard its rows.
type discarding struct {
	*raftengine.Engine
	told *atomic.Pointer[string]
}

func (d discarding) Discard(reason error) error {
	text := d.Status().Member + ": " + reason.Error()
	d.told.Store(&text)
	return nil
}

// differing starts a set whose members differ after a call of "skew": the n-th that was opened writes
// what the others do not. They are compared all the time, and only note what they are told to discard. With
// real ones a test begins the comparison, and only parts that differ are compared again by themselves.
func differing(t *testing.T, members, n int, real bool) (c *localsets.Cluster, r *router.Router, told *atomic.Pointer[string]) {
	t.Helper()
	told = new(atomic.Pointer[string])
	var opened atomic.Int32
	c, err := localsets.Start(testContext(t), localsets.Options{
		Dir: t.TempDir(), Members: members, Sets: []string{"a"},
		// The tests rely on who the master is, so a busy moment must not start an election.
		Engine: raftengine.Options{Memory: !real, HeartbeatTimeout: 2 * time.Second, SnapshotBytes: 1 << 20, TrailingBytes: 64 << 10},
		Functions: func() *storage.Registry {
			reg := storage.NewRegistry()
			odd := int(opened.Add(1)) == n
			reg.Register("skew", func(tx *storage.Tx, _ []byte) ([]byte, error) {
				if !odd {
					return nil, nil
				}
				return nil, tx.Put(storage.FirstUserSpace, 4, []byte("odd"), nil)
			})
			return reg
		},
		Storage: func(o *storage.Options) {
			o.CompareAgain = 10 * time.Millisecond
			if real {
				return
			}
			o.CompareEvery = 10 * time.Millisecond
			open := o.OpenEngine
			o.OpenEngine = func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
				e, err := open(ctx, m)
				if err != nil {
					return nil, err
				}
				return discarding{e.(*raftengine.Engine), told}, nil
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if r, err = c.Router(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return c, r, told
}

// alertOf waits until Info has a red alert about rows.
func alertOf(t *testing.T, ctx context.Context, r *router.Router) (text string) {
	t.Helper()
	await.True(t, "an alert", func() bool {
		for _, a := range r.Info(ctx).Alerts {
			if a.Code == shard.BucketIsCorrupted && a.Level == router.Red {
				text = a.Text
				return true
			}
		}
		return false
	})
	return text
}

// TestCompare_aMemberThatDiffersIsFoundAndSentAway lets a replica, and the master, have a row more.
func TestCompare_aMemberThatDiffersIsFoundAndSentAway(t *testing.T) {
	for n := 1; n <= 2; n++ { // the first to be opened becomes the master
		t.Run(fmt.Sprintf("member a%d", n), func(t *testing.T) {
			ctx := testContext(t)
			_, r, told := differing(t, 3, n, false)
			if _, err := r.CallIdempotent(ctx, testBucket, "skew", nil); err != nil {
				t.Fatal(err)
			}
			await.True(t, "a member is told to discard its rows", func() bool { return told.Load() != nil })
			if got := *told.Load(); !strings.HasPrefix(got, fmt.Sprintf("a%d: bucket 5", n)) {
				t.Errorf("told: %s", got)
			}
			if text := alertOf(t, ctx, r); !strings.Contains(text, fmt.Sprintf("member a%d has wrong rows, in bucket 5", n)) {
				t.Errorf("alert: %s", text)
			}
		})
	}
}

// partsThatDiffer returns a member's metric of them.
func partsThatDiffer(t *testing.T, m *localsets.Member) float64 {
	t.Helper()
	reg := prometheus.NewRegistry()
	reg.MustRegister(m.Storage.Collector())
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "switchyard_store_rows_differ" {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	t.Fatal("there is no such metric")
	return 0
}

// TestCompare_aDifferenceIsAnAlertUntilTheMemberIsFilledAnew lets the master, and a replica, have a row more.
func TestCompare_aDifferenceIsAnAlertUntilTheMemberIsFilledAnew(t *testing.T) {
	tier.Declare(t, tier.CI)
	for n, whose := range []engine.State{engine.Master, engine.Replica} {
		t.Run(whose.String(), func(t *testing.T) {
			ctx := testContext(t)
			c, r, _ := differing(t, 3, n+1, true)
			if _, err := r.CallIdempotent(ctx, testBucket, "skew", nil); err != nil {
				t.Fatal(err)
			}
			wrong := c.Members("a")[n]
			await.True(t, "the first member is the master", func() bool {
				m, err := c.Master(ctx, "a")
				if err != nil {
					t.Fatal(err)
				}
				if m.ID == "a1" {
					return true
				}
				_ = m.Storage.HandOver(ctx, "a1") // tried again
				return false
			})
			if _, err := c.Members("a")[0].Storage.CompareRows(ctx, nil, 0); err != nil {
				t.Fatal(err)
			}
			await.True(t, "it leaves service", func() bool { return wrong.Storage.Status().State == engine.Failed })
			wrong.Kill()
			master, err := c.Master(ctx, "a")
			if err != nil {
				t.Fatal(err)
			}
			if resp, err := master.Storage.CompareRows(ctx, nil, 0); err != nil || len(resp.GetMissing()) != 1 {
				t.Fatalf("while it is away: %v, %v", resp, err)
			}
			if text := alertOf(t, ctx, r); !strings.Contains(text, "member "+wrong.ID+" has wrong rows, in bucket 5") {
				t.Errorf("alert: %s", text)
			}
			for _, m := range c.Members("a") {
				if m != wrong && partsThatDiffer(t, m) != 1 {
					t.Errorf("%s says that %v parts differ", m.ID, partsThatDiffer(t, m))
				}
			}
			if err := wrong.Start(ctx); err != nil {
				t.Fatal(err)
			}
			await.True(t, "nobody is alarmed any more", func() bool {
				return !slices.ContainsFunc(c.Members("a"), func(m *localsets.Member) bool { return len(m.Storage.Alerts()) > 0 || partsThatDiffer(t, m) != 0 })
			})
			if got, want := rowsOf(t, ctx, wrong, testBucket), rowsOf(t, ctx, master, testBucket); got != want {
				t.Errorf("it has %s, and another one %s", got, want)
			}
		})
	}
}

// TestCompare_aCopyIsNoWitness: the master has a wrong row, and fills a member that has lost its disk. The two
// are a majority, and the third member is the last one that is right.
func TestCompare_aCopyIsNoWitness(t *testing.T) {
	tier.Declare(t, tier.CI)
	ctx := testContext(t)
	c, r, _ := differing(t, 3, 1, true)
	if _, err := r.CallIdempotent(ctx, testBucket, "skew", nil); err != nil {
		t.Fatal(err)
	}
	for i := range 1500 { // until the log no longer reaches back to it
		await.NoError(t, "a row is written", func() error {
			_, err := r.CallIdempotent(ctx, testBucket, storage.KVPut, storage.KVPutArgs(4, fmt.Appendf(nil, "%d", i%10), make([]byte, 5000)))
			return err
		})
	}
	wrong, right, filled := c.Members("a")[0], c.Members("a")[1], c.Members("a")[2]
	if err := filled.LoseDisk(); err != nil {
		t.Fatal(err)
	}
	if err := filled.Start(ctx); err != nil {
		t.Fatal(err)
	}
	await.True(t, "it has taken the master's rows over", func() bool {
		members := filled.Storage.Status().Members
		return filled.Storage.Status().Copy != "" && !slices.ContainsFunc(members, func(m engine.Member) bool { return !m.Voter })
	})
	if got, want := rowsOf(t, ctx, filled, testBucket), rowsOf(t, ctx, wrong, testBucket); got != want {
		t.Fatalf("the copy has %s, and its origin %s", got, want)
	}
	var resp *v1.CompareRowsResponse
	await.NoError(t, "all members have answered", func() (err error) { // a busy one may be late
		resp, err = wrong.Storage.CompareRows(ctx, nil, 0)
		return err
	})
	if len(resp.GetDifferences()) == 0 {
		t.Fatal("nothing was found")
	}
	for _, d := range resp.GetDifferences() {
		if d.GetMember() != "" {
			t.Errorf("%s is blamed: %s", d.GetMember(), d.GetText())
		}
	}
	if st := right.Storage.Status(); st.State == engine.Failed {
		t.Error("the last member that is right was sent away")
	}
}

func TestCompare_ofTwoMembersNobodyIsSentAway(t *testing.T) {
	ctx := testContext(t)
	c, r, told := differing(t, 2, 2, false)
	if _, err := r.CallIdempotent(ctx, testBucket, "skew", nil); err != nil {
		t.Fatal(err)
	}
	if text := alertOf(t, ctx, r); !strings.Contains(text, "it is not known which one is wrong, in bucket 5") {
		t.Errorf("alert: %s", text)
	}
	if told.Load() != nil {
		t.Errorf("told: %s", *told.Load())
	}
	for _, m := range c.Members("a") {
		if err := m.Storage.DiscardRows(ctx, "test"); !errors.Is(err, shard.InvalidArguments) {
			t.Errorf("%s would discard its rows: %v", m.ID, err)
		}
	}
}

// TestCompare_nothingButOtherRowsIsADifference compares members all the time, while rows are written, buckets
// move, the master changes and bucket_count is doubled.
func TestCompare_nothingButOtherRowsIsADifference(t *testing.T) {
	ctx := testContext(t)
	c, err := localsets.Start(ctx, localsets.Options{
		Dir: t.TempDir(), Members: 3, Engine: raftengine.Options{Durability: raftengine.Interval, MemTableBytes: 256 << 10},
		Storage: func(o *storage.Options) { o.CompareRate = -1 },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	r, err := c.Router()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	busy, stop := context.WithCancel(ctx)
	defer stop()
	var group sync.WaitGroup
	for w := range 4 {
		group.Go(func() {
			for i := 0; busy.Err() == nil; i++ {
				b := shard.BucketID(i%16 + 1)
				key := fmt.Appendf(nil, "%d/%d", w, i%500)
				call, args := storage.KVPut, storage.KVPutArgs(uint32(b)-1+16*uint32(i%2), key, make([]byte, 500))
				if i%7 == 0 {
					call, args = storage.KVDelete, storage.KVDeleteArgs(key)
				}
				_, _ = r.CallIdempotent(busy, b, call, args)
			}
		})
	}
	var compared atomic.Int64
	compare := func(set string) {
		for busy.Err() == nil {
			m, err := c.Master(busy, set)
			if err != nil {
				return
			}
			resp, err := m.Storage.CompareRows(busy, nil, 0)
			if err != nil {
				continue // another one is master
			}
			if len(resp.GetDifferences()) > 0 {
				t.Errorf("a false alarm: %v", resp.GetDifferences())
				return
			}
			if len(resp.GetMissing()) == 0 {
				compared.Add(1)
			}
		}
	}
	for _, set := range []string{"a", "b"} {
		group.Go(func() { compare(set) })
	}
	some := func(what string) {
		t.Helper()
		before := compared.Load()
		await.True(t, "comparing goes on: "+what, func() bool { return compared.Load() > before+3 || t.Failed() })
	}
	some("writes")
	for i, to := range []string{"b", "a", "b"} {
		// On a slow machine a set may be without a master for a moment.
		await.True(t, "the buckets have moved to "+to, func() bool {
			failed, err := r.SendBuckets(ctx, []shard.BucketID{1, 2, 3, 4, 5}, to)
			for _, e := range failed {
				if !errors.Is(e, shard.MoveToSelf) {
					return false
				}
			}
			return err == nil
		})
		m, err := c.Master(ctx, to)
		if err != nil {
			t.Fatal(err)
		}
		if err := m.Storage.HandOver(ctx, ""); err != nil {
			t.Log(err) // somebody else was quicker
		}
		some(fmt.Sprint("move ", i))
	}
	for _, set := range []string{"a", "b"} {
		await.True(t, set+" begins no moves", func() bool {
			m, err := c.Master(ctx, set)
			return err == nil && m.Storage.HoldMoves(ctx, 16) == nil
		})
	}
	for _, set := range []string{"a", "b"} {
		await.True(t, set+" begins to split", func() bool {
			m, err := c.Master(ctx, set)
			return err == nil && m.Storage.BeginSplit(ctx, 16) == nil
		})
	}
	some("a split")
	stop()
	group.Wait()
}

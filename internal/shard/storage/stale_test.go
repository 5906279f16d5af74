package storage

import (
	"errors"
	"os"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestRecoveredSet_servesNoBucketThatHasMovedAway(t *testing.T) {
	const stayed, moved, returned, moving, forced = 1, 2, 3, 4, 5
	c, ctx := newCluster(t, 5, true, "a", "b"), testContext(t)
	ok, old := c.ok, c.backUp("a")
	c.mustSend("a", "b", moved, returned, moving)
	c.mustSend("b", "a", returned)
	await.True(t, "b has let go of the bucket", func() bool { return !c.set("b").BucketRow(returned).Holds() })
	ok(c.set("b").ForceCreate(ctx, []shard.BucketID{forced}))
	a, b := c.recoverFrom("a", old), c.recoverFrom("b", c.dirs["b"])
	// This puts the old copy in the middle of the move that b has completed.
	_, err := a.propose(ctx, step{kind: shard.EventSend, peer: "b", items: []stepItem{{bucket: moving}}})
	ok(err)

	c.setFault(func(*v1.TransferRequest) (before, after error) { return errors.New("broken by the test"), nil })
	if a.DropStaleBuckets(ctx, []string{"b"}) == nil {
		t.Fatal("the fence was lifted without an answer")
	}
	c.setFault(nil)
	_, write := a.Write(ctx, moved, KVPut, KVPutArgs(7, []byte("k"), nil))
	_, read := a.ReadAny(ctx, moved, KVGet, KVGetArgs([]byte("k")))
	_, send := a.SendBuckets(ctx, []shard.BucketID{moved}, "b")
	for what, err := range map[string]error{"write": write, "read": read, "send": send, "add a member": a.AddMember(ctx, nil)} {
		if !errors.Is(err, shard.MasterNotSynced) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if state, _ := a.BucketState(moved); state.CanRead() {
		t.Errorf("routers are told that the bucket is %v", state)
	}

	if b.DropStaleBuckets(ctx, []string{"a"}) == nil {
		t.Fatal("b began a new epoch before a could compare its copies")
	}
	if a.DropStaleBuckets(ctx, []string{"b"}) == nil {
		t.Fatal("the operator did not get to choose between a copy and a force-created bucket")
	}
	ok(b.ForceDrop(ctx, []shard.BucketID{forced}))
	ok(a.DropStaleBuckets(ctx, []string{"b"}))
	ok(b.DropStaleBuckets(ctx, []string{"a"}))
	for bucket, want := range map[shard.BucketID]string{stayed: "a", moved: "b", returned: "a", moving: "b", forced: "a"} {
		if got := c.owner(bucket); got != want {
			t.Errorf("bucket %d is on %s", bucket, got)
		}
		ok(c.write(ctx, bucket, "k", "v"))
	}
	c.mustSend("b", "a", moved, moving)
	c.close("a")
	ok(c.open("a").Fenced())
}

func (c *cluster) ok(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// backUp returns a copy of the directory of a replica set.
func (c *cluster) backUp(name string) string {
	dir := c.t.TempDir()
	c.close(name)
	c.ok(os.CopyFS(dir, os.DirFS(c.dirs[name])))
	c.open(name)
	return dir
}

func (c *cluster) recoverFrom(name, dir string) *Storage {
	c.close(name)
	c.mu.Lock()
	c.dirs[name] = dir
	c.mu.Unlock()
	_, err := raftengine.Recover(dir, raftengine.RecoverOptions{})
	c.ok(err)
	return c.open(name)
}

func TestRecoveredSet_keepsItsCopyBesideOneOfAnotherHistory(t *testing.T) {
	c, ctx := newCluster(t, 1, true, "a", "b"), testContext(t)
	oldA := c.backUp("a")
	c.mustSend("a", "b", 1)
	oldB := c.backUp("b")
	c.mustSend("b", "a", 1)
	await.True(t, "b has let go of the bucket", func() bool { return !c.set("b").BucketRow(1).Holds() })
	c.ok(c.recoverFrom("a", oldA).DropStaleBuckets(ctx, []string{"b"}))

	a, b := c.recoverFrom("a", oldA), c.recoverFrom("b", oldB)
	if a.DropStaleBuckets(ctx, []string{"b"}) == nil || b.DropStaleBuckets(ctx, []string{"a"}) == nil {
		t.Fatal("a fence was lifted")
	}
	if ours, theirs := a.BucketRow(1), b.BucketRow(1); !ours.Owns() || !theirs.Owns() || ours.Transfer <= theirs.Transfer {
		t.Fatalf("the current copy is %+v, and the old one %+v", ours, theirs)
	}
}

func TestRecoveredSet_repeatsMissedDoublingsBeforeItDropsAnything(t *testing.T) {
	c, ctx := newCluster(t, 1, true, "a", "b"), testContext(t)
	c.fill(1, 8, 1)
	old := c.backUp("a")
	c.n = 4
	for _, name := range []string{"a", "b"} {
		s := c.set(name)
		for count := uint32(1); count < c.n; count *= 2 {
			c.ok(s.HoldMoves(ctx, count))
			c.ok(s.BeginSplit(ctx, count))
			await.True(t, "the split ends", func() bool { return s.FinishSplit(ctx, count, false) == nil })
		}
		c.close(name)
		c.open(name)
	}
	c.mustSend("a", "b", 1, 2)

	a := c.recoverFrom("a", old)
	if a.DropStaleBuckets(ctx, nil) == nil || a.SplitProgress().BucketCount != 1 {
		t.Fatal("the configuration alone was believed")
	}
	await.True(t, "the lowest part is dropped", func() bool {
		if a.DropStaleBuckets(ctx, []string{"b"}) == nil {
			t.Fatal("the operator did not get to decide about an upper half")
		}
		return !a.BucketRow(1).Holds()
	})
	c.ok(a.ForceDrop(ctx, []shard.BucketID{2}))
	c.ok(a.DropStaleBuckets(ctx, []string{"b"}))
	for b := shard.BucketID(1); b <= 4; b++ {
		if rows, _ := c.rowsOf(c.owner(b), b); rows != 2 {
			t.Errorf("bucket %d has %d rows", b, rows)
		}
	}
}

func TestSend_overtakesTheNumberOfADroppedCopy(t *testing.T) {
	c, ctx, one := newCluster(t, 1, false, "a", "b"), testContext(t), []shard.BucketID{1}
	a, b := c.set("a"), c.set("b")
	c.ok(b.ForceCreate(ctx, one))
	if failed, _ := a.SendBuckets(ctx, one, "b"); failed[1] == nil || a.BucketRow(1).Transfer > b.BucketRow(1).Transfer {
		t.Fatal("a copy that still exists was overtaken")
	}
	c.ok(b.ForceDrop(ctx, one))
	c.mustSend("a", "b", 1)
}

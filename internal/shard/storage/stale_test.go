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
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	old := t.TempDir()
	c.close("a")
	ok(os.CopyFS(old, os.DirFS(c.dirs["a"])))
	c.open("a")
	c.mustSend("a", "b", moved, returned, moving)
	c.mustSend("b", "a", returned)
	await.True(t, "b has let go of the bucket", func() bool { return !c.set("b").BucketRow(returned).Holds() })
	ok(c.set("b").ForceCreate(ctx, []shard.BucketID{forced}))
	c.close("a")
	c.close("b")
	c.dirs["a"] = old
	for _, dir := range c.dirs {
		_, err := raftengine.Recover(dir, raftengine.RecoverOptions{})
		ok(err)
	}
	a, b := c.open("a"), c.open("b")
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

	ok(b.DropStaleBuckets(ctx, []string{"a"}))
	if a.DropStaleBuckets(ctx, []string{"b"}) == nil {
		t.Fatal("the operator did not get to choose between a copy and a force-created bucket")
	}
	ok(b.ForceDrop(ctx, []shard.BucketID{forced}))
	ok(a.DropStaleBuckets(ctx, []string{"b"}))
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

package server

import (
	"strings"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestCluster_aRemovedReplicaSetKeepsItsBucketsAndDoesNotServeThem(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t)
	n1 := c.add("n1", "s1", allRoles...)
	n2 := c.add("n2", "s2", allRoles...)
	c.bootstrap(n1)
	s1, s2, last := n1.member.Storage, n2.member.Storage, []shard.BucketID{32}
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// s2 keeps running, as if it had been cut off.
	ok(s1.SetLock(t.Context(), true))
	ok(s1.ForceCreate(t.Context(), last))
	ok(s1.ForgetReplicaSet(t.Context(), "s2", 0))
	await.True(t, "n2 says that it was removed", func() bool {
		err := n2.Ready()
		return err != nil && strings.Contains(err.Error(), "was removed from the store, and serves no buckets")
	})
	await.True(t, "n2 routes to the new owner", func() bool { set, _ := n2.member.Router.Route(32); return set == "s1" })
	if !s2.BucketRow(32).Owns() {
		t.Fatal("the copy was deleted")
	}
	ok(s2.ForceDrop(t.Context(), last))
	await.True(t, "the fence is lifted", func() bool { return s2.Fenced() == nil })
}

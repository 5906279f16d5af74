package storage

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func mustTake(t *testing.T, r *refs, id string, b shard.BucketID) {
	t.Helper()
	if err := r.take(t.Context(), Ref{ID: id, Bucket: b, Count: 10, For: time.Minute}, 1, func() error { return nil }); err != nil {
		t.Error(err)
	}
}

func TestRefs_holdBackOnlyTheirBucketAndItsUpperHalf(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var r refs
		mustTake(t, &r, "x", 3)
		free, failed, end := r.beginMove(t.Context(), []shard.BucketID{3, 4, 13})
		defer end()
		if !slices.Equal(free, []shard.BucketID{4}) || !errors.Is(failed[3], shard.StorageIsReferenced) {
			t.Errorf("%v may move, %v may not", free, failed)
		}
	})
}

func TestRefs_takeTurnsWithMoves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var r refs
		turns := make(chan string, 4)
		for _, name := range []string{"ref 1", "move 1", "ref 2", "move 2"} {
			go func() {
				if strings.HasPrefix(name, "ref") {
					mustTake(t, &r, name, 3)
					defer r.keep(name, 1, 0)
				} else {
					_, _, end := r.beginMove(t.Context(), []shard.BucketID{3})
					defer end()
				}
				turns <- fmt.Sprint(name, " at ", time.Now().UnixMilli()%1000)
				time.Sleep(time.Millisecond)
			}()
			synctest.Wait()
		}
		time.Sleep(time.Second)
		for _, want := range []string{"ref 1 at 0", "move 1 at 1", "ref 2 at 2", "move 2 at 3"} {
			if got := <-turns; got != want {
				t.Errorf("%s, want %s", got, want)
			}
		}
	})
}

func TestRefs_endWithTheirTimeAndTheirTerm(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var r refs
		for _, id := range []string{"extended", "abandoned", "former"} {
			mustTake(t, &r, id, 3)
		}
		if !r.keep("extended", 1, 3*time.Minute) || r.keep("former", 2, time.Hour) {
			t.Error("only a reference of this term can be extended")
		}
		time.Sleep(2 * time.Minute)
		if r.keep("abandoned", 1, time.Hour) || !r.keep("extended", 1, 0) || len(r.held) > 0 {
			t.Errorf("only the extended one should have lasted; left: %v", r.held)
		}
	})
}

func TestRef_refusesWhatItCannotPromise(t *testing.T) {
	b := newCluster(t, 10, false, "a", "b").set("b")
	for want, ref := range map[shard.Code]Ref{
		shard.StorageRefAdd: {ID: "without end", Bucket: 1, Count: 10},
		shard.WrongBucket:   {ID: "elsewhere", Bucket: 1, Count: 10, For: time.Minute},
		shard.StorageRefUse: {ID: "unknown", For: time.Minute, Extend: true},
	} {
		if err := b.Ref(testContext(t), ref); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", ref.ID, err, want)
		}
	}
}

func TestRefs_thatLastAreLeftAloneByTheRebalancer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var s Storage
		mustTake(t, &s.refs, "old", 3)
		time.Sleep(moveWait)
		mustTake(t, &s.refs, "young", 4)
		if long := s.LongReferenced(); !long(3) || long(4) {
			t.Errorf("the old one: %v, the young one: %v", long(3), long(4))
		}
	})
}

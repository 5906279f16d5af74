package storage

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// sizes are of buckets that are read in the pause of writes, and before it.
var sizes = map[string]int{"small": 100, "large": 50_000}

// wantUndone checks that a bucket is where it was with all its rows, and that somebody is told.
func wantUndone(t *testing.T, c *cluster, b shard.BucketID, failed map[shard.BucketID]error, rows, sum uint64) {
	t.Helper()
	if !errors.Is(failed[b], shard.BucketReceiveData) {
		t.Errorf("the move ended with %v", failed[b])
	}
	if owner := c.owner(b); owner != "a" {
		t.Errorf("%s owns the bucket", owner)
	}
	if n, s := c.rowsOf("a", b); n != rows || s != sum {
		t.Errorf("%d rows are there, want %d", n, rows)
	}
	alerts := c.set("a").Alerts()
	if len(alerts) != 1 || alerts[0].GetLevel() != alertOrange || !strings.Contains(alerts[0].GetText(), fmt.Sprintf("bucket %d to b", b)) {
		t.Errorf("alerts: %v", alerts)
	}
	// The next attempt brings all of it.
	c.setFault(nil)
	c.mustSend("a", "b", b)
	if n, s := c.rowsOf("b", b); n != rows || s != sum {
		t.Errorf("%d rows arrived, want %d", n, rows)
	}
}

func TestSendBuckets_aRowThatWasLeftOutUndoesTheMove(t *testing.T) {
	tier.Declare(t, tier.CI)
	for name, size := range sizes {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 4, false, "a", "b")
			const b = 2
			c.fill(b, 100, size)
			var once sync.Once
			c.setFault(func(req *v1.TransferRequest) (before, after error) {
				if req.GetKind() != v1.TransferKind_TRANSFER_KIND_CHUNK {
					return nil, nil
				}
				once.Do(func() {
					// A write that nobody has noted.
					if _, err := c.set("a").Write(testContext(t), b, KVPut, KVPutArgs(7, []byte("fill00000000"), []byte("late"))); err != nil {
						t.Error(err)
					}
					noted := c.set("a").captures.of(b)
					noted.mu.Lock()
					defer noted.mu.Unlock()
					clear(noted.keys)
				})
				return nil, nil
			})
			failed, err := c.set("a").SendBuckets(testContext(t), []shard.BucketID{b}, "b")
			if err != nil {
				t.Fatal(err)
			}
			rows, sum := c.rowsOf("a", b)
			if rows != 100 {
				t.Errorf("%d rows", rows)
			}
			wantUndone(t, c, b, failed, rows, sum)
		})
	}
}

func TestSendBuckets_aDestinationThatLostRowsGivesTheBucketBack(t *testing.T) {
	// What the destination loses after it has confirmed: the rows alone, or also the note of them.
	lose := map[string]func(*cluster, shard.BucketID) engine.Command{
		"its rows": func(_ *cluster, b shard.BucketID) engine.Command {
			return engine.Command{Function: "steal", Bucket: 1, Args: []byte{byte(b)}}
		},
		"a chunk": func(c *cluster, b shard.BucketID) engine.Command {
			row := c.set("b").BucketRow(b)
			chunk := (&chunkMaker{b: []byte{0}}).without([]byte("\x08fill00000003"))
			return engine.Command{Function: fnChunk, Args: chunkArgs(b, row.Transfer, row.Taken.Chunks, chunk)}
		},
	}
	for name, command := range lose {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 4, false, "a", "b")
			const b = 2
			c.fill(b, 100, 100)
			c.mustSend("a", "b", 1) // where the thief lives
			rows, sum := c.rowsOf("a", b)
			var once sync.Once
			c.setFault(func(req *v1.TransferRequest) (before, after error) {
				if req.GetKind() == v1.TransferKind_TRANSFER_KIND_COMMIT {
					once.Do(func() {
						cmd := command(c, b)
						if _, err := wait(testContext(t), func(done func([]byte, error)) { c.set("b").eng.Propose(cmd, done) }); err != nil {
							t.Error(err)
						}
					})
				}
				return nil, nil
			})
			failed, err := c.set("a").SendBuckets(testContext(t), []shard.BucketID{b}, "b")
			if err != nil {
				t.Fatal(err)
			}
			wantUndone(t, c, b, failed, rows, sum)
		})
	}
}

// without returns the chunk with a key that is gone.
func (c *chunkMaker) without(key []byte) []byte {
	c.gone(key)
	return c.b
}

// steal deletes a row of another bucket, which no function can but by mistake.
func steal(tx *Tx, args []byte) ([]byte, error) {
	tx.deleteRow(shard.BucketID(args[0]), []byte("\x08fill00000003"))
	return nil, nil
}

// TestSteps_readsWhatOlderVersionsLogged: they did not say what was taken.
func TestSteps_readsWhatOlderVersionsLogged(t *testing.T) {
	st := step{kind: shard.EventActivate, peer: "a", items: []stepItem{{bucket: 3, transfer: 9, taken: shard.Progress{Chunks: 1, Rows: 2, Sum: 3}}}}
	args := st.encode()
	if got, ok := decodeStep(args); !ok || got.untold || got.items[0] != st.items[0] {
		t.Errorf("%+v, %v", got, ok)
	}
	old := args[:len(args)-10]
	if got, ok := decodeStep(old); !ok || !got.untold || got.items[0].transfer != 9 {
		t.Errorf("%+v, %v", got, ok)
	}
	if _, ok := decodeStep(args[:len(args)-1]); ok {
		t.Error("half of it was read")
	}
}

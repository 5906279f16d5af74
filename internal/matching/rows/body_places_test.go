package rows

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// transaction is a Writer whose reads see the rows as they were before it.
type transaction struct {
	Writer
	before, after map[rowKey][]byte
	written       int
}

func (t *transaction) Get(space keyspace.Space, key []byte) ([]byte, bool, error) {
	value, ok := t.before[rowKey{space, string(key)}]
	return value, ok, nil
}

func (t *transaction) Put(space keyspace.Space, key, value []byte) error {
	t.after[rowKey{space, string(key)}] = bytes.Clone(value)
	t.written += len(value)
	return nil
}

func (t *transaction) Delete(space keyspace.Space, key []byte) error {
	delete(t.after, rowKey{space, string(key)})
	return nil
}

// commit applies a batch, and empties it.
func (t *transaction) commit(tb testing.TB, b *Batch) {
	if t.after == nil {
		t.after = map[rowKey][]byte{}
	}
	require.NoError(tb, (&Write{Ops: b.Args}).Apply(t))
	t.before = maps.Clone(t.after)
	*b = Batch{SeparateBodies: b.SeparateBodies}
}

func (t *transaction) body(space keyspace.Space, key []byte) []byte {
	row, _, _ := t.Get(space, key)
	body, _ := wholeBody(t, nil, space, key, row)
	return body
}

func TestLargeBody_isWrittenOnceInItsLife(t *testing.T) {
	body := make([]byte, 8<<10)
	b := &Batch{SeparateBodies: true}
	var store transaction
	for _, step := range []func(){
		func() { b.PutBody(deferred, 1, 2, body) },
		func() { b.MoveBody(deferred, inBacklog, 1, 2, body) },
		func() { b.ParkBody(inBacklog, 1, 2) },
		func() { b.KeepBody(deferred, 1, 2, nil) },
	} {
		step()
		store.commit(t, b)
	}
	require.Equal(t, body, store.body(SpaceKeptBodies, appendSeqKey(nil, 1, 2)))
	require.Less(t, store.written, len(body)+100)
}

func TestBody_survivesAnyMovesAndReplacements_andLeavesNoRow(t *testing.T) {
	const uid, seq = 1, 2
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		newBody := func() []byte { return bytes.Repeat([]byte{byte(r.IntN(200))}, SeparateBytes-1+r.IntN(3)) }
		var store transaction
		b := &Batch{SeparateBodies: r.IntN(2) == 0}
		loc := deferred
		body := newBody()
		b.PutBody(loc, uid, seq, body)
		for pass := range uint64(r.IntN(8)) {
			if r.IntN(3) == 0 {
				store.commit(t, b)
				require.Equal(t, body, store.body(loc.Space(), loc.AppendBodyKey(nil, uid, seq)), "seed %d", seed)
				b.SeparateBodies = r.IntN(4) > 0 // The next owner may not know the level yet.
			}
			switch n := r.IntN(5); {
			case n == 0:
				oldSize := len(body)
				body = newBody()
				b.ReplaceBody(loc, uid, seq, oldSize, body)
			case loc.Deferred:
				loc = Location{Priority: 1, Pass: pass + 1}
				b.MoveBody(deferred, loc, uid, seq, body)
			case n < 3:
				b.ParkBody(loc, uid, seq)
				loc = deferred
			default:
				b.MoveBody(loc, deferred, uid, seq, body)
				loc = deferred
			}
		}
		if r.IntN(2) == 0 {
			b.KeepBody(loc, uid, seq, nil)
			store.commit(t, b)
			require.Equal(t, body, store.body(SpaceKeptBodies, appendSeqKey(nil, uid, seq)), "seed %d", seed)
			b.ChangeKept(uid, &Kept{Seq: seq, BodySize: int64(len(body))}, nil)
		} else {
			b.DeleteBody(loc, uid, seq, len(body))
		}
		store.commit(t, b)
		require.Empty(t, store.after, "seed %d", seed)
	}
}

func TestFailureMessage_hasItsOwnCopyOfALargeBody(t *testing.T) {
	task := Body{Kind: "kind", Payload: make([]byte, SeparateBytes)}
	body := task.Append(nil)
	for _, cancelled := range []bool{false, true} {
		var store transaction
		b := &Batch{SeparateBodies: true}
		b.PutBody(inBacklog, 1, 2, body)
		store.commit(t, b)
		var header Batch
		if cancelled {
			b.KeepCancelled(inBacklog, 1, 2)
			b.DeleteBody(inBacklog, 1, 2, len(body))
			store.commit(t, b)
		}
		header.Begin(0, 1, 1, "")
		b.Args = header.Args
		if cancelled {
			b.PutCancellation(1, TaskStream("queue"), 3, 2, Failure{})
		} else {
			b.PutFailure(1, TaskStream("queue"), 3, inBacklog, 2, Failure{})
			b.DeleteBody(inBacklog, 1, 2, len(body))
		}
		b.Args = b.Args[header.opsAt:]
		store.commit(t, b)
		require.Len(t, store.after, 1)
		require.True(t, bytes.HasSuffix(store.body(SpaceOutbox, TaskStream("queue").messageKey(1, 3)), body))
	}
}

package storage

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// inTx runs fn as a write function of a storage from openScript.
func inTx(t *testing.T, s *Storage, count uint32, b shard.BucketID, fn func(*Tx) error) error {
	s.writes["test"] = writeFunc{call: func(tx *Tx, _ []byte) ([]byte, error) { return nil, fn(tx) }}
	_, err := s.write(t.Context(), count, b, "test", nil)
	return err
}

func splitOneRow(t *testing.T, s *Storage) {
	_, err := s.system(t.Context(), fnSplitStep, splitStep{first: 1, buckets: 1, rows: 1, bytes: 1}.encode())
	require.NoError(t, err)
}

func TestTx_seesItsOwnWritesBeforeAndDuringASplit(t *testing.T) {
	s, _ := openScript(t, modelCount)
	require.NoError(t, s.Bootstrap(t.Context()))
	random, want := rand.New(rand.NewPCG(1, 2)), map[byte]byte{}
	key := func() byte { return byte(random.IntN(16)) }
	step := func(tx *Tx) {
		switch a, b := key(), key(); random.IntN(12) {
		case 0:
			require.NoError(t, tx.DeleteRange(SpaceKV, []byte{a}, []byte{b}))
			maps.DeleteFunc(want, func(k, _ byte) bool { return a <= k && k < b })
		case 1, 2:
			require.NoError(t, tx.Delete(SpaceKV, []byte{a}))
			delete(want, a)
		default:
			require.NoError(t, tx.Put(SpaceKV, 2*uint32(a), []byte{a}, []byte{b}))
			want[a] = b
		}
		from, to, reverse, limit := key()/2, key()+1, key() < 8, int(key())+1
		var got, expected []string
		for k := from; k < to; k++ {
			value, ok, err := tx.Get(SpaceKV, []byte{k})
			v, exists := want[k]
			require.True(t, err == nil && ok == exists && (!ok || value[0] == v), "key %d", k)
			if ok {
				expected = append(expected, fmt.Sprint(k, v))
			}
		}
		if reverse {
			slices.Reverse(expected)
		}
		require.NoError(t, tx.Scan(SpaceKV, []byte{from}, []byte{to}, reverse, func(k, v []byte) bool {
			got = append(got, fmt.Sprint(k[0], v[0]))
			return len(got) < limit
		}))
		require.Equal(t, expected[:min(limit, len(expected))], got)
	}
	for round := range 200 {
		if round == 50 {
			require.NoError(t, errors.Join(s.HoldMoves(t.Context(), modelCount), s.BeginSplit(t.Context(), modelCount)))
		} else if round > 50 && round%10 == 0 {
			splitOneRow(t, s)
		}
		require.NoError(t, inTx(t, s, modelCount, 1, func(tx *Tx) error {
			tx.SeeOwnWrites()
			for range 8 {
				step(tx)
			}
			return nil
		}))
	}
}

func TestSplit_bothHalvesInheritTheRowsOfTheWholeBucket(t *testing.T) {
	s, _ := openScript(t, modelCount)
	put := func(tx *Tx) error {
		return errors.Join(tx.PutInherited([]byte("a"), []byte("a")), tx.PutInherited([]byte("b"), []byte("b")))
	}
	check := func(tx *Tx) error {
		for _, key := range []string{"a", "b"} {
			if value, _, err := tx.Inherited([]byte(key)); string(value) != key {
				return fmt.Errorf("bucket %d has %q for %s: %v", tx.Bucket(), value, key, err)
			}
		}
		return nil
	}
	require.NoError(t, errors.Join(s.Bootstrap(t.Context()), inTx(t, s, 2, 1, put), s.HoldMoves(t.Context(), 2), s.BeginSplit(t.Context(), 2)))
	for range 4 {
		require.NoError(t, errors.Join(inTx(t, s, 2, 1, check), inTx(t, s, 4, 1, check), inTx(t, s, 4, 3, check)))
		require.ErrorIs(t, inTx(t, s, 2, 1, put), shard.SplitIsInProgress)
		require.ErrorIs(t, inTx(t, s, 4, 3, put), shard.SplitIsInProgress)
		splitOneRow(t, s)
	}
	finish(t, s, t.Context())
	require.NoError(t, errors.Join(inTx(t, s, 4, 1, check), inTx(t, s, 4, 3, check), inTx(t, s, 4, 1, put)))
	// The next split begins only if the copies have hashes of their own buckets.
	require.NoError(t, errors.Join(s.HoldMoves(t.Context(), 4), s.BeginSplit(t.Context(), 4), inTx(t, s, 8, 7, check)))
}

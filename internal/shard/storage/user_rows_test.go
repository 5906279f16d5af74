package storage

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

const sharedSpace = keyspace.Results

// putPartition writes a meta row, and two rows in sharedSpace.
func putPartition(tx *Tx, hash uint32, uid string) error {
	return errors.Join(
		tx.Put(keyspace.Meta, hash, []byte(uid[7:]+uid), []byte("\x07"+uid)),
		tx.Put(sharedSpace, hash, []byte(uid), []byte("task")),
		tx.Put(sharedSpace, hash, []byte(uid+"\xff"), []byte("task")))
}

// sharedKeys returns up to limit keys of sharedSpace.
func sharedKeys(t *testing.T, x *rows, from, to []byte, reverse bool, limit int) []string {
	keys := []string{}
	require.NoError(t, x.Scan(sharedSpace, from, to, reverse, func(key, _ []byte) bool {
		keys = append(keys, string(key))
		return len(keys) < limit
	}))
	return keys
}

// userModel compares a UserTx with a set that has only the user's keys.
type userModel struct {
	t      *testing.T
	random *rand.Rand
	// taskKeys may be chosen like userKeys.
	userKeys, taskKeys []string
	stored             map[string]bool
}

func (m *userModel) key() []byte {
	all := slices.Concat(m.userKeys, m.taskKeys)
	return []byte(all[m.random.IntN(len(all))])
}

// span returns random bounds, and the stored keys between them.
func (m *userModel) span() (from, to []byte, keys []string) {
	if m.random.IntN(3) > 0 {
		from = m.key()
	}
	if m.random.IntN(3) > 0 {
		to = m.key()
	}
	keys = []string{}
	for _, k := range slices.Sorted(maps.Keys(m.stored)) {
		if string(from) <= k && (to == nil || k < string(to)) {
			keys = append(keys, k)
		}
	}
	return from, to, keys
}

func (m *userModel) write(tx UserTx, hash uint32) {
	key := m.key()
	switch op := m.random.IntN(8); {
	case op == 0:
		from, to, keys := m.span()
		require.NoError(m.t, tx.DeleteRange(sharedSpace, from, to))
		for _, k := range keys {
			delete(m.stored, k)
		}
	case op == 1:
		require.NoError(m.t, tx.Delete(sharedSpace, key))
		delete(m.stored, string(key))
	case slices.Contains(m.taskKeys, string(key)):
		require.ErrorIs(m.t, tx.Put(sharedSpace, hash, key, nil), shard.InvalidArguments)
	default:
		require.NoError(m.t, tx.Put(sharedSpace, hash, key, nil))
		m.stored[string(key)] = true
	}
}

func (m *userModel) read(x *rows) {
	key := m.key()
	_, found, err := x.Get(sharedSpace, key)
	require.NoError(m.t, err)
	require.Equal(m.t, m.stored[string(key)], found, "%q", key)
	from, to, want := m.span()
	reverse := m.random.IntN(2) == 0
	if reverse {
		slices.Reverse(want)
	}
	limit := 1 + m.random.IntN(8)
	require.Equal(m.t, want[:min(limit, len(want))], sharedKeys(m.t, x, from, to, reverse, limit))
}

func TestForUser_neverSeesOrChangesATasksRowBeforeAndDuringASplit(t *testing.T) {
	uids := []string{"aaaaaaaa", "aaaaaaab", "ccccccc\xff", "eeeeeeea", strings.Repeat("\xff", 8)}
	for _, hash := range []uint32{0, modelCount} { // of the lower and the upper half
		ctx := t.Context()
		s, _ := openScript(t, modelCount)
		require.NoError(t, errors.Join(s.Bootstrap(ctx), s.RaiseLevel(ctx, feature.Fifth)))
		m := userModel{t: t, random: rand.New(rand.NewPCG(1, uint64(hash))), stored: map[string]bool{},
			userKeys: []string{"", "aaaaaaa", "aaaaaaac", "b", "ccccccc\xfe\xff", "ccccccd", "ccccccd\x00", "z", "\xff\xff"}}
		for i, uid := range uids {
			require.NoError(t, inTx(t, s, modelCount, 1, func(tx *Tx) error { return putPartition(tx, uint32(i)*modelCount, uid) }))
			m.taskKeys = append(m.taskKeys, uid, uid+"\xff")
		}
		for round := range 200 {
			count := uint32(modelCount)
			switch {
			case round == 50:
				require.NoError(t, errors.Join(s.HoldMoves(ctx, count), s.BeginSplit(ctx, count)))
			case round > 50 && round%10 == 0:
				splitOneRow(t, s)
			case round > 50 && round%2 == 1:
				count *= 2
			}
			bucket := shard.BucketOf(hash, count)
			require.NoError(t, inTx(t, s, count, bucket, func(tx *Tx) error {
				user := tx.ForUser()
				for range 4 {
					m.write(user, hash)
					m.read(&user.rows)
				}
				return nil
			}))
			require.NoError(t, s.view(ctx, count, bucket, func(v *View) error {
				m.read(&v.ForUser().rows)
				return nil
			}))
			require.NoError(t, s.View(ctx, 1, func(v *View) error {
				want := slices.AppendSeq(slices.Clone(m.taskKeys), maps.Keys(m.stored))
				slices.Sort(want)
				require.Equal(t, want, sharedKeys(t, &v.rows, nil, nil, false, 100))
				return nil
			}))
		}
	}
}

func TestForUser_hidesFromThePlaceOfLevelFiveInTheLog(t *testing.T) {
	ctx := testContext(t)
	reg := NewRegistry()
	reg.Register("fill", func(tx *Tx, _ []byte) ([]byte, error) {
		return nil, errors.Join(putPartition(tx, 0, "aaaaaaaa"), tx.Put(sharedSpace, 0, []byte("own"), nil),
			tx.Put(FirstUserSpace, 0, []byte("aaaaaaaa"), nil), tx.Put(FirstUserSpace, 0, []byte("own"), nil))
	})
	// It first meets the shared space inside a scan, as a function with an index does.
	reg.Register("empty", func(tx *Tx, _ []byte) (seen []byte, err error) {
		user := tx.ForUser()
		var failed error
		err = user.Scan(FirstUserSpace, nil, nil, false, func(key, _ []byte) bool {
			var found bool
			if _, found, failed = user.Get(sharedSpace, key); found {
				seen = append(seen, key...)
			}
			return failed == nil
		})
		return seen, errors.Join(err, failed, user.DeleteRange(sharedSpace, nil, nil))
	})
	s := bootstrapped(t, reg)
	for _, test := range []struct {
		level feature.Level
		seen  string
		left  int
	}{{feature.Fourth, "aaaaaaaaown", 0}, {feature.Fifth, "own", 2}} {
		_, err := s.Write(ctx, 1, "fill", nil)
		require.NoError(t, err)
		require.NoError(t, s.RaiseLevel(ctx, test.level))
		seen, err := s.Write(ctx, 1, "empty", nil)
		require.NoError(t, err)
		require.Equal(t, test.seen, string(seen))
		require.NoError(t, s.View(ctx, 1, func(v *View) error {
			require.Len(t, sharedKeys(t, &v.rows, nil, nil, false, 100), test.left)
			return nil
		}))
	}
}

func TestPut_limitsOnlyAUsersRowsInASharedSpaceFromLevelFive(t *testing.T) {
	s, _ := openScript(t, modelCount)
	value := make([]byte, maxValue+1)
	ofTask := func(tx *Tx) error { return tx.Put(sharedSpace, 0, nil, value) }
	ofUser := func(tx *Tx) error { return tx.ForUser().Put(sharedSpace, 0, nil, value) }
	require.NoError(t, errors.Join(s.Bootstrap(t.Context()), s.RaiseLevel(t.Context(), feature.Fourth)))
	require.ErrorIs(t, inTx(t, s, modelCount, 1, ofTask), shard.ArgumentsTooLarge)
	require.NoError(t, s.RaiseLevel(t.Context(), feature.Fifth))
	require.ErrorIs(t, inTx(t, s, modelCount, 1, ofUser), shard.ArgumentsTooLarge)
	require.NoError(t, inTx(t, s, modelCount, 1, ofTask))
}

package record

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func listOf(rows map[string]string) (list []byte) {
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		list = Record{[]byte(key), []byte(rows[key])}.Append(list)
	}
	return list
}

func TestApply_undoesAnySeriesOfDiffs(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		rows := map[string]string{}
		var versions, changes [][]byte
		for range 1 + rnd.IntN(6) {
			for range rnd.IntN(20) {
				if key := "\x00\x00\x00\x01\x08" + "abcdefghij"[:rnd.IntN(11)]; rnd.IntN(3) == 0 {
					delete(rows, key)
				} else {
					rows[key] = "hash" + "xyz"[rnd.IntN(4):]
				}
			}
			if versions = append(versions, listOf(rows)); len(versions) > 1 {
				diff, err := Diff(versions[len(versions)-2], listOf(rows))
				require.NoError(t, err)
				changes = append(changes, diff)
			}
		}
		got, err := Apply(versions[0], changes...)
		require.NoError(t, err)
		require.Equal(t, string(listOf(rows)), string(got), "seed %d", seed)
	}
}

func TestCut_tellsAnIncompleteRecordFromAMalformedOne(t *testing.T) {
	whole := Record{[]byte("\x00\x00\x00\x07\x08key"), []byte("\x00\x00\x00\x09value")}.Append(nil)
	require.Equal(t, "\x08\x00\x00\x00\x07\x08key\x09\x00\x00\x00\x09value", string(whole), "the format is stored")
	for n := range whole {
		_, _, err := Cut(whole[:n])
		require.ErrorIs(t, err, ErrShort, n)
	}
	for _, bad := range []string{"\x02ab\x00", "\x05abcde\x01x", "\xff\xff\xff\xff\x7f"} {
		_, _, err := Cut([]byte(bad))
		require.ErrorIs(t, err, ErrInvalid, "%q", bad)
	}
}

func FuzzApply(f *testing.F) {
	f.Add([]byte("\x05aaaaa\x04hash"), []byte("\x05aaaaa\x00\x05bbbbb\x05hash1"))
	f.Fuzz(func(t *testing.T, rows, changes []byte) {
		if got, err := Apply(rows, changes); err == nil && len(changes) > 0 {
			require.NoError(t, Each(got, func(r Record) error {
				r.Row()
				return nil
			}))
		}
	})
}

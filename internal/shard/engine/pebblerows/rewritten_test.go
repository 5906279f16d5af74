package pebblerows

import (
	"errors"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func newTestTx(t *testing.T) (db *pebble.DB, tx *Tx, commits *int) {
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	commits = new(int)
	tx = new(NewTx(db, func() error {
		defer tx.Batch.Reset()
		*commits++
		return tx.Batch.Commit(pebble.NoSync)
	}))
	return db, tx, commits
}

func putText(tx *Tx, key, value string) {
	k, v := tx.Put(len(key), len(value))
	copy(k, key)
	copy(v, value)
}

func TestTx_readsWhatTheCommandsBeforeItLeft(t *testing.T) {
	db, tx, _ := newTestTx(t)
	random := rand.New(rand.NewPCG(1, 2))
	rows := map[string]string{}
	for command := range 5000 {
		tx.Mark()
		next := maps.Clone(rows)
		for range random.IntN(8) {
			key := []string{"a", "b", "cc"}[random.IntN(3)]
			switch n := random.IntN(100); {
			case n < 45:
				got, ok, err := tx.Get([]byte(key))
				want, there := rows[key]
				require.Equal(t, []any{want, there, nil}, []any{string(got), ok, err}, "command %d", command)
			case n < 90:
				next[key] = strings.Repeat(strconv.Itoa(command), []int{0, 1, 1, 2, 1000}[n%5])
				putText(tx, key, next[key])
			case n < 96:
				copy(tx.Delete(len(key)), key)
				delete(next, key)
			case n < 98:
				tx.DeleteRange([]byte(key), []byte(key+"z"))
				delete(next, key)
			case !tx.wrote(): // as a table is ingested
				require.NoError(t, tx.Flush())
				require.NoError(t, tx.Guard(func() error { return db.Set([]byte(key), []byte("table"), nil) }))
				rows[key], next[key] = "table", "table"
			}
		}
		failed := random.IntN(10) == 0
		require.NoError(t, tx.End(failed))
		if !failed {
			rows = next
		}
	}
}

func TestTx_commandsThatRewriteTheirRowsShareABatch(t *testing.T) {
	_, tx, commits := newTestTx(t)
	for command := range 100 {
		key := strconv.Itoa(command % 4)
		tx.Mark()
		_, _, err := tx.Get([]byte(key))
		putText(tx, key, "row")
		require.NoError(t, errors.Join(err, tx.End(false)))
	}
	require.Equal(t, 3, *commits)
}

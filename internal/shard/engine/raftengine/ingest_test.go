package raftengine

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// loader is a book that takes tables. It proposes them with one row each, and remembers the rows' names.
type loader struct {
	book
	names []string
}

func (l *loader) Apply(tx engine.Tx, cmd *engine.Command) ([]byte, error) {
	switch cmd.Function {
	case "table":
		return nil, tx.Ingest()
	case "wipe", "add":
		tx.ExpectTables()
	}
	return l.book.Apply(tx, cmd)
}

func (l *loader) load(t *testing.T, e *Engine) {
	name, value := fmt.Sprintf("table%06d", len(l.names)), make([]byte, minIngestBytes)
	rand.Read(value)
	table, err := e.MakeTable(func(yield func(k, v []byte) bool) { yield(rowKey(name), value) })
	require.NoError(t, err)
	done := make(chan error, 1)
	e.Propose(engine.Command{Function: "table", Args: table, Label: []byte{1}}, func(_ []byte, err error) { done <- err })
	require.NoError(t, <-done)
	require.NoError(t, e.View(testContext(t), func(r engine.Reader) error {
		got, _, err := r.Get(rowKey(name))
		require.True(t, bytes.Equal(value, got), "the row of the table differs")
		return err
	}))
	l.names = append(l.names, name)
}

// ingest loads tables until one is linked.
func (l *loader) ingest(t *testing.T, e *Engine) {
	before := e.Ingested()
	await.True(t, "a table is ingested", func() bool {
		l.load(t, e)
		return e.Ingested() > before
	})
}

func TestIngest_aReplayEndsWithTheSameRows(t *testing.T) {
	for _, lost := range []string{"nothing", rowsDir} {
		t.Run(lost+" lost", func(t *testing.T) {
			l := new(loader)
			e := mustOpen(t, Options{Dir: t.TempDir(), Machine: l})
			l.ingest(t, e)
			l.ingest(t, e)
			mustCall(t, e, "wipe", "")
			l.names = nil
			l.ingest(t, e)
			mustClose(t, e)
			require.NoError(t, os.RemoveAll(filepath.Join(e.dir, lost)))
			require.NoError(t, os.WriteFile(filepath.Join(e.dir, ingestName), nil, 0o600))
			e = mustOpen(t, Options{Dir: e.dir, Machine: l})
			l.ingest(t, e)
			_, names := contents(t, e)
			require.Equal(t, l.names, names)
			require.NoFileExists(t, filepath.Join(e.dir, ingestName))
		})
	}
}

func TestIngest_aTableIsNeverDurableBeforeItIsExpected(t *testing.T) {
	l := new(loader)
	e := mustOpen(t, Options{Dir: t.TempDir(), Machine: l})
	mustCall(t, e, "add", "expected")
	expected := e.Status().Applied
	l.ingest(t, e)
	// The engine ends without a flush, as in a crash.
	e.closing.Store(true)
	require.NoError(t, e.stopRaft(testContext(t)))
	closeAnyhow(t, e)
	require.GreaterOrEqual(t, readPosition(t, filepath.Join(e.dir, rowsDir)).index, expected)
	count, names := contents(t, mustOpen(t, Options{Dir: e.dir, Machine: l}))
	require.Equal(t, uint64(1), count)
	require.Equal(t, append([]string{"expected"}, l.names...), names)
}

func TestIngest_writesRowsWhereItCannotLink(t *testing.T) {
	for _, o := range []Options{{Memory: true}, {Dir: t.TempDir(), fs: vfs.NewMem()}} {
		l := new(loader)
		o.Machine = l
		e := mustOpen(t, o)
		l.load(t, e)
		require.Zero(t, e.Ingested())
	}
}

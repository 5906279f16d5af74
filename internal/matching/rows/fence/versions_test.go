package fence

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// A member stops at a command that it finds in the log and does not know, so none may get there by mistake.
func TestFunctions_refuse_arguments_of_another_version_before_they_are_logged(t *testing.T) {
	w := &writes{TB: t, r: newStore(t, registry()), id: routing.Root("n", "q")}
	w.take()
	newer := func(args []byte) []byte { args[0] = rows.ArchiveVersion + 1; return args }
	var b rows.Batch
	b.Begin(w.id.Hash(), w.m.UID, w.m.RangeID, w.id.Key())
	w.m.Batch = 1
	b.Seal(&w.m)
	for _, fn := range []string{fnTake, Write, fnDrop, fanout.FnQueueCreate, fanout.FnQueueCreateWithin, fanout.FnQueueSwap, fanout.FnQueueDelete, fanout.FnStickyUse, fanout.FnStickyUseWithin, fanout.FnStickyForget} {
		args := newer(fanout.QueueArgs(1, []byte("key"), nil))
		_, err := w.call(fn, args)
		require.ErrorIs(t, err, shard.InvalidArguments, fn)
		require.ErrorContains(t, err, "version", fn)
		for _, nonsense := range []string{"", "\x01", "\x02", "nonsense"} {
			_, err := w.call(fn, []byte(nonsense))
			require.Error(t, err, fn)
		}
	}
	withMeta := append([]byte(nil), b.Args...)
	withMeta[len(withMeta)-len(w.m.Append(nil))] = rows.MetaVersion + 1
	_, err := w.call(Write, withMeta)
	require.ErrorIs(t, err, shard.InvalidArguments, "a meta row of another version")

	_, err = w.call(Write, b.Args)
	require.NoError(t, err, "the store goes on")
}

// Members with a newer program can read the row, and go on.
func TestFunctions_stop_a_member_at_a_partition_of_another_version(t *testing.T) {
	for name, call := range map[string]func(w *writes) error{
		fnTake: func(w *writes) error { _, err := w.call(fnTake, takeArgs(w.id.Hash(), 7, w.id.Key())); return err },
		Write:  func(w *writes) error { return w.write(1) },
	} {
		t.Run(name, func(t *testing.T) {
			reg := storage.NewRegistry()
			Register(reg, func([]byte) {})
			reg.Register("upgrade", func(tx *storage.Tx, key []byte) ([]byte, error) {
				m := rows.NewMeta(7)
				row := m.Append(nil)
				row[0] = rows.MetaVersion + 1
				return nil, tx.Put(rows.SpaceMeta, 0, key, row)
			})
			w := &writes{TB: t, r: newStore(t, reg), id: routing.Root("n", "q")}
			w.take()
			_, err := w.call("upgrade", []byte(w.id.Key()))
			require.NoError(t, err)
			err = call(w)
			require.ErrorIs(t, err, shard.StoreFailed)
			require.ErrorContains(t, err, "use the one that wrote it")
		})
	}
}

// Members with different programs do the same with the same command. A new form of the row belongs to a new
// WriteVersion, which older members do not carry out.
func TestTake_makes_the_row_that_belongs_to_its_version(t *testing.T) {
	w := &writes{TB: t, r: newStore(t, registry()), id: routing.Root("n", "q")}
	row, err := w.call(fnTake, takeArgs(w.id.Hash(), 7, w.id.Key()))
	require.NoError(t, err)
	require.Equal(t, "2: 03000000000000000700000000000000010000000000000000010000000000", fmt.Sprintf("%d: %x", rows.WriteVersion, row))
}

package storage

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

func valuesOfCut(t *testing.T, s *Storage, id uint64) (values []string) {
	t.Helper()
	for from := record.Start(1); from != nil; {
		rows, next, err := s.ReadCut(id, from, record.Start(testBuckets+1))
		require.NoError(t, err)
		require.NoError(t, record.Each(rows, func(r record.Record) error {
			_, _, value := r.Row()
			values = append(values, string(value))
			return nil
		}))
		from = next
	}
	return values
}

func TestCut_keepsItsRowsWhileHeldWritesGoOnInOrder(t *testing.T) {
	ctx, s := testContext(t), bootstrapped(t, NewRegistry())
	large := string(make([]byte, 2*cutPage))
	for b, value := range []string{"before", large, "last"} {
		_, err := s.Write(ctx, shard.BucketID(b+1), KVPut, KVPutArgs(0, []byte("k"), []byte(value)))
		require.NoError(t, err)
	}
	release := s.cuts.gate.hold(s.eng) // A slow machine must not let the hold of the cut run out.
	_, err := s.BeginCut(ctx, 1, MaxCutHold)
	require.NoError(t, err)
	var writes sync.WaitGroup
	write := func(from, to int) {
		for i := from; i < to; i++ {
			writes.Add(1)
			s.WriteAsync(1, KVPut, KVPutArgs(0, []byte("k"), fmt.Append(nil, i)), func(_ []byte, err error) {
				assert.NoError(t, err)
				writes.Done()
			})
		}
	}
	write(0, 100)
	require.NoError(t, s.ConfirmCut(ctx, 1))
	go release()
	write(100, 200)
	writes.Wait()

	assert.Equal(t, []string{"before", large, "last"}, valuesOfCut(t, s, 1))
	_, err = s.BeginCut(ctx, 2, 0)
	require.NoError(t, err)
	assert.Equal(t, "199", valuesOfCut(t, s, 2)[0])

	s.EndCut(1)
	_, _, err = s.ReadCut(1, nil, nil)
	assert.ErrorIs(t, err, errNoCut)
	assert.NoError(t, s.Close(ctx), "a cut that is left does not hold it up")
}

func TestCut_isNotConfirmedAfterAWrite(t *testing.T) {
	ctx, s := testContext(t), bootstrapped(t, NewRegistry())
	for id := range uint64(2) {
		_, err := s.BeginCut(ctx, id, time.Millisecond)
		require.NoError(t, err)
	}
	require.NoError(t, s.ConfirmCut(ctx, 0), "another cut changes nothing")
	_, err := s.Write(ctx, 1, KVPut, KVPutArgs(0, nil, nil))
	require.NoError(t, err)
	assert.ErrorIs(t, s.ConfirmCut(ctx, 1), shard.OutOfSync)
}

func TestSetRestore_admitsOnlyItsOwnWritesAcrossRestartsAndLateRequests(t *testing.T) {
	ctx, dir := testContext(t), t.TempDir()
	registry := func() *Registry {
		r := NewRegistry()
		r.RegisterRestore("attempt", func(tx *Tx, _ []byte) ([]byte, error) { return fmt.Append(nil, RestoreOf(tx)), nil }, nil)
		return r
	}
	s := mustOpen(t, dir, registry())
	require.NoError(t, s.Bootstrap(ctx))
	require.Error(t, s.SetRestore(ctx, 1, false), "below its feature level")
	require.NoError(t, s.RaiseLevel(ctx, feature.Newest))
	for i, step := range []struct {
		attempt uint64
		open    bool
		want    string
	}{{5, false, "5"}, {4, true, "5"}, {6, false, "6"}, {5, false, "6"}, {6, true, "0"}, {6, false, "0"}} {
		require.NoError(t, s.SetRestore(ctx, step.attempt, step.open))
		if i == 1 {
			require.NoError(t, s.Close(ctx))
			s = mustOpen(t, dir, registry())
		}
		got, err := s.Write(ctx, 1, "attempt", nil)
		require.NoError(t, err)
		assert.Equal(t, step.want, string(got), i)
		_, err = s.Write(ctx, 1, KVPut, KVPutArgs(0, nil, nil))
		assert.Equal(t, step.want != "0", err == ErrRestoring, "step %d: %v", i, err)
	}
}

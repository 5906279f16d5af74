package keys

import (
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestLookups_unknownKeysShareOneFreshRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var reads, answered atomic.Int32
		l := newLookups()
		go l.serve(t.Context(), func() error {
			if reads.Add(1) > 2 {
				return errors.New("the store is gone")
			}
			return nil
		})
		synctest.Wait()
		begin := time.Now()
		var calls sync.WaitGroup
		for i := range 2 * maxLookups {
			calls.Go(func() {
				if l.wait(t.Context(), strconv.Itoa(i)) {
					answered.Add(1)
				}
			})
			synctest.Wait()
		}
		calls.Wait()
		require.Equal(t, readPause, time.Since(begin))
		require.EqualValues(t, 2, reads.Load())
		require.EqualValues(t, maxLookups, answered.Load())
		require.True(t, l.wait(t.Context(), "0"), "it needs no second read")
		require.False(t, l.wait(t.Context(), "new"), "a failed read proves nothing")
	})
}

func TestLookups_askAgainAfterARestore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var reads atomic.Int32
		l := newLookups()
		go l.serve(t.Context(), func() error {
			reads.Add(1)
			return nil
		})
		synctest.Wait()
		require.True(t, l.wait(t.Context(), "before"))
		var during sync.WaitGroup
		during.Go(func() { l.wait(t.Context(), "during") })
		synctest.Wait()
		l.forget()
		during.Wait()
		for _, id := range []string{"before", "during"} {
			was := reads.Load()
			require.True(t, l.wait(t.Context(), id))
			require.Greater(t, reads.Load(), was, id)
		}
	})
}

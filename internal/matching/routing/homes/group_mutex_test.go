package homes

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestGroupMutex_letsKindsTakeTurns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var lock GroupMutex[StrayWork]
		var inside [2]atomic.Int32
		leave := make(chan struct{})
		impatient, giveUp := context.WithCancel(t.Context())
		enter := func(ctx context.Context, kind StrayWork) {
			go func() {
				_ = lock.Do(ctx, kind, func() error { inside[kind].Add(1); <-leave; inside[kind].Add(-1); return nil })
			}()
			synctest.Wait()
		}
		for _, kind := range []StrayWork{Accepting, Accepting, Answering, Accepting, Answering} {
			enter(t.Context(), kind)
		}
		enter(impatient, Answering)
		giveUp()
		for _, want := range [][2]int32{{2, 0}, {1, 0}, {0, 2}, {0, 1}, {1, 0}} {
			synctest.Wait()
			require.Equal(t, want, [2]int32{inside[Accepting].Load(), inside[Answering].Load()})
			leave <- struct{}{}
		}
	})
}

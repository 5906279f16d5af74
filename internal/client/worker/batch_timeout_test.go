package worker

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestPausableDeadline_endsLikeADeadlineOnceItHasResumed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newPausableDeadline(t.Context(), time.Now().Add(time.Second))
		defer d.release()
		derived, cancel := context.WithCancel(d)
		defer cancel()
		require.True(t, d.pause())
		time.Sleep(time.Hour)
		require.NoError(t, derived.Err())

		end := time.Now().Add(time.Second)
		d.resume(end)
		for _, ctx := range []context.Context{d, derived} {
			<-ctx.Done()
			deadline, _ := ctx.Deadline()
			require.Equal(t, []time.Time{end, end}, []time.Time{deadline, time.Now()})
			require.Equal(t, context.DeadlineExceeded, ctx.Err())
			require.Equal(t, taskerr.ErrAttemptTimedOut, context.Cause(ctx))
		}
		require.False(t, d.pause())
	})
}

func TestPausableDeadline_endsWithItsParentDuringAPause(t *testing.T) {
	parent, cancel := context.WithCancelCause(t.Context())
	d := newPausableDeadline(parent, time.Now().Add(time.Hour))
	defer d.release()
	require.True(t, d.pause())
	cause := errors.New("cancelled")
	cancel(cause)
	<-d.Done()
	require.Equal(t, context.Canceled, d.Err())
	require.Equal(t, cause, context.Cause(d))
}

package trend

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestRecorder_waitsForTheReportsOfATickAfterAPause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var paused atomic.Int64
		time.AfterFunc(time.Second, func() { paused.Store(int64(9 * time.Second)) })
		var asked, entered time.Time
		New(Options{
			Queues: 1,
			Logger: slog.New(slog.DiscardHandler),
			Clock:  &clustertime.Clock{Machine: func() time.Time { return time.Now().Add(time.Duration(paused.Load())) }},
			Ask:    func() { asked = time.Now() },
			OwnsHome: func() bool {
				entered = time.Now()
				cancel()
				return true
			},
		}).Run(ctx)
		require.Equal(t, enterAfter, entered.Sub(asked))
	})
}

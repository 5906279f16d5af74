package backup

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestReady_advisesARestoreOnlyWhileTheStoreIsSeenEmpty(t *testing.T) {
	x := newTarget(t)
	x.empty.Store(true)
	require.Equal(t, errUnread, x.Ready())

	await.True(t, "the store is seen empty", func() bool { return !x.hasRows(t.Context()) && x.AwaitsRestore() })
	require.Equal(t, errWaiting, x.Ready())

	unanswered, cancel := context.WithCancel(t.Context())
	cancel()
	require.False(t, x.hasRows(unanswered))
	require.Equal(t, errUnread, x.Ready())
}

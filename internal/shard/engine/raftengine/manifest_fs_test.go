package raftengine

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestView_endsWhileASyncOfTheManifestHangs(t *testing.T) {
	var stall, stalled, ended atomic.Bool
	resume := make(chan struct{})
	disk := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if stall.Load() && op.Kind == errorfs.OpFileSync && strings.Contains(op.Path, "MANIFEST") {
			stalled.Store(true)
			<-resume
		}
		return nil
	}))
	e := mustOpen(t, Options{Dir: t.TempDir(), BucketCount: 4}.WithFS(disk))
	defer close(resume)
	mustCall(t, e, "put", "a")
	stall.Store(true)
	_, err := e.rows.Load().db.AsyncFlush()
	require.NoError(t, err)
	await.True(t, "the sync hangs", stalled.Load)

	go func() { ended.Store(e.View(t.Context(), func(engine.Reader) error { return nil }) == nil) }()
	await.True(t, "the view has ended", ended.Load)
}

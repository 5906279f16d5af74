//go:build !windows

package servercmd

import (
	"context"
	"os"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// parent is read as early as possible: once it has ended, nothing tells which process it was.
var parent = os.Getppid()

// awaitParent returns nil when the process that started this one has ended, however it did: this one then gets another
// parent. Linux's PR_SET_PDEATHSIG would not do, because it also fires when only the thread that started this one ends.
func awaitParent(ctx context.Context) error {
	for os.Getppid() == parent {
		if !pace.Sleep(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

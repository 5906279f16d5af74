package main

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// marginGB is for what a server writes between the last look and its end.
const marginGB = 1

// whileDiskHasRoom returns a context that ends before dir has less than keepGB free.
func whileDiskHasRoom(ctx context.Context, dir string, keepGB float64) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			var disk unix.Statfs_t
			if err := unix.Statfs(dir, &disk); err != nil {
				cancel(fmt.Errorf("read the free space of %s: %w", dir, err))
			} else if free := float64(disk.Bavail) * float64(disk.Bsize) / (1 << 30); free < keepGB+marginGB {
				cancel(fmt.Errorf("stopped, because %s has only %.1f GB free and %g GB must stay free: make room, or choose another --dir", dir, free, keepGB))
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

package shard

import "context"

type lowPriorityKey struct{}

// LowPriority marks reads that come by the thousand and whose callers expect to wait. They get only a part of another member's
// views, so that other reads do not queue behind them. Such a view must not open another.
func LowPriority(ctx context.Context) context.Context {
	return context.WithValue(ctx, lowPriorityKey{}, true)
}

// IsLowPriority reports whether ctx comes from LowPriority.
func IsLowPriority(ctx context.Context) bool { return ctx.Value(lowPriorityKey{}) != nil }

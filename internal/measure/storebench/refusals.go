package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// counting is a storage that counts the tries that it refuses.
type counting struct {
	*storage.Storage
	n *refusals
}

// refusals counts refused tries by their call.
type refusals struct {
	mu    sync.Mutex
	calls map[string]int
	first time.Time // of the first refusal among calls
}

func (n *refusals) saw(args []byte, err error) {
	if errors.Is(err, shard.TransferIsInProgress) || errors.Is(err, shard.WrongBucket) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if len(n.calls) == 0 {
			n.first = time.Now()
		}
		n.calls[string(args[:min(len(args), 32)])]++
	}
}

// since returns when the first try was refused, or otherwise if none was.
func (n *refusals) since(otherwise time.Time) time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.calls) == 0 {
		return otherwise
	}
	return n.first
}

// take returns how many calls were refused at least once, how many tries that were in all, and the
// most of one, and begins anew.
func (n *refusals) take() (calls, tries, most int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, k := range n.calls {
		tries += k
		most = max(most, k)
	}
	calls = len(n.calls)
	n.calls = map[string]int{}
	return calls, tries, most
}

// WriteAsync counts.
func (c counting) WriteAsync(b shard.BucketID, fn string, args []byte, done func([]byte, error)) {
	c.Storage.WriteAsync(b, fn, args, func(result []byte, err error) {
		c.n.saw(args, err)
		done(result, err)
	})
}

// Write counts.
func (c counting) Write(ctx context.Context, b shard.BucketID, fn string, args []byte) ([]byte, error) {
	result, err := c.Storage.Write(ctx, b, fn, args)
	c.n.saw(args, err)
	return result, err
}

package background

import (
	"context"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Partition is a partition in memory. All methods may be called from any goroutine. Those that hand it a request return
// ErrUnloaded if it has left memory before it took the request.
type Partition interface {
	ID() routing.Partition
	// UID is the prefix of its rows.
	UID() uint64
	// Settings and Counts are those of its queue, as far as it knows them. A sticky queue has no counts.
	Settings() *partition.Settings
	Counts() *v1.PartitionCounts
	// Clock relates the partition's own times to a moment of the wall clock.
	Clock(now int64) search.Clock
	// Time reads its own clock, which stands still while the queue is frozen.
	Time() int64

	// Do waits for the answer to a client's request. If the caller leaves early, the request is still carried out.
	Do(ctx context.Context, r partition.AnyRequest) error
	// Request is like Do, but does not count as use and is never refused because of load. So after an error the
	// partition is leaving memory, and no caller has to go on without knowing the outcome.
	Request(r partition.AnyRequest) error
	// Post hands over an event. It never blocks or refuses.
	Post(partition.Event)
	// View and Lookup are for the functions of the same names.
	View(ctx context.Context, fn func(*storage.View) error) error
	Lookup(ctx context.Context, look func(*storage.View) error, do func(look uint64) partition.AnyRequest) error

	// Serving ends when the partition begins to leave memory. Alive ends when it has left, or has failed.
	Serving() context.Context
	Alive() context.Context
	// Stop makes the partition finish its writes and leave memory. It returns at once.
	Stop()
	// States is for the function State.
	States() *sync.Map
}

// Round does one part of a background job. It reads the rows from the sequence number *from on, which it may advance, and
// reports whether there were none.
type Round func(ctx context.Context, from *uint64) (idle bool, err error)

// State returns what a feature keeps in memory for a partition. It starts as the zero value, and is lost with the
// partition. A partition that does not use the feature pays nothing for it.
func State[T any](p Partition) *T {
	key := (*T)(nil)
	state, ok := p.States().Load(key)
	if !ok {
		state, _ = p.States().LoadOrStore(key, new(T))
	}
	return state.(*T)
}

// View returns what fn finds in the partition's rows. If another node has taken the partition, the rows may not fit what
// is in memory: then fn is not called, the error says that the partition has moved, and it is unloaded. fn may run again.
func View[T any](ctx context.Context, p Partition, fn func(*storage.View) (T, error)) (found T, err error) {
	if err := p.View(ctx, into(&found, fn)); err != nil {
		var none T
		return none, err
	}
	return found, nil
}

// Lookup reads the partition's rows and hands it the request that do makes of them. do runs once, and may return nil.
// From the number of the lookup, which the request must carry, the partition knows what has changed since.
func Lookup[T any](ctx context.Context, p Partition, look func(*storage.View) (T, error), do func(found T, look uint64) partition.AnyRequest) (found T, err error) {
	err = p.Lookup(ctx, into(&found, look), func(look uint64) partition.AnyRequest { return do(found, look) })
	return found, err
}

func into[T any](found *T, fn func(*storage.View) (T, error)) func(*storage.View) error {
	return func(v *storage.View) (err error) {
		*found, err = fn(v)
		return err
	}
}

// TaskProto returns a task as users see it.
func TaskProto(f *rows.Found, p Partition, now int64) *v1.Task {
	return convert.TaskProto(f, p.ID(), p.Settings().MaxAttempts, p.Clock(now))
}

package switchyard

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// Unique says what happens when a task is added while the queue has another one
// with the same key and unique value. The value has 1 to 255 bytes, and is
// shared by all kinds. Dead, cancelled and expired tasks never count.
//
// The zero Unique merges nothing. A Unique can be used for any number of tasks.
type Unique struct{ spec *v1.Unique }

// KeepFirst drops the new task while the first one is waiting or running.
func KeepFirst(value string) Unique { return Unique{&v1.Unique{Value: value}} }

// KeepFirstUntilStarted drops the new task only if the first one has not
// started yet.
func KeepFirstUntilStarted(value string) Unique {
	return Unique{&v1.Unique{Value: value, UntilStarted: true}}
}

// KeepFirstFor drops the new task if the first one was added less than window
// ago, even if that one is completed.
func KeepFirstFor(value string, window time.Duration) Unique {
	return Unique{&v1.Unique{Value: value, Window: durationpb.New(window)}}
}

// Replace gives the new payload and headers to a task that has not started yet.
// That task keeps its place in the queue.
func Replace(value string) Unique {
	return Unique{&v1.Unique{Value: value, Mode: v1.Unique_MODE_REPLACE}}
}

// Debounce is like Replace, but the task starts only when there has been no add
// for quiet, or maxDelay after the first add. A maxDelay of 0 means no limit.
func Debounce(value string, quiet, maxDelay time.Duration) Unique {
	return Unique{&v1.Unique{Value: value, Mode: v1.Unique_MODE_DEBOUNCE, Debounce: durationpb.New(quiet), MaxDelay: wire.Duration(maxDelay)}}
}

// RunAgain is like Replace, but if a task is running, the next one waits until
// it has ended. Any number of adds during a run thus cause one more run.
func RunAgain(value string) Unique {
	return Unique{&v1.Unique{Value: value, Mode: v1.Unique_MODE_RUN_AGAIN}}
}

// Value returns the unique value, or "" for the zero Unique.
func (u Unique) Value() string { return u.spec.GetValue() }

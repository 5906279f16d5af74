package storagerpc

import (
	"log/slog"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Limits of the protocol that both sides know.
const (
	// batchBytes is roughly the size of one message of a stream. A larger call has a message
	// of its own.
	batchBytes = 1 << 20
	// batchCalls is the largest number of calls or results in one message.
	batchCalls = 4096
	// callBytes is what a call counts towards the limits besides its arguments.
	callBytes = 128
	// MaxArgs is the largest size of the arguments and of the result of one call, in bytes.
	MaxArgs = storage.MaxResult
	// MaxMessage is the largest message that the server and the client of this package send. gRPC
	// servers and clients must be configured to accept it.
	MaxMessage = MaxArgs + 1<<20
)

// ServerOptions of NewServer. The zero value of a field is its default.
type ServerOptions struct {
	// Storage is what is served. Required.
	Storage Storage
	// Member is the id of this member in its replica set.
	Member string
	// Level, if set, must be supported by clients that write with functions whose names begin with NodeFunctions. Only
	// nodes call those; the clients in users' programs may be of any version.
	Level         *feature.Gate
	NodeFunctions string

	// MaxCalls and MaxBytes limit the calls in flight on one stream, and the bytes of their
	// arguments and results (default 4096 and 64 MiB). A single call may be larger.
	MaxCalls int
	MaxBytes int64
	// Readers is how many reads of one stream may run, or wait for the master's confirmation, at
	// the same time (default 64).
	Readers int
	// MaxViews limits the number of open views (default 256). More take turns, and are refused with
	// OVERLOADED after ViewWait (default 10 s).
	MaxViews int
	ViewWait time.Duration
	// ViewIdle ends a view that has not been used for this long (default 30 s), and ViewAge ends
	// any view after this time (default 5 min): an open view keeps deleted rows on the disk.
	ViewIdle, ViewAge time.Duration
	// Heartbeat is how often a discovery stream sends something, even if nothing has changed
	// (default 500 ms).
	Heartbeat time.Duration
	// Logger receives errors. Default: they are discarded.
	Logger *slog.Logger
}

func (o *ServerOptions) setDefaults() error {
	if o.Storage == nil {
		return &shard.Error{Code: shard.InvalidConfig, Reason: "a storage server needs a storage"}
	}
	if o.MaxCalls < 0 || o.MaxBytes < 0 || o.Readers < 0 || o.MaxViews < 0 || o.ViewWait < 0 || o.ViewIdle < 0 || o.ViewAge < 0 || o.Heartbeat < 0 {
		return &shard.Error{Code: shard.InvalidConfig, Reason: "storage server limits must not be negative"}
	}
	def(&o.MaxCalls, 4096)
	def(&o.MaxBytes, 64<<20)
	def(&o.Readers, 64)
	def(&o.MaxViews, 256)
	def(&o.ViewWait, 10*time.Second)
	def(&o.ViewIdle, 30*time.Second)
	def(&o.ViewAge, 5*time.Minute)
	def(&o.Heartbeat, 500*time.Millisecond)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}

func def[T comparable](v *T, to T) {
	var zero T
	if *v == zero {
		*v = to
	}
}

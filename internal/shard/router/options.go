package router

import (
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// ReplicaSet is a replica set of one member in this process. *storage.Storage is one.
type ReplicaSet = storagerpc.Storage

// maxPauses is the ratio of the longest pause between two attempts to the first one.
const maxPauses = 64

// retrier returns the retrier for a kind of call.
func (o *Options) retrier(name string) *retry.Retrier {
	return o.Retries.Doubling(name, o.RetryPause, maxPauses*o.RetryPause)
}

// Retries returns Options.Retries, so that the layers above the router can share them.
func (r *Router) Retries() pace.Group { return r.opts.Retries }

// Options of New. The zero value of a field is its default.
type Options struct {
	// ReplicaSets are replica sets whose only member is in this process. They are called
	// without a network.
	ReplicaSets []ReplicaSet
	// Topology lists the other replica sets. Nil if all of them are in ReplicaSets.
	Topology Topology
	// Local is the member in this process of one of the topology's replica sets, if there is one.
	// It is called without a network.
	Local *storagerpc.Server
	// ClusterID is the cluster to which all replica sets must belong. Empty: not checked.
	ClusterID string
	// BucketCount is the bucket_count that all replica sets must have. It may be omitted if one of
	// them is in this process.
	BucketCount uint32
	// Zone is the zone of this process, and ZoneDistance the distance between two zones: nearer
	// replicas are preferred. Default: 0 within a zone, otherwise 1.
	Zone         string
	ZoneDistance func(from, to string) int
	// Dial are options of the gRPC connections, credentials above all. Secure means that they
	// include credentials; otherwise connections are not encrypted.
	Dial   []grpc.DialOption
	Secure bool

	// RetryPause is the first pause before a call that met a moving bucket is repeated (default
	// 1 ms). It doubles each time, up to 64 times that. News about the bucket end it early.
	RetryPause time.Duration
	// Retries has the budget and the observers of retries. Default: neither.
	Retries pace.Group
	// Balancers, if not nil, lists the balancers that choose among members.
	Balancers *balance.Registry
	// CallTimeout limits a Call whose context has no deadline (default 30 s), and a View of a
	// bucket in another process.
	CallTimeout time.Duration
	// Patient makes calls wait for a replica set that is down, as for one that restarts. Otherwise they
	// fail at once with NO_MAJORITY, for callers that have a user to tell or another way to go.
	Patient bool
	// ConnectTimeout limits connecting to a member (default 2 s). A member from which nothing has
	// been received for Silence counts as lost (default 2 s).
	ConnectTimeout, Silence time.Duration
	// MaxCalls and MaxBytes limit the calls in flight to one member, and the bytes of their
	// arguments (default 16384 and 256 MiB). More are refused with OVERLOADED.
	MaxCalls int
	MaxBytes int64
	// Logger receives messages about replica sets. Default: they are discarded.
	Logger *slog.Logger
}

func (o *Options) setDefaults() error {
	if len(o.ReplicaSets) == 0 && o.Topology == nil {
		return &shard.Error{Code: shard.InvalidConfig, Reason: "a router needs a replica set or a topology"}
	}
	if o.RetryPause == 0 {
		o.RetryPause = time.Millisecond
	}
	if o.CallTimeout == 0 {
		o.CallTimeout = 30 * time.Second
	}
	// Without a map of the zones, all that is known is that the own zone is the nearest.
	if o.ZoneDistance == nil {
		o.ZoneDistance = func(from, to string) int {
			if from == to {
				return 0
			}
			return 1
		}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.CallTimeout < 0 || o.RetryPause < 0 || o.ConnectTimeout < 0 || o.Silence < 0 || o.MaxCalls < 0 || o.MaxBytes < 0 {
		return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf(
			"retry pause %v, call timeout %v, connect timeout %v, silence %v, calls %d and bytes %d must not be negative",
			o.RetryPause, o.CallTimeout, o.ConnectTimeout, o.Silence, o.MaxCalls, o.MaxBytes)}
	}
	return nil
}

// bucketCount returns the bucket_count on which the options and everything in this process agree.
func (o *Options) bucketCount() (uint32, error) {
	// A router with another count would compute other buckets for the same keys, and read and write
	// in the wrong ones.
	count, from := o.BucketCount, "the router"
	check := func(name string, n uint32) error {
		// The first one sets the count, and all others have to agree with it.
		if count == 0 {
			count, from = n, name
		}
		if n != count {
			return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: name, Reason: fmt.Sprintf("it has bucket_count %d, %s has %d", n, from, count)}
		}
		return nil
	}
	for _, set := range o.ReplicaSets {
		if err := check(set.ReplicaSet(), set.BucketCount()); err != nil {
			return 0, err
		}
	}
	if o.Local != nil {
		if err := check(o.Local.Storage().ReplicaSet(), o.Local.Storage().BucketCount()); err != nil {
			return 0, err
		}
	}
	if count == 0 {
		return 0, &shard.Error{Code: shard.InvalidConfig, Reason: "a router that has no replica set in its process needs a bucket_count"}
	}
	return count, nil
}

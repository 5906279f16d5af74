package matching

import (
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/keygate"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func keyLimitsOf(c *v1.QueueConfig) keygate.Limits {
	if c == nil {
		return keygate.Limits{}
	}
	l := keygate.Limits{Default: c.KeyConcurrency, Overrides: map[string]int32{}}
	for _, o := range c.GetKeyOverrides() {
		if o.Concurrency != nil {
			l.Overrides[o.GetKey()] = o.GetConcurrency()
		}
	}
	return l
}

func keyLimitError(id routing.Partition, limit int) error {
	return reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"queue": id.Queue},
		"a partition of queue %q has tasks of %d keys, which is its limit; let workers catch up, remove dead tasks, or raise matching.keys", id.Queue, limit)
}

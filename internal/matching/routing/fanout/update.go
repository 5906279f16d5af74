package fanout

import (
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// updated returns a copy of old with a request's changes applied.
func updated(old *v1.QueueConfig, req *v1.UpdateQueueRequest) (*v1.QueueConfig, error) {
	c, changes := &v1.QueueConfig{}, req.GetConfig()
	paths := req.GetUpdateMask().GetPaths()
	if len(paths) == 0 {
		proto.Merge(c, changes)
	} else {
		proto.Merge(c, old)
	}
	for _, path := range paths {
		var err error
		switch {
		case path == "fairness_keys" && req.GetMergeFairnessKeys():
			err = mergeFairnessKeys(c, changes.GetFairnessKeys())
		case path == "key_overrides" && req.GetMergeKeyOverrides():
			err = mergeKeyOverrides(c, changes.GetKeyOverrides())
		default:
			err = updatePath(c.ProtoReflect(), changes.ProtoReflect(), path)
		}
		if err != nil {
			return nil, err
		}
	}
	// A backoff and no_backoff exclude each other, so the one that is new replaces the other.
	if none := (&v1.RetryPolicy{NoBackoff: true}); c.Retry.GetNoBackoff() && !proto.Equal(c.Retry, none) {
		if old.GetRetry().GetNoBackoff() {
			c.Retry.NoBackoff = false
		} else {
			c.Retry = none
		}
	}
	// A task takes its place in its group when it is added, so those that exist could not follow a change.
	if c.Ordered != old.GetOrdered() {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidConcurrency, map[string]string{"field": "ordered"},
			"queue %q was created with ordered set to %t, which cannot be changed; keep that value, or create another queue", req.GetQueue(), old.GetOrdered())
	}
	return c, checkSettings(c)
}

// checkSettings checks that the settings of a queue are consistent. The frontend cannot, because an update has only some of them.
func checkSettings(c *v1.QueueConfig) error {
	if c.GetSkipDead() && !c.GetOrdered() {
		return reason.New(codes.InvalidArgument, reason.InvalidConcurrency, map[string]string{"field": "skip_dead"},
			"skip_dead needs an ordered queue; in other queues, dead tasks block nothing")
	}
	if c.GetBreaker() && c.GetLimit() != "" {
		return reason.New(codes.InvalidArgument, reason.InvalidLimit, map[string]string{"field": "breaker"},
			"a queue with a limit has no breaker of its own; turn on that of limit %q instead", c.GetLimit())
	}
	for _, o := range c.GetKeyOverrides() {
		if o.Concurrency == nil {
			return reason.New(codes.InvalidArgument, reason.InvalidConcurrency, map[string]string{"field": "key_overrides.concurrency"},
				"the override of key %q has no concurrency; set one, or leave the key out", o.GetKey())
		}
	}
	return checkScaling(c)
}

// mergeKeyOverrides sets the limits that the changes have, and removes the keys for which they have none.
func mergeKeyOverrides(c *v1.QueueConfig, changes []*v1.KeyOverride) error {
	for _, change := range changes {
		c.KeyOverrides = slices.DeleteFunc(c.KeyOverrides, func(o *v1.KeyOverride) bool { return o.GetKey() == change.GetKey() })
		if change.Concurrency != nil {
			c.KeyOverrides = append(c.KeyOverrides, proto.CloneOf(change))
		}
	}
	if n := len(c.KeyOverrides); n > api.MaxKeyOverrides {
		return reason.New(codes.InvalidArgument, reason.InvalidConcurrency, map[string]string{"field": "key_overrides"},
			"the queue would have overrides for %d keys, but at most %d are allowed", n, api.MaxKeyOverrides)
	}
	return nil
}

// mergeFairnessKeys sets what the changes set, and removes the keys for which they set nothing.
func mergeFairnessKeys(c *v1.QueueConfig, changes []*v1.FairnessKey) error {
	for _, change := range changes {
		same := func(k *v1.FairnessKey) bool { return k.GetKey() == change.GetKey() }
		switch i := slices.IndexFunc(c.FairnessKeys, same); {
		case change.GetWeight() == 0 && change.RateLimit == nil:
			c.FairnessKeys = slices.DeleteFunc(c.FairnessKeys, same)
		case i < 0:
			c.FairnessKeys = append(c.FairnessKeys, proto.CloneOf(change))
		default:
			proto.Merge(c.FairnessKeys[i], change)
		}
	}
	if n := len(c.FairnessKeys); n > api.MaxFairnessKeys {
		return reason.New(codes.InvalidArgument, reason.InvalidFairness, map[string]string{"field": "fairness_keys"},
			"the queue would have settings for %d fairness keys, but at most %d are allowed", n, api.MaxFairnessKeys)
	}
	return nil
}

// updatePath copies the field that a path of an update mask names, such as "retry.max_backoff".
func updatePath(to, from protoreflect.Message, path string) error {
	name, rest, nested := strings.Cut(path, ".")
	field := to.Descriptor().Fields().ByName(protoreflect.Name(name))
	switch {
	case field == nil, nested && !hasPaths(field):
		return reason.New(codes.InvalidArgument, reason.InvalidUpdateMask, map[string]string{"path": path}, "update_mask has the unknown path %q", path)
	case nested:
		return updatePath(to.Mutable(field).Message(), from.Get(field).Message(), rest)
	case from.Has(field):
		to.Set(field, from.Get(field))
	default:
		to.Clear(field)
	}
	return nil
}

package queuefile

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

type queueKey = key[*v1.QueueConfig]

var setting = single[*v1.QueueConfig]

// queueKeys have the names of the flags of "queue create".
var queueKeys = slices.Concat([]queueKey{
	setting("max-attempts", "max_attempts", attempts),
	setting("partitions", "partitions", count),
	setting("lease-time", "lease_time", durationOrZero),
	setting("ttl", "time_to_live", durationOrZero),
	setting("task-timeout", "timeout", durationOrZero),
	setting("keep-result", "keep_result", duration),
	setting("keep-completed", "keep_completed", duration),
	setting("keep-completed-bytes", "keep_completed_bytes", size),
}, retryKeys[*v1.QueueConfig]("", "jitter", "retry"), []queueKey{
	setting("scaling", "scaling.mode", choice("off", "on", "shadow")),
	setting("min-partitions", "scaling.min_partitions", count),
	setting("max-partitions", "scaling.max_partitions", count),
	setting("fixed-partitions", "scaling.fixed_partitions", count),
	rules("scale-up", "scaling.up"),
	rules("scale-down", "scaling.down"),
	setting("backlog-base", "scaling.backlog_base", bigCount),
	setting("backlog-reset", "scaling.backlog_reset", bigCount),
	setting("backlog-cap", "scaling.backlog_cap", bigCount),

	setting("rate-limit", "rate_limit", rate),
	setting("rate-burst", "rate_burst", count),
	setting("fairness-rate-limit", "key_rate_limit", rate),
	{"fairness-weight", []string{"fairness_keys"}, eachEntry(readWeight), writeWeights},
	{"fairness-limit", []string{"fairness_keys"}, eachEntry(readFairnessLimit), writeFairnessLimits},

	setting("limit", "limit", text.omitting("")),
	setting("breaker", "breaker", flag),

	setting("concurrency", "concurrency", limit),
	setting("key-concurrency", "key_concurrency", limit),
	{"key-override", []string{"key_overrides"}, eachEntry(readOverride), writeOverrides},
	setting("ordered", "ordered", flag),
	setting("skip-dead", "skip_dead", flag),
	setting("dead-max-age", "dead_max_age", durationOrZero),
	setting("dead-max-count", "dead_max_count", bigCount),
	setting("dead-letter-queue", "dead_letter_queue", text),
	setting("limit-dead-runs", "limit_dead_runs", flag),
	setting("max-length", "max_length", bigCount),
	setting("drop-oldest", "drop_oldest", flag),
	setting("max-dependents", "max_dependents", bigCount),
})

// maxEntries is far above what a server accepts. It keeps the search for a fairness key short.
const maxEntries = 10_000

// eachEntry reads a mapping, which stands for a flag that takes NAME=VALUE.
func eachEntry[M any](read func(M, entry) error) func(M, entry) error {
	return func(m M, e entry) error {
		entries, err := e.mapping()
		if len(entries) > maxEntries {
			return e.wrong("has %d entries, which is too many", len(entries))
		}
		for i := 0; i < len(entries) && err == nil; i++ {
			err = read(m, entries[i])
		}
		return err
	}
}

// sorted writes a mapping in the order of its keys. value returns nil to leave one out.
func sorted[T interface{ GetKey() string }](items []T, value func(T) *yaml.Node) *yaml.Node {
	var p pairs
	for _, item := range slices.SortedFunc(slices.Values(items), func(a, b T) int { return strings.Compare(a.GetKey(), b.GetKey()) }) {
		p.add(item.GetKey(), value(item))
	}
	return p.orNil()
}

func fairnessKey(c *v1.QueueConfig, key string) *v1.FairnessKey {
	if i := slices.IndexFunc(c.FairnessKeys, func(k *v1.FairnessKey) bool { return k.Key == key }); i >= 0 {
		return c.FairnessKeys[i]
	}
	k := &v1.FairnessKey{Key: key}
	c.FairnessKeys = append(c.FairnessKeys, k)
	return k
}

func readWeight(c *v1.QueueConfig, e entry) error {
	n, err := parsed(e, input.Number)
	if err == nil && n == 0 {
		return e.wrong("must have a weight greater than 0; to stop it, give it a fairness-limit of 0")
	}
	fairnessKey(c, e.key).Weight = n
	return err
}

func writeWeights(c *v1.QueueConfig) *yaml.Node {
	return sorted(c.GetFairnessKeys(), func(k *v1.FairnessKey) *yaml.Node {
		if k.Weight == 0 {
			return nil
		}
		return decimal(k.Weight, 64)
	})
}

func readFairnessLimit(c *v1.QueueConfig, e entry) error {
	n, err := parsed(e, input.Rate)
	fairnessKey(c, e.key).RateLimit = &n
	return err
}

func writeFairnessLimits(c *v1.QueueConfig) *yaml.Node {
	return sorted(c.GetFairnessKeys(), func(k *v1.FairnessKey) *yaml.Node {
		if k.RateLimit == nil {
			return nil
		}
		return formatRate(*k.RateLimit)
	})
}

func readOverride(c *v1.QueueConfig, e entry) error {
	n, err := parsed(e, input.Int[int32])
	c.KeyOverrides = append(c.KeyOverrides, &v1.KeyOverride{Key: e.key, Concurrency: &n})
	return err
}

func writeOverrides(c *v1.QueueConfig) *yaml.Node {
	return sorted(c.GetKeyOverrides(), func(o *v1.KeyOverride) *yaml.Node { return formatInt(protoreflect.ValueOf(o.GetConcurrency())) })
}

// rules returns the key for the rules of scaling, which are written as in the flag, or as a list.
func rules(name, path string) queueKey {
	read := func(c *v1.QueueConfig, e entry) error {
		m, field := fieldAt(c, path, true)
		for _, item := range e.items() {
			text, err := item.text()
			if err != nil {
				return err
			}
			for _, rule := range input.List(text) {
				window, rate, _ := strings.Cut(rule, "=")
				d, badWindow := input.Duration(window)
				r, badRate := input.Number(rate)
				if badWindow != nil || badRate != nil {
					return item.wrong("takes WINDOW=RATE, like 10s=4000,1m=2000, not %.100q", rule)
				}
				m.Mutable(field).List().Append(protoreflect.ValueOf((&v1.QueueScaling_Rule{Window: durationpb.New(d), Rate: r}).ProtoReflect()))
			}
		}
		return nil
	}
	write := func(c *v1.QueueConfig) *yaml.Node {
		m, field := fieldAt(c, path, false)
		list := m.Get(field).List()
		var all []string
		for i := range list.Len() {
			rule := list.Get(i).Message().Interface().(*v1.QueueScaling_Rule)
			all = append(all, durationText(rule.GetWindow().AsDuration())+"="+decimal(rule.GetRate(), 64).Value)
		}
		if all == nil {
			return nil
		}
		return word(strings.Join(all, ","))
	}
	return queueKey{name, []string{path}, read, write}
}

package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/text"
)

// limitFlags say how many tasks of a queue may run, wait and stay dead.
type limitFlags struct {
	concurrency, keyConcurrency   int32
	overrides                     []string
	ordered, skipDead, dropOldest bool
	deadMaxAge                    time.Duration
	deadMaxCount, maxLength       int64
	deadLetterQueue               string
}

func (f *limitFlags) add(c *cobra.Command) {
	fs := c.Flags()
	fs.Var(numberOrWord{&f.concurrency, none}, "concurrency", `maximum number of running tasks; 0 stops delivery, "none" removes the limit`)
	fs.Var(numberOrWord{&f.keyConcurrency, none}, "key-concurrency", "like --concurrency, but for each task key")
	fs.StringArrayVar(&f.overrides, "key-override", nil, "`KEY=N` overrides --key-concurrency, KEY=none removes the override; can be repeated")
	fs.BoolVar(&f.ordered, "ordered", false, "deliver the tasks of each key one at a time and in order; only for a new queue")
	fs.BoolVar(&f.skipDead, "skip-dead", false, "in an ordered queue, let a key continue after a dead task")
	fs.DurationVar(&f.deadMaxAge, "dead-max-age", 0, "remove dead tasks after this time (default: never)")
	fs.Int64Var(&f.deadMaxCount, "dead-max-count", 0, "number of dead tasks to keep (default: all)")
	fs.StringVar(&f.deadLetterQueue, "dead-letter-queue", "", "move dead tasks to this `QUEUE`; \"\" keeps them")
	fs.Int64Var(&f.maxLength, "max-length", 0, "maximum number of waiting tasks; with several partitions, a burst can reach twice that plus one per partition (default: no limit)")
	fs.BoolVar(&f.dropOldest, "drop-oldest", false, "at --max-length, drop the oldest tasks instead of rejecting new ones")
}

// config fills in the settings that were given and returns their paths.
func (f *limitFlags) config(c *cobra.Command, cfg *v1.QueueConfig) (paths []string, err error) {
	given := c.Flags().Changed
	for _, flag := range []string{"concurrency", "key-concurrency", "ordered", "skip-dead", "dead-max-age", "dead-max-count", "dead-letter-queue", "max-length", "drop-oldest"} {
		if given(flag) {
			paths = append(paths, strings.ReplaceAll(flag, "-", "_"))
		}
	}
	cfg.Ordered, cfg.SkipDead, cfg.DropOldest = f.ordered, f.skipDead, f.dropOldest
	cfg.DeadMaxCount, cfg.DeadLetterQueue, cfg.MaxLength = f.deadMaxCount, f.deadLetterQueue, f.maxLength
	if f.deadMaxAge != 0 {
		cfg.DeadMaxAge = durationpb.New(f.deadMaxAge)
	}
	if given("concurrency") {
		cfg.Concurrency = unlessNone(f.concurrency)
	}
	if given("key-concurrency") {
		cfg.KeyConcurrency = unlessNone(f.keyConcurrency)
	}
	for _, item := range f.overrides {
		var n int32
		at := strings.LastIndexByte(item, '=') // The key may contain one too.
		if at < 0 || (numberOrWord{&n, none}).Set(item[at+1:]) != nil {
			return nil, fmt.Errorf("--key-override %q is not KEY=NUMBER or KEY=none", item)
		}
		cfg.KeyOverrides = append(cfg.KeyOverrides, &v1.KeyOverride{Key: item[:at], Concurrency: unlessNone(n)})
	}
	if len(f.overrides) > 0 {
		paths = append(paths, "key_overrides")
	}
	return paths, nil
}

func unlessNone(n int32) *int32 {
	if n < 0 {
		return nil
	}
	return &n
}

// limitFields shows only the settings that are in use, which for most queues is none.
func limitFields(t *table, c *v1.QueueConfig) {
	if c == nil {
		return
	}
	if c.Concurrency != nil {
		t.field("Concurrency", text.Count(c.GetConcurrency()))
	}
	if c.KeyConcurrency != nil {
		t.field("Key concurrency", text.Count(c.GetKeyConcurrency()))
	}
	for i, o := range c.KeyOverrides {
		if i == maxKeysShown {
			t.field("", fmt.Sprintf("and %d more", len(c.KeyOverrides)-i))
			break
		}
		t.field("Key concurrency", text.Count(o.GetConcurrency())+" for "+strconv.Quote(o.GetKey()))
	}
	if c.SkipDead {
		t.field("Ordered", "by key; dead tasks are skipped")
	} else if c.Ordered {
		t.field("Ordered", "by key; a dead task blocks its key")
	}
	if c.MaxLength > 0 && c.DropOldest {
		t.field("Max length", text.Count(c.MaxLength)+", then the oldest tasks are dropped")
	} else if c.MaxLength > 0 {
		t.field("Max length", text.Count(c.MaxLength)+", then new tasks are rejected")
	}
	var kept []string
	if c.DeadMaxAge != nil {
		kept = append(kept, "for "+c.DeadMaxAge.AsDuration().String())
	}
	if c.DeadMaxCount > 0 {
		kept = append(kept, "at most "+text.Count(c.DeadMaxCount))
	}
	t.field("Dead tasks kept", strings.Join(kept, ", "))
	t.field("Dead-letter queue", c.DeadLetterQueue)
}

type limitsView struct {
	Concurrency     *int32           `json:"concurrency,omitempty"`
	KeyConcurrency  *int32           `json:"key_concurrency,omitempty"`
	KeyOverrides    map[string]int32 `json:"key_overrides,omitempty"`
	Ordered         bool             `json:"ordered,omitempty"`
	SkipDead        bool             `json:"skip_dead,omitempty"`
	DeadMaxAge      *float64         `json:"dead_max_age_seconds,omitempty"`
	DeadMaxCount    int64            `json:"dead_max_count,omitempty"`
	DeadLetterQueue string           `json:"dead_letter_queue,omitempty"`
	MaxLength       int64            `json:"max_length,omitempty"`
	DropOldest      bool             `json:"drop_oldest,omitempty"`
}

func viewLimits(c *v1.QueueConfig) limitsView {
	v := limitsView{
		Concurrency: c.Concurrency, KeyConcurrency: c.KeyConcurrency, KeyOverrides: map[string]int32{}, Ordered: c.Ordered, SkipDead: c.SkipDead,
		DeadMaxAge: viewSeconds(c.DeadMaxAge), DeadMaxCount: c.DeadMaxCount, DeadLetterQueue: c.DeadLetterQueue,
		MaxLength: c.MaxLength, DropOldest: c.DropOldest,
	}
	for _, o := range c.KeyOverrides {
		v.KeyOverrides[o.GetKey()] = o.GetConcurrency()
	}
	return v
}

package main

import (
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// configFlags are the settings of a queue as flags.
type configFlags struct {
	leaseTime, ttl time.Duration
	maxAttempts    int32
	partitions     int32
	retry          retryFlags
	scaling        scalingFlags
	fairness       fairnessFlags
	limits         limitFlags
}

func (f *configFlags) add(c *cobra.Command) {
	c.Flags().DurationVar(&f.leaseTime, "lease-time", 0, "retry a task if its worker is silent for this long (server default: 30s)")
	c.Flags().Var(numberOrWord{&f.maxAttempts, unlimitedAttempts}, "max-attempts", "attempts before a task becomes dead, or \"unlimited\" (server default: 25)")
	c.Flags().DurationVar(&f.ttl, "ttl", 0, "drop tasks that no worker starts within this time (server default: never)")
	c.Flags().Int32Var(&f.partitions, "partitions", 0, "number of partitions, 1 to 4096 (server default: 1 on a single node, 4 in a cluster)")
	f.retry.add(c)
	f.scaling.add(c)
	f.fairness.add(c)
	f.limits.add(c)
}

// config returns the settings and the paths of those that were given.
func (f *configFlags) config(c *cobra.Command) (*v1.QueueConfig, []string, error) {
	cfg := &v1.QueueConfig{MaxAttempts: f.maxAttempts, Partitions: f.partitions}
	var paths []string
	given := func(flag, path string) bool {
		if !c.Flags().Changed(flag) {
			return false
		}
		paths = append(paths, path)
		return true
	}
	given("max-attempts", "max_attempts")
	given("partitions", "partitions")
	if given("lease-time", "lease_time") {
		cfg.LeaseTime = durationpb.New(f.leaseTime)
	}
	if given("ttl", "time_to_live") {
		cfg.TimeToLive = durationpb.New(f.ttl)
	}
	given("backoff", "retry.initial_backoff")
	given("max-backoff", "retry.max_backoff")
	given("backoff-multiplier", "retry.multiplier")
	given("jitter", "retry.jitter")
	given("no-backoff", "retry.no_backoff")
	cfg.Retry = f.retry.policy(c)
	more, err := f.scaling.config(c, cfg)
	if err != nil {
		return nil, nil, err
	}
	fair, err := f.fairness.config(c, cfg)
	if err != nil {
		return nil, nil, err
	}
	limits, err := f.limits.config(c, cfg)
	return cfg, slices.Concat(paths, more, fair, limits), err
}

// retryFlags are a retry policy as flags.
type retryFlags struct {
	backoff, maxBackoff time.Duration
	multiplier, jitter  float64
	none                bool
}

func (f *retryFlags) add(c *cobra.Command) {
	c.Flags().DurationVar(&f.backoff, "backoff", 0, "delay before the first retry (server default: 1s)")
	c.Flags().DurationVar(&f.maxBackoff, "max-backoff", 0, "maximum delay before a retry (server default: 1h)")
	c.Flags().Float64Var(&f.multiplier, "backoff-multiplier", 0, "factor by which the delay grows with each retry (server default: 2)")
	c.Flags().Float64Var(&f.jitter, "jitter", 0, "random share of the delay, 0 to 1 (server default: 0.25)")
	c.Flags().BoolVar(&f.none, "no-backoff", false, "retry without a delay")
}

// policy returns the policy, nil when none of its flags was given.
func (f *retryFlags) policy(c *cobra.Command) *v1.RetryPolicy {
	var p *v1.RetryPolicy
	given := func(flag string) bool {
		if !c.Flags().Changed(flag) {
			return false
		}
		if p == nil {
			p = &v1.RetryPolicy{}
		}
		return true
	}
	if given("backoff") {
		p.InitialBackoff = durationpb.New(f.backoff)
	}
	if given("max-backoff") {
		p.MaxBackoff = durationpb.New(f.maxBackoff)
	}
	if given("backoff-multiplier") {
		p.Multiplier = f.multiplier
	}
	if given("no-backoff") {
		p.NoBackoff = f.none
	}
	if given("jitter") {
		p.Jitter = &f.jitter
	}
	return p
}

package main

import (
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/switchyard-dev/switchyard"
)

// The scenarios are registered here, because this file is left out for commits whose SDK cannot compile it.
func init() {
	for name, w := range map[string]full{"adders": {}, "workers": {keep: time.Hour}, "batches": {}, "drain": {}} {
		s := scenarios[name]
		s.workload = w
		scenarios["full-"+name] = s
	}
}

// full tasks have one of 100,000 keys with a concurrency of 2, a unique value, one of 1,000 fairness keys, and a result.
type full struct {
	keep time.Duration // after their completion
}

func (full) queueConfig() *switchyard.QueueConfig {
	return &switchyard.QueueConfig{KeyConcurrency: switchyard.Limit(2)}
}

func (f full) newTask() switchyard.Task {
	t := nextTask()
	t.Key = "account-" + strconv.Itoa(rand.N(100_000))
	t.Unique = switchyard.KeepFirst(strconv.FormatUint(rand.Uint64(), 10))
	t.FairnessKey = "tenant-" + strconv.Itoa(rand.N(1000))
	t.KeepCompleted = f.keep
	return t
}

func (full) handle(job *switchyard.Job) { job.SetResult(switchyard.TextValue("done")) }

package system

import (
	"context"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/switchyard-dev/switchyard"
)

// Workload says which features tasks use. Each has those of the ones before it.
type Workload int

const (
	// Bare tasks have only a payload.
	Bare Workload = iota
	// Unique tasks have a random value by which the server detects duplicates.
	Unique
	// Full tasks have a key with limited concurrency, a fairness key and a result.
	Full
	// Kept tasks stay for an hour after their completion.
	Kept
)

const (
	keys           = 100_000
	keyConcurrency = 2
	fairnessKeys   = 1000
)

// WorkloadServer is a Server that has more than bare tasks.
type WorkloadServer interface {
	// QueueFor makes an empty queue whose clients share nothing. It fails if they cannot use the workload's features.
	QueueFor(ctx context.Context, name string, w Workload) (Queue, error)
}

func uniqueValue() string { return strconv.FormatUint(rand.Uint64(), 10) }

func (w Workload) queueConfig() (config switchyard.QueueConfig) {
	if w >= Full {
		config.KeyConcurrency = switchyard.Limit(keyConcurrency)
	}
	return config
}

func (w Workload) task(payload []byte) switchyard.Task {
	t := switchyard.Task{Kind: switchyardKind, Payload: payload}
	if w >= Unique {
		t.Unique = switchyard.KeepFirst(uniqueValue())
	}
	if w >= Full {
		t.Key = "account-" + strconv.Itoa(rand.N(keys))
		t.FairnessKey = "tenant-" + strconv.Itoa(rand.N(fairnessKeys))
	}
	if w >= Kept {
		t.KeepCompleted = time.Hour
	}
	return t
}

func (w Workload) setResult(job *switchyard.Job) {
	if w >= Full {
		job.SetResult(switchyard.TextValue("done"))
	}
}

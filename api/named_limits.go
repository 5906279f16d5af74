package api

import "time"

// The bounds of named limits.
const (
	// MaxLimits is how many limits a namespace can have, and MaxLimitRates how many rates each.
	MaxLimits     = 100
	MaxLimitRates = 8
	// MaxRateNameBytes bounds the name of a rate, and MaxRateAmount its amount.
	MaxRateNameBytes = 64
	MaxRateAmount    = 1e15
	// MinRatePeriod and MaxRatePeriod bound its period.
	MinRatePeriod = time.Second
	MaxRatePeriod = 31 * 24 * time.Hour
	// MaxBatchKinds bounds the batches of a poll, and MaxBatchTasks the tasks of one and those of the whole answer.
	MaxBatchKinds = 100
	MaxBatchTasks = 1000
	// DefaultTakeWait and MaxTakeWait are for the wait of TakeCost.
	DefaultTakeWait = 5 * time.Second
	MaxTakeWait     = 30 * time.Second
)

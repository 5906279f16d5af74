// Package limits makes the calls by which partitions share the limits of a whole queue: rate.go those of package
// allowance, and concurrency.go those of package slots.
//
// partition/queue_*.go applies their shares, with the bucket in partition/token_bucket.go. partition/holds.go has the holds
// that workers ask for, and partition/fairness_rates.go the rate limits of fairness keys.
package limits

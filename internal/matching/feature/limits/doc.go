// Package limits makes the calls by which partitions share the limits of a whole queue: rate.go those of package
// allowance, and concurrency.go those of package slots.
//
// allowance.Ledger decides a queue's rate. partition/queue_*.go applies the shares, and partition/ready hands out no task beyond
// them. partition/holds.go has the holds that workers ask for. The rate limits of fairness keys are in partition/ready:
// fairness_rates.go and token_bucket.go. To test rate limits, run this in internal/matching:
//
//	go test ./feature/limits/allowance
//	go test ./feature/limits ./feature/keys ./partition ./partition/ready -run 'TestRate|TestBucket|TestPartition_scripts/rate_limit'
//
// A named limit is shared by queues. Package arbiter decides it, package named runs that on the limit's owner, and package permits is the
// side of a partition. Their tests are in the first two.
package limits

// Package background is all that the features of package matching see of a partition and of its node: the interface
// [Partition], and the services in [Node]. A background job, such as the outbox or trimming, is a [Round] that the
// runner repeats. It imports this package, and neither the runner nor the table of owned partitions.
package background

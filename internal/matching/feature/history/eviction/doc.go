// Package eviction makes room on disks that are low on space, by removing the oldest history of the largest queues.
//
// The master of a replica set says how many bytes should go. One node of the cluster reads how much history each partition of that
// set has, and tells the owners of the largest queues how much they may keep. Only extra parts of kept tasks go; see
// rows.Retention.
//
// plan.go decides and does no I/O, sizes.go reads the store, and service.go does the rest.
package eviction

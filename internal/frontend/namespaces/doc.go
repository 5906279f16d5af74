// Package namespaces stores namespaces and enforces their quotas. Package quota makes the decisions; this one gives it
// clocks, locks and a network.
//
//	rows.go      the namespaces in the store, all in one bucket
//	service.go   the calls of NamespaceService, and each node's copy of the quotas
//	backend.go   admits adds, calls and polls between the frontend and the queues
//	tenant.go    the quota.Holder of a namespace on this node, and its reports
//	ledgers.go   the quota.Ledger of a namespace, on the master of the bucket that has its queues
//	metrics.go   what Prometheus gets
//
// The number of queues needs no ledger, because the write that creates a queue checks it.
package namespaces

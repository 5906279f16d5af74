// Package access decides who may do what. It is pure: it knows neither connections nor the
// store.
//
// An [Identity] is a caller with a valid key, certificate or token. Its grants say what it may do
// with which queues, and what it may do to the cluster. Package method says which right each rpc
// needs. While a [Directory] is empty, everybody may do everything; once it has an identity, every
// caller must be in it.
//
//	right      lets
//	add        add tasks, and make calls
//	work       poll, complete, fail and release tasks, and answer calls
//	read       list and describe queues and tasks, without what the tasks carry
//	payloads   see payloads and headers in lists and descriptions
//	manage     create, change, pause, purge and delete queues; cancel and redrive tasks
//	operate    see the state of the cluster, its metrics and profiles
//	admin      change the cluster and who may do what; includes all other rights
package access

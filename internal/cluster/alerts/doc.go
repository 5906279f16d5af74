// Package alerts sends the findings of doctor and explain to webhooks, once when a problem begins and once when it ends.
//
// It needs neither the store nor gossip, since those may be what has failed. In each round, every node that has receivers calls
// all others. Both ends of a call learn the other's standing, and the node with the best one is the sender. Only the sender
// judges the cluster and calls the receivers.
//
// All these nodes keep the ledger: the incidents, and which receiver has been told what. Entries only ever advance, so copies
// merge in any order, also after both sides of a partition have had a sender. Whatever the ledger says a receiver has not been
// told is the queue of that receiver. So it outlasts restarts and changes of sender, and is as bounded as the ledger.
//
// Durations are measured on the monotonic clock. The wall clock only dates the messages.
//
//	settings.go   the receivers, and what to ignore
//	problems.go   the kinds of problems, and what identifies one
//	evaluate.go   from the reports of nodes to findings, and what could not be judged
//	ledger.go     from findings to incidents
//	restarts.go   how often nodes have restarted
//	standing.go   which node is the sender
//	monitor.go    the rounds
//	exchange.go   the calls between nodes
//	deliver.go    retries, heartbeats and tests
//	post.go       one request to a receiver
//	format.go     its body
//	file.go       the ledger on disk
//	metrics.go    for Prometheus
package alerts

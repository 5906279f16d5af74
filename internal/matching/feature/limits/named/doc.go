// Package named serves the named limits that a node owns: those of each namespace whose limitrow.Home belongs to it. It runs an
// arbiter for each limit that is in use, and stores its state.
//
//	service.go   the calls
//	limit.go     one limit and its row
//	upkeep.go    what happens as time passes
//	costs.go     whether a cost can ever fit, on any node
//	metrics.go   the metrics
package named

// Package observe is the folder of what measures and explains queues, and has the tests of their metrics.
//
//	activity   metrics of what the partitions of a node do
//	depth      how many tasks each queue has, counted in the store
//	trend      the last hour of each queue
//	meter      what a partition measures for forecasts
//	forecast   why a task waits, and when it will start
//	explain    the calls that diagnose queues and tasks
//
// metrics.go, survey.go and trends.go in package matching feed them.
package observe

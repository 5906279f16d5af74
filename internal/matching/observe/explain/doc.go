// Package explain serves the calls that diagnose queues and tasks. It gathers their state through the Queues interface,
// has packages lag, forecast and errorgroup judge it, and converts the findings for the API.
//
//	queue.go          ExplainQueue, GetQueueHistory and ListQueueHistories
//	state.go          the input of package lag
//	task.go           ExplainTask, and the scene of a task
//	survey.go         summaries of partitions, the input of package forecast
//	convert.go        findings and forecasts as API messages
//	error_groups.go   ListErrorGroups and UpdateErrorGroup
//
// Autoscalers call ExplainQueue all the time, so it never loads a partition or keeps one in memory.
package explain

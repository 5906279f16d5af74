// Package subprocess runs a program for each task. The program gets the payload on its standard input,
// and information about the task in its environment. The package does not depend on queues:
// `switchyard work` uses it in the handler of a worker.
package subprocess

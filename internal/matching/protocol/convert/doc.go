// Package convert translates between the protocol and the rows and settings of a partition. task.go has every
// conversion of a task's fields, and queue.go of a queue's settings. task_proto.go, attempts.go and operation.go build
// the tasks and operations that users see.
package convert

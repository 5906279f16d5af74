package api

// The limits of operations, which UpdateTasks starts.
const (
	// MaxOperationIDs is how many tasks a request can name.
	MaxOperationIDs = 1000
	// MaxRunningOperations is how many operations of one queue can run at a time.
	MaxRunningOperations = 10
	// MinOperationRate is the lowest rate limit, in tasks per second.
	MinOperationRate = 0.01
)

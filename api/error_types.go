package api

// The types of the errors that Switchyard itself gives to attempts, in every language.
const (
	// ErrorInvalidPayload says that the handler cannot read the payload.
	ErrorInvalidPayload = "InvalidPayload"
	// ErrorTimeout says that the attempt has reached its timeout.
	ErrorTimeout = "Timeout"
	// ErrorWorkerCrashed says that the process of the handler has died.
	ErrorWorkerCrashed = "WorkerCrashed"
	// ErrorResultTooLarge and ErrorInvalidResult say that the handler has succeeded, but its result cannot be stored.
	ErrorResultTooLarge = "ResultTooLarge"
	ErrorInvalidResult  = "InvalidResult"
)

package api

// The types of the errors that Switchyard itself gives to attempts, in every language.
const (
	// ErrorInvalidPayload says that the handler cannot read the payload.
	ErrorInvalidPayload = "InvalidPayload"
	// ErrorTimeout says that the attempt has reached its timeout.
	ErrorTimeout = "Timeout"
	// ErrorWorkerCrashed says that the process of the handler has died.
	ErrorWorkerCrashed = "WorkerCrashed"
	// ErrorLostInRestore says that the task was running during the backup from which its cluster was restored.
	ErrorLostInRestore = "LostInRestore"
	// ErrorResultTooLarge and ErrorInvalidResult say that the handler has succeeded, but its result cannot be stored.
	ErrorResultTooLarge = "ResultTooLarge"
	ErrorInvalidResult  = "InvalidResult"
	// ErrorInvalidStep says that a step breaks a rule or exceeds a limit, or that its recorded value no longer decodes.
	ErrorInvalidStep = "InvalidStep"
	// ErrorValueUnavailable says that a value codec, its key or its store is missing or has failed.
	ErrorValueUnavailable = "ValueUnavailable"
	// ErrorInvalidEnvelope says that an encoded value is damaged or forged, or that a plain one is refused.
	ErrorInvalidEnvelope = "InvalidEnvelope"
	// ErrorKeyDestroyed says that the key of a value was destroyed.
	ErrorKeyDestroyed = "KeyDestroyed"
	// ErrorCancelled and ErrorExpired are the failures of a child that was removed, or that no worker has started in time.
	ErrorCancelled = "Cancelled"
	ErrorExpired   = "Expired"
)

package api

// The places in a task where SearchTasks can find a text; see SearchMatch.
const (
	PlaceID          = "id"
	PlaceKind        = "kind"
	PlaceKey         = "key"
	PlaceUnique      = "unique"
	PlaceFairnessKey = "fairness_key"
	PlaceLastError   = "last_error"
	PlaceHeader      = "header"
	PlacePayload     = "payload"
	PlaceResult      = "result"
	// PlaceEarlierError is the error of an attempt, and PlaceStepError that of a step. The task may have succeeded since.
	PlaceEarlierError = "earlier_error"
	PlaceStepError    = "step_error"
)

// AnyError is the value of SearchTasksRequest.failed_with that stands for any error.
const AnyError = "*"

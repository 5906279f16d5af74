package api

// FileOwner is the owner of the schedules that "switchyard queue apply" has created. No program can have this name,
// because it has a space.
const FileOwner = "queue apply"

// MaxDeclaredQueues limits the queues of one PlanQueuesRequest.
const MaxDeclaredQueues = 10_000

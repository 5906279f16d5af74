package api

// A ValueRole is what a stored value is to its task. There may be more in later releases.
type ValueRole string

// The roles of values.
const (
	RolePayload    ValueRole = "payload"
	RoleResult     ValueRole = "result"
	RoleCheckpoint ValueRole = "checkpoint"
	RoleStep       ValueRole = "step"
	RoleSignal     ValueRole = "signal"
	RoleMessage    ValueRole = "message"
	RoleStream     ValueRole = "stream"
	// Codecs get these two only from clients that encode logs and errors.
	RoleLog   ValueRole = "log"
	RoleError ValueRole = "error"
)

// ValueInfo tells a value codec which task a value belongs to. A signal or a
// message belongs to the task that gets it. A codec must not change it.
type ValueInfo struct {
	Role             ValueRole
	Namespace, Queue string
	// ID is empty for the payload of a new task, unless the caller has chosen it.
	ID               string
	Kind             string
	Key, FairnessKey string
	Headers          map[string]string
	// Tenant is the one whose key encrypts the stored payload of the task, if any.
	Tenant string
	// Parent is the running task, for the payload of its child or its continuation.
	// Either may yet inherit its fairness key.
	Parent *ValueInfo
}

package membership

// Cause is why a node was refused.
type Cause string

// The causes.
const (
	WrongCluster Cause = "wrong cluster"
	// WrongBucketCount passes when one is the other, doubled, and the cluster is known to be
	// doubling it. That is in the log of the store, and after a restart of all nodes nobody
	// knows it before the store has found its master.
	WrongBucketCount Cause = "wrong bucket_count"
	// NameTaken passes when the other node of that name is gone or is known to be dead.
	NameTaken Cause = "name taken"
	// WrongSecret passes when one of the two nodes is restarted with other secrets.
	WrongSecret Cause = "wrong secret"
	// SelfTooOld and OtherTooOld say which of two nodes does not support the feature level.
	SelfTooOld  Cause = "this node is too old"
	OtherTooOld Cause = "the other node is too old"
	// Unreadable is a node that is not one of Switchyard's, or of a version too old.
	Unreadable Cause = "unreadable"
)

// NameTakenAdvice follows the news that a name is in use at two addresses.
const NameTakenAdvice = "if the node has moved, it joins by itself once the one at its old address has stopped, and must keep its name; " +
	"only a new node, with an empty data directory, needs another node.name"

// RefusedError says why a node was not let into the cluster, or why this one was not.
type RefusedError struct {
	// Node is the name of the node that does not fit.
	Node  string
	Cause Cause
	text  string
	// mayPass says that trying again may help.
	mayPass bool
}

func (e *RefusedError) Error() string { return "membership: rejected: " + e.text }

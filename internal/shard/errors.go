package shard

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// Code says what is wrong, by number and name. Numbers below 100 and their names are
// those of Tarantool vshard, so that its users find what they know; numbers from 100
// on are Switchyard's own. A Code is an error itself, for errors.Is(err, WrongBucket).
type Code int

// Codes of the sharded store.
const (
	// WrongBucket: the bucket is not here; Destination says where it went, if known.
	WrongBucket Code = 1
	// NonMaster: this replica is not its replica set's master; Master is, if known.
	NonMaster Code = 2
	// BucketAlreadyExists: the bucket that is to be created is here already.
	BucketAlreadyExists Code = 3
	// NoSuchReplicaSet: no replica set of that name is known.
	NoSuchReplicaSet Code = 4
	// MoveToSelf: a bucket cannot be moved to the replica set that has it.
	MoveToSelf Code = 5
	// MissingMaster: the replica set has no master.
	MissingMaster Code = 6
	// TransferIsInProgress: the bucket is moving; the same call will work soon.
	TransferIsInProgress Code = 7
	// UnreachableReplicaSet: no replica of the set answers.
	UnreachableReplicaSet Code = 8
	// NoRouteToBucket: nobody known has the bucket.
	NoRouteToBucket Code = 9
	// NonEmpty: the store was bootstrapped already.
	NonEmpty Code = 10
	// UnreachableMaster: the replica set's master does not answer.
	UnreachableMaster Code = 11
	// OutOfSync: the replica does not follow its master.
	OutOfSync Code = 12
	// HighReplicationLag: the replica is far behind.
	HighReplicationLag Code = 13
	// UnreachableReplica: a replica does not answer.
	UnreachableReplica Code = 14
	// LowRedundancy: fewer replicas than configured are alive.
	LowRedundancy Code = 15
	// InvalidRebalancing: a replica set sends and receives buckets at the same time.
	InvalidRebalancing Code = 16
	// SuboptimalReplica: calls go to another replica than the preferred one.
	SuboptimalReplica Code = 17
	// UnknownBuckets: there are buckets whose place is not known.
	UnknownBuckets Code = 18
	// ReplicaSetIsLocked: the replica set neither sends nor receives buckets.
	ReplicaSetIsLocked Code = 19
	// BucketIsLocked: the bucket is being changed by somebody else.
	BucketIsLocked Code = 22
	// InvalidConfig: the configuration cannot be used.
	InvalidConfig Code = 23
	// BucketIsPinned: a pinned bucket is not moved.
	BucketIsPinned Code = 24
	// TooManyReceiving: the replica set receives as many buckets as it may.
	TooManyReceiving Code = 25
	// StorageIsReferenced: a client keeps the bucket from moving.
	StorageIsReferenced Code = 26
	// StorageRefAdd: a reference could not be taken.
	StorageRefAdd Code = 27
	// StorageRefUse: a reference could not be used.
	StorageRefUse Code = 28
	// StorageRefDelete: a reference could not be given back.
	StorageRefDelete Code = 29
	// BucketReceiveData: the rows that came for a bucket cannot be used.
	BucketReceiveData Code = 30
	// ReplicaSetInBackoff: the members that could have served a call were all disabled.
	ReplicaSetInBackoff Code = 32
	// StorageIsDisabled: the storage takes no calls at the moment.
	StorageIsDisabled Code = 33
	// BucketIsCorrupted: what is known of a bucket contradicts itself.
	BucketIsCorrupted Code = 34
	// RouterIsDisabled: the router takes no calls at the moment.
	RouterIsDisabled Code = 35
	// BucketGC: the rows of a bucket could not be deleted.
	BucketGC Code = 36
	// BucketInvalidUpdate: a bucket cannot go from its state to that one.
	BucketInvalidUpdate Code = 39
	// MasterNotSynced: the new master has not caught up yet.
	MasterNotSynced Code = 42

	// Overloaded: too many commands or bytes are in flight. Nothing was done.
	Overloaded Code = 100
	// FunctionNotFound: no function of that name is registered.
	FunctionNotFound Code = 101
	// FunctionFailed: the function broke off by a fault of its own (a panic). Its rows were discarded.
	FunctionFailed Code = 102
	// ArgumentsTooLarge: the arguments are over the limit. Nothing was done.
	ArgumentsTooLarge Code = 103
	// InvalidArguments: the arguments are not what the function expects. Nothing was done.
	InvalidArguments Code = 104
	// StoreFailed: the store cannot write or read any more (a full disk, a failed sync,
	// corruption). Whether the command took effect is unknown; an operator has to act.
	StoreFailed Code = 105
	// StoreClosed: the store is stopping or stopped.
	StoreClosed Code = 106
	// OutcomeUnknown: the command was under way when the master, or the connection to it, was
	// lost. It may or may not have taken effect, or may do so yet.
	OutcomeUnknown Code = 107
	// TransferIsOver: what was asked belongs to a transfer of the bucket that has ended or is
	// not known. Nothing was done.
	TransferIsOver Code = 108
	// SplitIsInProgress: bucket_count is being doubled, and what was asked has to wait until
	// that is finished. Nothing was done.
	SplitIsInProgress Code = 109
	// NoMajority: the replica set has no master and cannot elect one, because too few of its
	// members answer and have their data. Nothing was done; somebody has to start the others.
	NoMajority Code = 110
	// WritesBlocked: an operator has made the bucket READONLY. Nothing was done.
	WritesBlocked Code = 111
	// DiskFull: a disk is nearly full. A write with this code would have added data, and has had no effect.
	DiskFull Code = 112
	// RequestIDUsed: a different call with the same request id has taken effect. This one has not.
	RequestIDUsed Code = 113
	// LostCommits: the database of a replica set has lost commits, and the set has stopped. Nothing was done.
	LostCommits Code = 114
	// HorizonPinned: a transaction keeps the database from reusing space. Only alerts have this code.
	HorizonPinned Code = 115
	// StaleDatabase: a member uses a stale copy of the database, and the others go on. Only alerts have this code.
	StaleDatabase Code = 116
	// TwoMasters: members lead in different copies of the database. Only alerts have this code.
	TwoMasters Code = 117
	// UnsafeDatabase: a setting that makes commits durable has been weakened. Only alerts have this code.
	UnsafeDatabase Code = 118
)

// codeInfo is the name of a code, the reason it carries to users, and what it means in words.
type codeInfo struct{ name, reason, text string }

var codeTable = map[Code]codeInfo{
	WrongBucket:           {"WRONG_BUCKET", reason.NotReady, "the bucket is not here"},
	NonMaster:             {"NON_MASTER", reason.NotReady, "this replica is not the master of its replica set"},
	BucketAlreadyExists:   {"BUCKET_ALREADY_EXISTS", reason.Internal, "the bucket already exists"},
	NoSuchReplicaSet:      {"NO_SUCH_REPLICASET", reason.Internal, "the replica set does not exist"},
	MoveToSelf:            {"MOVE_TO_SELF", reason.Internal, "the bucket is already on that replica set"},
	MissingMaster:         {"MISSING_MASTER", reason.NotReady, "the replica set has no master"},
	TransferIsInProgress:  {"TRANSFER_IS_IN_PROGRESS", reason.NotReady, "the bucket is moving; retry"},
	UnreachableReplicaSet: {"UNREACHABLE_REPLICASET", reason.NotReady, "no member of the replica set answers"},
	NoRouteToBucket:       {"NO_ROUTE_TO_BUCKET", reason.NotReady, "no known replica set has the bucket"},
	NonEmpty:              {"NON_EMPTY", reason.Internal, "the store already exists"},
	UnreachableMaster:     {"UNREACHABLE_MASTER", reason.NotReady, "the master does not answer"},
	OutOfSync:             {"OUT_OF_SYNC", reason.Internal, "the replica is not following its master"},
	HighReplicationLag:    {"HIGH_REPLICATION_LAG", reason.Internal, "the replica is far behind its master"},
	UnreachableReplica:    {"UNREACHABLE_REPLICA", reason.Internal, "a replica does not answer"},
	LowRedundancy:         {"LOW_REDUNDANCY", reason.Internal, "some members are missing"},
	InvalidRebalancing:    {"INVALID_REBALANCING", reason.Internal, "buckets are being sent and received at the same time"},
	SuboptimalReplica:     {"SUBOPTIMAL_REPLICA", reason.Internal, "calls do not go to the preferred replica"},
	UnknownBuckets:        {"UNKNOWN_BUCKETS", reason.Internal, "the location of some buckets is unknown"},
	ReplicaSetIsLocked:    {"REPLICASET_IS_LOCKED", reason.Internal, "the replica set is locked"},
	BucketIsLocked:        {"BUCKET_IS_LOCKED", reason.NotReady, "another operation is changing the bucket"},
	InvalidConfig:         {"INVALID_CFG", reason.Internal, "invalid configuration"},
	BucketIsPinned:        {"BUCKET_IS_PINNED", reason.Internal, "the bucket is pinned"},
	TooManyReceiving:      {"TOO_MANY_RECEIVING", reason.Internal, "too many buckets are moving to this replica set"},
	StorageIsReferenced:   {"STORAGE_IS_REFERENCED", reason.Internal, "a client holds a reference to the bucket"},
	StorageRefAdd:         {"STORAGE_REF_ADD", reason.Internal, "the storage cannot be referenced"},
	StorageRefUse:         {"STORAGE_REF_USE", reason.Internal, "the reference cannot be used"},
	StorageRefDelete:      {"STORAGE_REF_DEL", reason.Internal, "the reference cannot be released"},
	BucketReceiveData:     {"BUCKET_RECV_DATA_ERROR", reason.Internal, "the rows received for the bucket cannot be used"},
	ReplicaSetInBackoff:   {"REPLICASET_IN_BACKOFF", reason.NotReady, "no member of the replica set accepts the call"},
	StorageIsDisabled:     {"STORAGE_IS_DISABLED", reason.NotReady, "the storage is not accepting calls"},
	BucketIsCorrupted:     {"BUCKET_IS_CORRUPTED", reason.StorageFailed, "the bucket's state is inconsistent"},
	RouterIsDisabled:      {"ROUTER_IS_DISABLED", reason.NotReady, "the router is not accepting calls"},
	BucketGC:              {"BUCKET_GC_ERROR", reason.Internal, "the rows of the bucket could not be deleted"},
	BucketInvalidUpdate:   {"BUCKET_INVALID_UPDATE", reason.Internal, "invalid bucket state transition"},
	MasterNotSynced:       {"MASTER_NOT_SYNCED", reason.NotReady, "the new master has not caught up yet"},

	Overloaded:        {"OVERLOADED", reason.Overloaded, "too many calls are in flight; retry later"},
	FunctionNotFound:  {"FUNCTION_NOT_FOUND", reason.Internal, "the function is not registered"},
	FunctionFailed:    {"FUNCTION_FAILED", reason.Internal, "the function failed"},
	ArgumentsTooLarge: {"ARGUMENTS_TOO_LARGE", reason.RequestTooLarge, "the arguments are too large"},
	InvalidArguments:  {"INVALID_ARGUMENTS", reason.Internal, "invalid arguments"},
	StoreFailed:       {"STORE_FAILED", reason.StorageFailed, "the store has failed"},
	StoreClosed:       {"STORE_CLOSED", reason.ShuttingDown, "the store is closed"},
	OutcomeUnknown:    {"OUTCOME_UNKNOWN", reason.OutcomeUnknown, "it is unknown whether the command took effect"},
	TransferIsOver:    {"TRANSFER_IS_OVER", reason.Internal, "that transfer of the bucket has ended"},
	SplitIsInProgress: {"SPLIT_IS_IN_PROGRESS", reason.NotReady, "bucket_count is being doubled"},
	NoMajority:        {"NO_MAJORITY", reason.NoMajority, "the replica set has lost its majority"},
	WritesBlocked:     {"WRITES_BLOCKED", reason.WritesBlocked, "an operator has blocked writes; allow them again with: switchyard shard readonly off BUCKETS"},
	DiskFull:          {"DISK_FULL", reason.DiskFull, "the disk is nearly full"},
	RequestIDUsed:     {"REQUEST_ID_USED", reason.Internal, "an earlier call with this request ID has taken effect"},
	LostCommits:       {"LOST_COMMITS", reason.NoMajority, "the replica set can have no master"},
	HorizonPinned:     {"HORIZON_PINNED", reason.Internal, "a transaction keeps the database from reusing space"},
	StaleDatabase:     {"STALE_DATABASE", reason.Internal, "a member uses a stale copy of the database"},
	TwoMasters:        {"TWO_MASTERS", reason.Internal, "the replica set has two masters"},
	UnsafeDatabase:    {"UNSAFE_DATABASE", reason.Internal, "the database does not make commits durable"},
}

// Codes returns every code, in no particular order.
func Codes() []Code {
	all := make([]Code, 0, len(codeTable))
	for c := range codeTable {
		all = append(all, c)
	}
	return all
}

// String returns the code's name.
func (c Code) String() string {
	if i, ok := codeTable[c]; ok {
		return i.name
	}
	return fmt.Sprintf("CODE(%d)", int(c))
}

// OutOfRange is the cause of a NoRouteToBucket for a number that no bucket has, so that waiting does
// not help. Its value is the bucket_count.
type OutOfRange uint32

// Error names the numbers that there are.
func (n OutOfRange) Error() string { return fmt.Sprintf("buckets are numbered 1 to %d", uint32(n)) }

// Error makes a Code usable as a target of errors.Is.
func (c Code) Error() string { return c.String() }

// Error is an error of the sharded store. It is not changed after it was made.
// errors.Is works with a Code, errors.As with *Error, and a cause is unwrapped.
type Error struct {
	// Code says what is wrong.
	Code Code
	// Bucket is the bucket that was asked for, 0 when there is none.
	Bucket BucketID
	// ReplicaSet is the replica set that answered, if it matters.
	ReplicaSet string
	// Destination is the replica set that has the bucket now, if known.
	Destination string
	// Master is the replica set's master, if known.
	Master string
	// Reason says more, in words; it may be empty.
	Reason string
	// Err is the cause, or nil.
	Err error
}

// Error returns a sentence with all that is known, and the name of the code.
func (e *Error) Error() string {
	var b strings.Builder
	if e.Bucket != 0 {
		fmt.Fprintf(&b, "bucket %d: ", e.Bucket)
	}
	if i, ok := codeTable[e.Code]; ok {
		b.WriteString(i.text)
	} else {
		b.WriteString("store error")
	}
	if e.Reason != "" {
		b.WriteString(": ")
		b.WriteString(e.Reason)
	}
	if e.Err != nil {
		b.WriteString(": ")
		b.WriteString(e.Err.Error())
	}
	for _, p := range [...]struct{ name, value string }{
		{"replica set", e.ReplicaSet}, {"destination", e.Destination}, {"master", e.Master},
	} {
		if p.value != "" {
			fmt.Fprintf(&b, ", %s %s", p.name, p.value)
		}
	}
	fmt.Fprintf(&b, " (%s)", e.Code)
	return b.String()
}

// Is reports whether target is this error's Code, or an *Error of the same code.
func (e *Error) Is(target error) bool {
	switch t := target.(type) {
	case Code:
		return t == e.Code
	case *Error:
		return t.Code == e.Code
	}
	return false
}

// As turns the error into the *reason.Error that users see, for errors.As and so for
// reason.From: a store's error that nobody handled keeps its reason on the wire.
func (e *Error) As(target any) bool {
	t, ok := target.(**reason.Error)
	if !ok {
		return false
	}
	r := e.UserReason()
	meta, text := map[string]string{"store": e.Code.String()}, strings.TrimSuffix(e.Error(), " ("+r+")")
	if e.Code == NoMajority {
		// Users can do something about it, so they get no more than what they need for that.
		meta["replica_set"] = e.ReplicaSet
		text = fmt.Sprintf("replica set %s of the store has lost its majority: %s; start the missing nodes", e.ReplicaSet, e.Reason)
	}
	user := reason.New(reason.Code(r), r, meta, "%s", text)
	return errors.As(user, t)
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// UserReason returns the reason of package api/reason under which the error reaches
// a user when nobody handled it.
func (e *Error) UserReason() string {
	if e.Code == OutcomeUnknown {
		switch {
		case errors.Is(e.Err, context.DeadlineExceeded):
			return reason.DeadlineExceeded
		case errors.Is(e.Err, context.Canceled):
			return reason.RequestCancelled
		}
	}
	if i, ok := codeTable[e.Code]; ok {
		return i.reason
	}
	return reason.Internal
}

package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Code is the category of an error, and an error itself: use errors.Is(err,
// store.OutcomeUnknown). Every error of a Client has a Code, unless its context
// ended before anything was known. The text of the error has details, with the
// names that docs/sharding.md explains.
type Code int

// These are the codes of errors.
const (
	// Unavailable means that nothing was done, because nodes could not be
	// reached, had no master, or were moving the bucket until the call timed
	// out. The text says what an operator should check if this persists.
	Unavailable Code = iota + 1
	// OutcomeUnknown means that a write was in progress when its node or
	// connection was lost, or the call timed out. The write may have taken
	// effect, may still do so, or may never do so. Read the data to find out,
	// or repeat the call if it had a [RequestID].
	OutcomeUnknown
	// Overloaded means that nothing was done, because too many calls are in
	// flight. Retry later with fewer calls.
	Overloaded
	// FunctionNotFound means that nothing was done, because a member of the
	// replica set has no function with this name, or because a write function
	// was called as a read function or the other way round.
	FunctionNotFound
	// FunctionFailed means that the function returned an error or panicked. Its
	// changes were discarded.
	FunctionFailed
	// InvalidArguments means that nothing was done, because the sharding key,
	// the arguments, their size or the space is invalid.
	InvalidArguments
	// InvalidOptions means that the options are invalid or do not match the
	// cluster.
	InvalidOptions
	// Closed means that nothing was done, because the client has been closed.
	Closed
	// RefLost means that a [Ref] may have ended early, because the master changed
	// or could not be reached. The bucket may have moved.
	RefLost
	// Disabled means that nothing was done, because of [Client.SetEnabled].
	Disabled
	// RequestIDUsed means that an earlier call with this [RequestID] has taken
	// effect, but had another function or other arguments. This call was not run.
	// Do not repeat it with a new ID unless both are meant to take effect.
	RequestIDUsed
)

var codeNames = map[Code]string{
	Unavailable: "unavailable", OutcomeUnknown: "outcome unknown", Overloaded: "overloaded", FunctionNotFound: "function not found",
	FunctionFailed: "function failed", InvalidArguments: "invalid arguments", InvalidOptions: "invalid options", Closed: "closed",
	RefLost: "reference lost", Disabled: "disabled", RequestIDUsed: "request ID already used",
}

// Error returns the name of the code.
func (c Code) Error() string {
	if name, ok := codeNames[c]; ok {
		return name
	}
	return fmt.Sprintf("code %d", int(c))
}

// coded is an error and its code.
type coded struct {
	code Code
	err  error
}

func (e *coded) Error() string { return e.err.Error() }

// Unwrap lets errors.Is and errors.As find the code and the cause.
func (e *coded) Unwrap() []error { return []error{e.code, e.err} }

func newError(code Code, format string, args ...any) error {
	return &coded{code, fmt.Errorf("store: "+format, args...)}
}

// codes are those of the errors that a router returns. Others say that a call could not be made.
var codes = map[shard.Code]Code{
	shard.OutcomeUnknown:    OutcomeUnknown,
	shard.Overloaded:        Overloaded,
	shard.FunctionNotFound:  FunctionNotFound,
	shard.FunctionFailed:    FunctionFailed,
	shard.ArgumentsTooLarge: InvalidArguments,
	shard.InvalidArguments:  InvalidArguments,
	shard.RequestIDUsed:     RequestIDUsed,
	shard.InvalidConfig:     InvalidOptions,
	shard.RouterIsDisabled:  Disabled,
	shard.NoSuchReplicaSet:  InvalidArguments,
}

// withCode gives an error of a router its code.
func withCode(err error, write bool) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*shard.Error](err); ok {
		code, ok := codes[e.Code]
		switch {
		case ok:
		case write && (e.Code == shard.StoreFailed || e.Code == shard.StoreClosed):
			code = OutcomeUnknown // the member ended while it had the command
		default:
			code = Unavailable
		}
		return &coded{code, err}
	}
	if _, ok := errors.AsType[*storage.RemoteError](err); ok {
		return &coded{FunctionFailed, err}
	}
	return err // of the context
}

// MapError lists the buckets on which a MapCall failed. errors.Is finds the
// codes of all of them.
type MapError struct {
	// Failed has the error of each bucket on which the function failed. With
	// [OutcomeUnknown], the function may have taken effect there. With any
	// other code, it has not.
	Failed map[Bucket]error
	// cause is the same in the router's words.
	cause *router.MapError
}

func newMapError(cause *router.MapError) *MapError {
	e := &MapError{Failed: make(map[Bucket]error, len(cause.Failed)), cause: cause}
	for b, err := range cause.Failed {
		e.Failed[Bucket(b)] = withCode(err, true)
	}
	return e
}

// Error returns the number of buckets, and the error of one of them.
func (e *MapError) Error() string { return e.cause.Error() }

// Unwrap returns one error of each code.
func (e *MapError) Unwrap() []error {
	var all []error
	seen := map[Code]bool{}
	for _, b := range slices.Sorted(maps.Keys(e.Failed)) {
		if code, _ := errors.AsType[Code](e.Failed[b]); !seen[code] {
			seen[code] = true
			all = append(all, e.Failed[b])
		}
	}
	return all
}

package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// codeOf is the gRPC code of an error of the store, by what it asks of the caller: another
// argument, another moment, or something to be changed first.
func codeOf(e *shard.Error) codes.Code {
	switch e.Code {
	case shard.InvalidConfig, shard.InvalidArguments, shard.ArgumentsTooLarge:
		return codes.InvalidArgument
	case shard.NoSuchReplicaSet, shard.FunctionNotFound:
		return codes.NotFound
	case shard.NonEmpty, shard.BucketAlreadyExists:
		return codes.AlreadyExists
	case shard.MoveToSelf, shard.BucketIsPinned, shard.ReplicaSetIsLocked, shard.BucketInvalidUpdate, shard.TransferIsInProgress,
		shard.BucketIsLocked, shard.StorageIsReferenced, shard.StorageRefAdd, shard.TransferIsOver, shard.SplitIsInProgress:
		return codes.FailedPrecondition
	case shard.Overloaded, shard.TooManyReceiving:
		return codes.ResourceExhausted
	case shard.WritesBlocked:
		return codes.Unavailable
	case shard.OutcomeUnknown:
		return codes.Unknown
	case shard.BucketIsCorrupted:
		return codes.DataLoss
	}
	if u := e.UserReason(); u == reason.NotReady || u == reason.NoMajority || e.Code == shard.UnreachableReplica || e.Code == shard.StoreClosed || e.Code == shard.OutOfSync {
		return codes.Unavailable
	}
	return codes.Internal
}

// UserError puts an error into the form that users get: one of the store keeps its name as the reason.
func UserError(err error) error {
	e, ok := errors.AsType[*shard.Error](err)
	if !ok {
		if err == nil {
			return nil
		}
		return reason.From(err)
	}
	code := codeOf(e)
	if _, ok := errors.AsType[shard.OutOfRange](e); ok {
		code = codes.InvalidArgument
	}
	meta := map[string]string{"replica_set": e.ReplicaSet, "destination": e.Destination, "master": e.Master}
	maps.DeleteFunc(meta, func(_, value string) bool { return value == "" })
	if e.Bucket != 0 {
		meta["bucket"] = strconv.Itoa(int(e.Bucket))
	}
	return reason.New(code, e.Code.String(), meta, "%s", text(err, e))
}

// text is the sentence of an error without the name of its code, which is beside it.
func text(err error, e *shard.Error) string {
	return strings.TrimSuffix(err.Error(), " ("+e.Code.String()+")")
}

// failure is what is told of a bucket that failed.
func failure(b shard.BucketID, err error) *v1.BucketFailure {
	f := &v1.BucketFailure{Bucket: uint32(b), Text: err.Error()}
	if e, ok := errors.AsType[*shard.Error](err); ok {
		f.Code, f.Text = e.Code.String(), text(err, e)
	} else if errors.Is(err, context.Canceled) {
		f.Code = reason.RequestCancelled
	}
	return f
}

// plain is an error of this package: it is one of the store, in words of its own.
type plain struct {
	of   *shard.Error
	text string
}

func (p *plain) Error() string { return p.text + " (" + p.of.Code.String() + ")" }

// Unwrap returns the error of the store.
func (p *plain) Unwrap() error { return p.of }

func invalid(format string, args ...any) error {
	return &plain{&shard.Error{Code: shard.InvalidArguments}, fmt.Sprintf(format, args...)}
}

func misconfigured(set, format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	if set != "" {
		text = "replica set " + set + ": " + text
	}
	return &plain{&shard.Error{Code: shard.InvalidConfig, ReplicaSet: set}, text}
}

func noSet(name string, known []string) error {
	text := fmt.Sprintf("replica set %q does not exist; no replica set is known", name)
	if len(known) > 0 {
		text = fmt.Sprintf("replica set %q does not exist; known replica sets: %s", name, strings.Join(known, ", "))
	}
	return &plain{&shard.Error{Code: shard.NoSuchReplicaSet, ReplicaSet: name}, text}
}

// noBucket is the error of a bucket that cannot be.
func noBucket(b, count uint32) error {
	none := shard.OutOfRange(count)
	return &plain{&shard.Error{Code: shard.NoRouteToBucket, Bucket: shard.BucketID(b), Err: none}, fmt.Sprintf("bucket %d does not exist; %v", b, none)}
}

package crud

import (
	"errors"
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/table"
)

var kinds = []error{table.ErrNotFound, table.ErrDuplicate, table.ErrSchema, table.ErrInvalid}

func announces(err, kind error) bool { return strings.HasPrefix(err.Error()+":", kind.Error()+":") }

// SendError prepares the error of a function for the network, which carries only its text: an
// error that wraps one of package table has to begin with it.
func SendError(err error) error {
	for _, kind := range kinds {
		if errors.Is(err, kind) && !announces(err, kind) {
			return fmt.Errorf("%v: %w", kind, err)
		}
	}
	return err
}

// ReceiveError lets errors.Is find the error of package table in the error of a call.
func ReceiveError(err error) error {
	if remote, ok := errors.AsType[*storage.RemoteError](err); ok {
		if kind := kindOf(remote); kind != nil {
			return received{err, kind}
		}
	}
	return err
}

// kindOf returns the error of package table with which the text of an error begins, or nil.
func kindOf(err error) error {
	for _, kind := range kinds {
		if announces(err, kind) {
			return kind
		}
	}
	return nil
}

type received struct {
	error
	kind error
}

func (e received) Unwrap() []error { return []error{e.error, e.kind} }

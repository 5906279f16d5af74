package crud

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/spaces/table"
)

// SendError makes an error of package table begin with the text of its kind, which is how clients
// of earlier releases recognise it.
func SendError(err error) error {
	if kind := kindOf(err); kind != nil && kindFromText(err.Error()) != kind {
		return fmt.Errorf("%v: %w", kind, err)
	}
	return err
}

// ReceiveError lets errors.Is find the error of package table in the error of a call.
func ReceiveError(err error) error {
	if remote, ok := errors.AsType[*storage.RemoteError](err); ok {
		if kind := cmp.Or(table.Kinds[remote.Kind], kindFromText(remote.Error())); kind != nil {
			return received{err, kind}
		}
	}
	return err
}

// kindOf returns the first error of package table that err wraps, or nil.
func kindOf(err error) error {
	kind, _ := errors.AsType[storage.KindedError](err)
	return kind
}

// kindFromText is the fallback for errors without a code: those from nodes of earlier releases, and
// those in the result of a batch, whose format is fixed.
func kindFromText(text string) error {
	for _, kind := range table.Kinds {
		if strings.HasPrefix(text+":", kind.Error()+":") {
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

package wire

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// ErrResultCount is the error of a response that does not fit its request.
var ErrResultCount = errors.New("switchyard: the server returned the wrong number of results")

// ItemsResponse is a CompleteTasksResponse or ReleaseTasksResponse. Errs stays
// nil when no item failed.
type ItemsResponse struct {
	Want int
	Errs []error
}

// DecodeWire implements Response.
func (r *ItemsResponse) DecodeWire(data []byte) error {
	n := 0
	err := eachItem(data, 1, func(item []byte) error {
		if n == r.Want {
			return ErrResultCount
		}
		n++
		return EachField(item, func(field protowire.Number, _ uint64, bytes []byte) error {
			if field != 1 {
				return nil
			}
			itemErr, err := DecodeItemError(bytes)
			if err != nil {
				return err
			}
			if r.Errs == nil {
				r.Errs = make([]error, r.Want)
			}
			r.Errs[n-1] = itemErr
			return nil
		})
	})
	if err == nil && n != r.Want {
		err = ErrResultCount
	}
	return err
}

// DecodeItemError decodes an ItemError.
func DecodeItemError(data []byte) (itemErr, err error) {
	var item v1.ItemError
	if err := proto.Unmarshal(data, &item); err != nil {
		return nil, err
	}
	return reason.FromItem(&item), nil
}

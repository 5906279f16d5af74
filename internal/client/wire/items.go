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
// nil when no item failed, and Unread when none has left messages.
type ItemsResponse struct {
	Want   int
	Errs   []error
	Unread []int32
}

// DecodeWire implements Response.
func (r *ItemsResponse) DecodeWire(data []byte) error {
	n := 0
	err := eachItem(data, 1, func(item []byte) error {
		if n == r.Want {
			return ErrResultCount
		}
		n++
		return EachField(item, func(field protowire.Number, number uint64, bytes []byte) error {
			if field == 2 {
				if r.Unread == nil {
					r.Unread = make([]int32, r.Want)
				}
				r.Unread[n-1] = int32(number)
			}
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

package adds

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// request is an AddTasksRequest made of encoded pieces.
type request struct {
	prefix []byte
	calls  []*Call
}

func (r *request) WireSize() int {
	size := len(r.prefix) + len(r.suffix())
	for _, call := range r.calls {
		size += len(call.Encoded)
	}
	return size
}

func (r *request) AppendWire(dst []byte) []byte {
	dst = append(dst, r.prefix...)
	for _, call := range r.calls {
		dst = append(dst, call.Encoded...)
	}
	return append(dst, r.suffix()...)
}

// suffix sets item_errors in a request with several tasks.
func (r *request) suffix() string {
	if len(r.calls) == 1 && len(r.calls[0].Outcomes) <= 1 {
		return ""
	}
	return "\x28\x01"
}

// TaskID returns that of the first task, whose first field it is.
func (r *request) TaskID() string {
	task, _ := protowire.ConsumeBytes(r.calls[0].Encoded[1:])
	id, _ := protowire.ConsumeBytes(task[1:])
	return wire.Text(id)
}

// response is an AddTasksResponse: it hands the results to the calls, in the
// order of the request.
type response struct {
	calls []*Call
	route *transport.Route
}

func (r *response) DecodeWire(data []byte) error {
	call, next := 0, 0
	err := wire.EachField(data, func(field protowire.Number, _ uint64, item []byte) error {
		if field == 2 {
			r.route.Learn(item)
		}
		if field != 1 || item == nil {
			return nil
		}
		for call < len(r.calls) && next == len(r.calls[call].Outcomes) {
			call, next = call+1, 0
		}
		if call == len(r.calls) {
			return wire.ErrResultCount
		}
		var outcome Outcome
		if err := outcome.decode(item); err != nil {
			return err
		}
		r.calls[call].Outcomes[next] = outcome
		next++
		return nil
	})
	if err != nil {
		return err
	}
	for call < len(r.calls) && next == len(r.calls[call].Outcomes) {
		call, next = call+1, 0
	}
	if call < len(r.calls) {
		return wire.ErrResultCount
	}
	return nil
}

// Outcome is a result of AddTasksResponse.
type Outcome struct {
	AlreadyAdded, Merged bool
	// ID is set only after a merge. Otherwise it is the one that the client made.
	ID       string
	Sequence uint64
	Warning  string
	Err      error
}

func (o *Outcome) decode(data []byte) error {
	var id []byte
	err := wire.EachField(data, func(field protowire.Number, value uint64, bytes []byte) (err error) {
		switch field {
		case 1:
			id = bytes
		case 2:
			o.AlreadyAdded = value != 0
		case 3:
			o.Err, err = wire.DecodeItemError(bytes)
		case 4:
			o.Merged = value != 0
		case 5:
			o.Sequence = value
		case 6:
			o.Warning = string(bytes)
		}
		return err
	})
	if o.Merged {
		o.ID = string(id)
	}
	return err
}

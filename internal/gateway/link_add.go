package gateway

import (
	"bytes"
	"context"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// addStarter begins the adds of one connection on the goroutine that reads them, if each has a single task. Whatever is unusual, all
// errors of the request included, is left to the general path.
type addStarter struct {
	gate     Gate
	frontend *frontend.Frontend
	cost     *cost
	account  *budget.Account
	// A connection keeps sending the same names, so their strings are used again.
	namespace, queue, kind string
}

// startedAdd is all that such an add allocates, but for its ID and payload.
type startedAdd struct {
	frontend.Add
	task  v1.TaskSpec
	tasks [1]*v1.TaskSpec

	ctx   context.Context
	reply link.Reply
	work  budget.Reservation
	size  int
}

func (s *addStarter) Start(ctx context.Context, method, message []byte, timeout time.Duration, reply link.Reply) bool {
	c := s.cost
	if string(method) != v1.TaskService_AddTasks_FullMethodName || len(message) > min(budget.Small, c.limits.RequestBytes) || !s.gate.knows(ctx) {
		return false
	}
	weight := c.request.Proto(message, &c.limits)
	if weight.Items() != 1 || weight.Check() != nil {
		return false
	}
	work, err := s.account.Work(weight.Bytes() + c.response)
	if err != nil {
		return false
	}
	a := &startedAdd{ctx: ctx, reply: reply, work: work, size: len(message)}
	a.Caller = a
	if s.decode(message, a) && s.frontend.StartAdd(ctx, &a.Add, timeout) {
		return true
	}
	a.work.Release()
	return false
}

// Added answers the call.
func (a *startedAdd) Added(result *v1.AddTasksResponse_Result, hint *v1.NodeHint, err error) {
	a.work.Release()
	var message []byte
	switch {
	case err != nil:
	case hint != nil:
		message, err = proto.Marshal(&v1.AddTasksResponse{Results: []*v1.AddTasksResponse_Result{result}, Hint: hint})
	default:
		options := proto.MarshalOptions{UseCachedSize: true}
		size := proto.Size(result)
		message = protowire.AppendTag(make([]byte, 0, 1+protowire.SizeBytes(size)), 1, protowire.BytesType)
		message, err = options.MarshalAppend(protowire.AppendVarint(message, uint64(size)), result)
	}
	countWaste(a.ctx, err, a.size)
	a.reply.Send(message, err)
}

// jsonBytesMark is the field json_bytes of a task, which encoders write last.
var jsonBytesMark = protowire.AppendVarint(protowire.AppendTag(nil, 24, protowire.VarintType), 1)

// decode decodes a request with one task into a, and reports whether it is well formed.
func (s *addStarter) decode(data []byte, a *startedAdd) bool {
	req, t := &a.Request, &a.task
	plain := eachString(data, func(field protowire.Number, value []byte) bool {
		switch field {
		case 1:
			return reuse(&req.Namespace, &s.namespace, value)
		case 2:
			return reuse(&req.Queue, &s.queue, value)
		case 3:
			a.tasks[0], req.Tasks = t, a.tasks[:]
			// If the mark is really the end of a payload, the rest is cut short and does not decode.
			value, t.JsonBytes = bytes.CutSuffix(value, jsonBytesMark)
			return eachString(value, func(field protowire.Number, value []byte) bool {
				switch field {
				case 1:
					t.Id = string(value)
					return utf8.Valid(value)
				case 2:
					return reuse(&t.Kind, &s.kind, value)
				case 3:
					t.Payload = bytes.Clone(value)
					return true
				}
				return false
			})
		}
		return false
	})
	return plain || proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, req) == nil
}

// eachString passes the fields of a message to take. It returns false if take does, or if a field is not a string, bytes or a message.
func eachString(data []byte, take func(protowire.Number, []byte) bool) bool {
	for len(data) > 0 {
		field, kind, n := protowire.ConsumeTag(data)
		if n < 0 || kind != protowire.BytesType {
			return false
		}
		value, m := protowire.ConsumeBytes(data[n:])
		if m < 0 || !take(field, value) {
			return false
		}
		data = data[n+m:]
	}
	return true
}

// longestReused keeps a connection from holding on to much memory.
const longestReused = 255

// reuse sets to, and allocates only if value differs from last. It returns false for text that is too long or not UTF-8.
func reuse(to, last *string, value []byte) bool {
	if *last != string(value) {
		if len(value) > longestReused || !utf8.Valid(value) {
			return false
		}
		*last = string(value)
	}
	*to = *last
	return true
}

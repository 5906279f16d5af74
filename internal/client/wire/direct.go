package wire

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// DirectConn turns a Request and a Response into generated ones, for a connection
// that knows no others.
type DirectConn struct{ grpc.ClientConnInterface }

// Invoke makes a call.
func (d DirectConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	own, isOwn := reply.(Response)
	if !isOwn {
		return d.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	}
	var request, response proto.Message
	switch method {
	case v1.TaskService_AddTasks_FullMethodName:
		request = &v1.AddTasksRequest{}
		response = &v1.AddTasksResponse{}
	case v1.TaskService_PollTasks_FullMethodName:
		request = &v1.PollTasksRequest{}
		response = &v1.PollTasksResponse{}
	case v1.TaskService_CompleteTasks_FullMethodName:
		request = &v1.CompleteTasksRequest{}
		response = &v1.CompleteTasksResponse{}
	case v1.TaskService_ReleaseTasks_FullMethodName:
		request = &v1.ReleaseTasksRequest{}
		response = &v1.ReleaseTasksResponse{}
	default:
		return fmt.Errorf("switchyard: %s has no generated messages for %T", method, reply)
	}
	switch args := args.(type) {
	case Request:
		if err := proto.Unmarshal(args.AppendWire(make([]byte, 0, args.WireSize())), request); err != nil {
			return err
		}
	case proto.Message:
		request = args
	}
	if err := d.ClientConnInterface.Invoke(ctx, method, request, response, opts...); err != nil {
		return err
	}
	data, err := proto.Marshal(response)
	if err != nil {
		return err
	}
	return own.DecodeWire(data)
}

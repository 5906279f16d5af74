package recorded

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// UseHTTP makes a new client add and work on tasks as the Python and TypeScript SDKs do: with JSON over HTTP/1.1, and without
// telling the server its deadline. Calls that manage tasks or the queue stay on gRPC.
func (c *Client) UseHTTP(transport *http.Transport, addr string, others grpc.ClientConnInterface) {
	c.Tasks = v1.NewTaskServiceClient(&httpConn{
		ClientConnInterface: others,
		transport:           transport,
		tasksURL:            "http://" + addr + "/v1/namespaces/default/queues/" + url.PathEscape(c.Queue) + "/tasks",
	})
}

// httpActions has the last word of the route of each method that goes over HTTP.
var httpActions = map[string]string{
	v1.TaskService_AddTasks_FullMethodName:       "add",
	v1.TaskService_AwaitTasks_FullMethodName:     "await",
	v1.TaskService_CompleteTasks_FullMethodName:  "complete",
	v1.TaskService_ExtendLeases_FullMethodName:   "extend",
	v1.TaskService_FailTasks_FullMethodName:      "fail",
	v1.TaskService_PollTasks_FullMethodName:      "poll",
	v1.TaskService_ReleaseTasks_FullMethodName:   "release",
	v1.TaskService_ReportProgress_FullMethodName: "progress",
}

// httpConn turns the calls for one queue into HTTP requests. Only an error that the server has written gets a gRPC code, so any
// other is recorded as an unknown outcome.
type httpConn struct {
	grpc.ClientConnInterface
	transport *http.Transport
	tasksURL  string
}

func (c *httpConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	action, ok := httpActions[method]
	if !ok {
		return c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	}
	body, err := encodeRequest(args.(proto.Message))
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.tasksURL+":"+action, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	// The transport repeats a POST only if it has written none of it, so each record is still one request.
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return httpError(response.Status, answer)
	}
	return decodeResponse(answer, reply.(proto.Message))
}

// httpError goes by the code in the body. The status does not tell the outcome: 409 can be a refusal or an aborted call.
func httpError(status string, body []byte) error {
	var e struct{ Code, Reason, Message string }
	if err := json.Unmarshal(body, &e); err != nil || code.Code_value[e.Code] == 0 {
		return fmt.Errorf("HTTP %s: %.200s", status, body)
	}
	return reason.New(codes.Code(code.Code_value[e.Code]), e.Reason, nil, "%s", e.Message)
}

package gateway

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/gateway/taskjson"
	"github.com/switchyard-dev/switchyard/internal/net/plainhttp"
)

// Add, poll, complete, extend and record are nearly all of the requests, so they go directly from package taskjson to the frontend. They pass
// the same guards as others. Anything unusual is left to the generated gateway before it has had an effect.

// directCall decodes a body and calls the frontend. If it declines the body, it returns false and has done nothing.
type directCall func(f httpFrontend, ctx context.Context, namespace, queue string, body []byte) (resp proto.Message, ok bool, err error)

func direct[Request any, Response proto.Message](
	read func(namespace, queue string, body []byte) (Request, bool), call func(httpFrontend, context.Context, Request) (Response, error),
) directCall {
	return func(f httpFrontend, ctx context.Context, namespace, queue string, body []byte) (proto.Message, bool, error) {
		req, ok := read(namespace, queue, body)
		if !ok {
			return nil, false, nil
		}
		resp, err := call(f, ctx, req)
		return resp, true, err
	}
}

// directCalls has them by the end of their path.
var directCalls = map[string]directCall{
	"tasks:add":      direct(taskjson.ReadAdd, httpFrontend.AddTasks),
	"tasks:poll":     direct(taskjson.ReadPoll, httpFrontend.PollTasks),
	"tasks:complete": direct(taskjson.ReadComplete, httpFrontend.CompleteTasks),
	"tasks:extend":   direct(taskjson.ReadExtend, httpFrontend.ExtendLeases),
	"tasks:record":   direct(taskjson.ReadRecord, httpFrontend.RecordSteps),
}

// directRoute is what the path and headers of a request say. Its call is nil for a request that needs the generated gateway.
type directRoute struct {
	call             directCall
	namespace, queue string
	timeout          time.Duration // 0 for none
}

func directRouteOf(r *http.Request) directRoute {
	namespace, queue, action := queueAction(r)
	route := directRoute{call: directCalls[action], namespace: namespace, queue: queue}
	for name, values := range r.Header {
		// The gateway gives these a meaning, and drops credentials that are not ASCII.
		switch {
		case name == "Grpc-Timeout":
			if route.timeout, _ = grpcTimeout(values[0]); route.timeout == 0 {
				return directRoute{}
			}
		case strings.HasPrefix(name, "Grpc-"), name == "Te", name == "Authorization" && !isPrintable(values[0]):
			return directRoute{}
		}
	}
	return route
}

// queueAction splits the path of a POST to a queue. The action is empty for any other request, and for one with parameters.
func queueAction(r *http.Request) (namespace, queue, action string) {
	rest, inNamespace := strings.CutPrefix(r.URL.Path, "/v1/namespaces/")
	namespace, rest, _ = strings.Cut(rest, "/")
	rest, inQueue := strings.CutPrefix(rest, "queues/")
	queue, action, _ = strings.Cut(rest, "/")
	// ServeMux redirects a path with an empty segment, or one of dots.
	clean := strings.Trim(namespace, ".") != "" && strings.Trim(queue, ".") != "" && r.URL.RawPath == ""
	if r.Method != http.MethodPost || !inNamespace || !inQueue || !clean || r.URL.RawQuery != "" {
		return "", "", ""
	}
	return namespace, queue, action
}

// plainKind lets package plainhttp serve all that producers and workers usually send.
func (h *apiHandler) plainKind(r *http.Request) plainhttp.Kind {
	// The console and gRPC write their responses in pieces.
	if OriginOf(r.Context()).Listener.Console || strings.HasPrefix(r.Header.Get("Content-Type"), grpcMedia) {
		return plainhttp.Other
	}
	_, _, action := queueAction(r)
	if limit, _ := bodyLimit(action == "tasks:poll", &h.limits); r.ContentLength > limit {
		return plainhttp.Other
	}
	switch action {
	case "tasks:poll":
		return plainhttp.Waiting
	case "tasks:add", "tasks:complete", "tasks:extend", "tasks:fail", "tasks:release", "tasks:record", "tasks:log", "tasks:stream":
		return plainhttp.Brief
	}
	return plainhttp.Other
}

func isPrintable(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// withDirect spares direct calls the search in mux.
func withDirect(mux http.Handler, api *apiHandler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if route := directRouteOf(r); route.call != nil {
			api.serve(w, r, route)
		} else {
			mux.ServeHTTP(w, r)
		}
	})
}

// serveDirect answers a request, unless its body is declined.
func (h *apiHandler) serveDirect(ctx context.Context, w http.ResponseWriter, r *http.Request, route directRoute, body []byte) bool {
	if route.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, route.timeout)
		defer cancel()
	}
	resp, ok, err := route.call(httpFrontend{h.Frontend}, ctx, route.namespace, route.queue, body)
	if !ok {
		return false
	}
	if err == nil {
		err = statusOfOneTask(ctx, w, resp)
	}
	if err == nil {
		buffer := jsonBuffers.Get().(*[]byte)
		defer jsonBuffers.Put(buffer)
		var data []byte
		if data, err = encodeDirect(ctx, buffer, resp); err == nil {
			w.Header()["Content-Type"] = jsonContentType
			if len(data) > unchunkedBytes {
				w.Header().Set("Content-Length", strconv.Itoa(len(data)))
			}
			_, _ = w.Write(data) // answerWriter notices a failure.
			return true
		}
	}
	writeError(w, r, h.Logger, err)
	return true
}

var jsonContentType = slices.Clip([]string{"application/json"})

const (
	// unchunkedBytes is the size up to which net/http works out the length of a response.
	unchunkedBytes = 2048
	// maxKeptBuffer is small, because a buffer counts against the memory budget only with what is in it.
	maxKeptBuffer = 16 << 10
)

var jsonBuffers = sync.Pool{New: func() any { return new([]byte) }}

// encodeDirect returns the JSON of a response, in buffer if it is small.
func encodeDirect(ctx context.Context, buffer *[]byte, resp proto.Message) ([]byte, error) {
	encoded, err := encodeAnswer(ctx, resp)
	if data, large := encoded.(encodedJSON); large {
		return data, err
	}
	data, ok := taskjson.Append(slices.Grow((*buffer)[:0], jsonBytes(resp)), resp)
	if !ok {
		return marshalJSON(resp)
	}
	if cap(data) <= maxKeptBuffer {
		*buffer = data
	}
	return data, nil
}

// The usual sizes of the JSON of a task without its content, and of the result of an add.
const taskJSONBytes, resultJSONBytes = 200, 100

// jsonBytes estimates the size of a response's JSON, so that its buffer seldom has to grow.
func jsonBytes(resp proto.Message) int {
	switch m := resp.(type) {
	case *v1.AddTasksResponse:
		return len(m.GetResults()) * resultJSONBytes
	case *v1.PollTasksResponse:
		return answerBytes(m)/3*4 + len(m.GetTasks())*taskJSONBytes
	}
	return 0
}

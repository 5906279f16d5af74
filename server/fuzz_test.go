package server

import (
	"bufio"
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/node/serverhook"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

// unconnected returns a server whose handlers are called directly. They turn panics into INTERNAL errors.
func unconnected(f *testing.F) *Server {
	type refusing struct{ frontend.Backend }
	type rest struct{ core }
	type behind struct{ rest } // one level deeper, so that the methods of refusing are chosen
	c := DefaultConfig()
	c.Listen, c.Memory = "127.0.0.1:0", true
	s, err := newServer(c, nil, slog.New(slog.DiscardHandler), serverhook.Options{}, func(prometheus.Registerer, *node.Spans, func(error)) (core, error) {
		return struct {
			refusing
			behind
		}{refusing{noBackend{}}, behind{rest{newTinyCore()}}}, nil
	})
	require.NoError(f, err)
	f.Cleanup(func() { require.NoError(f, s.Close()) })
	return s
}

func httpSeeds() (all []string) {
	post := "POST " + addPath + " HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
	for _, rest := range []string{
		"Content-Length: 4611686018427387904\r\n\r\n{}", "Content-Length: -1\r\n\r\n", "Content-Length: 2\r\nContent-Length: 3\r\n\r\n{}",
		"Transfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n", "Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n",
		"Expect: 100-continue\r\nContent-Length: 99999999\r\n\r\n", "Grpc-Timeout: x\r\nGrpc-Metadata-A-Bin: !\r\n\r\n",
	} {
		all = append(all, post+rest)
	}
	for _, request := range []string{"POST " + addPath + "?tasks.kind=x", "GET " + queuePath + "/dead?pageSize=1e9", "PATCH " + queuePath + "?updateMask=a,b"} {
		all = append(all, string(hostile.HTTP(request, nil, 0)))
	}
	return all
}

func requireNoFault(t *testing.T, s *Server, request []byte) {
	r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(request)))
	if err != nil {
		return
	}
	w := httptest.NewRecorder()
	s.http.Handler.ServeHTTP(w, r)
	require.NotEqual(t, http.StatusInternalServerError, w.Code, w.Body)
}

func FuzzPortHTTP(f *testing.F) {
	s := unconnected(f)
	for _, seed := range httpSeeds() {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, request []byte) { requireNoFault(t, s, request) })
}

func FuzzPortJSON(f *testing.F) {
	s := unconnected(f)
	var requests []string
	for i, m := range apiMethods() {
		verb, path, _ := httpOf(f, m.MethodName)
		requests = append(requests, verb+" "+path)
		f.Add(byte(i), []byte(`{"config":{"rateLimit":"NaN","fairnessKeys":[{"key":"a"}]}}`))
	}
	for _, task := range []string{
		`null`, `{"kind":"a","kind":"b"}`, `{"kind":"\ud800"}`, `{"payload":"***"}`, `{"kind":"k","json":{"a":[1e400]}}`, `{"text":"a","json":1}`,
		`{"maxAttempts":1e999999999}`, `{"kind":"k","timeToLive":"315576000000s","runAt":"0001-01-01T00:00:00Z"}`,
		`{"kind":"k","headers":{"":"\u001b"},"retry":{"multiplier":"NaN"}}`, strings.Repeat("[", 200),
	} {
		f.Add(byte(0), []byte(`{"tasks":[`+task+`]}`))
	}
	f.Fuzz(func(t *testing.T, method byte, body []byte) {
		requireNoFault(t, s, hostile.HTTP(requests[int(method)%len(requests)], body, 0))
	})
}

// noBackend refuses every call that has passed the decoders and the frontend's checks.
type noBackend struct {
	v1.UnimplementedTaskServiceServer
	v1.UnimplementedQueueServiceServer
	v1.UnimplementedCallServiceServer
	v1.UnimplementedStepServiceServer
	v1.UnimplementedScheduleServiceServer
}

// apiMethods returns the methods of the frontend under their full names.
func apiMethods() (all []grpc.MethodDesc) {
	for _, service := range []grpc.ServiceDesc{v1.TaskService_ServiceDesc, v1.QueueService_ServiceDesc, v1.CallService_ServiceDesc, v1.StepService_ServiceDesc, v1.NamespaceService_ServiceDesc, v1.ScheduleService_ServiceDesc} {
		for _, m := range service.Methods {
			all = append(all, grpc.MethodDesc{MethodName: "/" + service.ServiceName + "/" + m.MethodName, Handler: m.Handler})
		}
	}
	return all
}

// grpcSeeds are streams that do not have exactly one complete, uncompressed message.
var grpcSeeds = []string{"", "\x00\x00\x00", "\x00\xff\xff\xff\xff", "\x00\x00\x00\x00\x09\x12", "\x01\x00\x00\x00\x00", strings.Repeat("\x00", 10)}

func (noBackend) KeptParents(context.Context, *v1.Task) ([]*v1.TaskRef, error) { return nil, nil }

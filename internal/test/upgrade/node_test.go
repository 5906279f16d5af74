package upgrade

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// node is a single server that can be started again and again on one directory.
type node struct {
	*harness.Node
	t        *testing.T
	buckets  int
	database *pgtest.Server // has the data instead of the directory, if set
	conn     *grpc.ClientConn
}

func newNode(t *testing.T, program string) *node {
	return &node{Node: harness.Prepare(t, program), t: t}
}

// log returns what the server has printed in all its starts.
func (n *node) log() string {
	text, err := os.ReadFile(n.LogFile())
	require.NoError(n.t, err)
	return string(text)
}

// start runs the server and waits until it takes calls.
func (n *node) start() {
	n.t.Helper()
	store := "--data=data"
	if n.database != nil {
		store = "--postgres-url=" + n.database.URL()
	}
	n.Args = []string{"dev", store, "--listen", n.Addr, "--log-level", "info"}
	n.Set(fmt.Sprint("BUCKET_COUNT=", n.buckets))
	require.NoError(n.t, n.Start(n.t.Context()))
	conn, err := recorded.Dial(n.Addr)
	require.NoError(n.t, err)
	n.t.Cleanup(func() { conn.Close() })
	n.conn = conn
}

func (n *node) stop() {
	n.t.Helper()
	n.conn.Close()
	code, err := n.Stop(syscall.SIGTERM, await.Limit)
	require.NoError(n.t, err)
	require.Zero(n.t, code, "the server stopped with %v", n.State())
}

// try runs a command of the program against the server, and returns what it prints.
func (n *node) try(line string) (string, error) { return n.Run(n.t.Context(), strings.Fields(line)...) }

// run is try for a command that must succeed.
func (n *node) run(line string) string {
	n.t.Helper()
	out, err := n.try(line)
	require.NoError(n.t, err)
	return out
}

// check lets the program inspect the data of a server that does not run.
func (n *node) check() {
	n.t.Helper()
	if n.database != nil {
		n.run("postgres check --postgres-url " + n.database.URL())
	} else {
		n.run("check data")
	}
}

// invoke calls a method, such as "TaskService/GetTask", with a request in JSON. It uses gRPC, because some names of
// the first release cannot stand in the path of a URL.
func (n *node) invoke(key, method, request string) (proto.Message, error) {
	n.t.Helper()
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("switchyard.v1." + strings.ReplaceAll(method, "/", ".")))
	require.NoError(n.t, err, method)
	message := func(d protoreflect.MessageDescriptor) proto.Message {
		kind, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
		require.NoError(n.t, err)
		return kind.New().Interface()
	}
	rpc := found.(protoreflect.MethodDescriptor)
	in, out := message(rpc.Input()), message(rpc.Output())
	require.NoError(n.t, protojson.Unmarshal([]byte(request), in), "%s %.300s", method, request)
	ctx, cancel := context.WithTimeout(n.t.Context(), await.Limit)
	defer cancel()
	if key != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+key)
	}
	return out, n.conn.Invoke(ctx, "/switchyard.v1."+method, in, out)
}

// queue is where tasks are. Sticky names the worker of a sticky queue.
type queue struct {
	Namespace string `json:"namespace"`
	Queue     string `json:"queue"`
	Sticky    string `json:"stickyWorker,omitempty"`
}

// request returns a request about the queue with further fields, which are JSON without the braces.
func (q queue) request(fields string, args ...any) string {
	if fields != "" {
		fields = "," + fmt.Sprintf(fields, args...)
	}
	return strings.TrimSuffix(encode(q), "}") + fields + "}"
}

// call invokes a method that must succeed, for each of its items too.
func (n *node) call(method, request string) proto.Message {
	n.t.Helper()
	answer, err := n.invoke(n.Key, method, request)
	require.NoError(n.t, err, "%s %.300s", method, request)
	require.NoError(n.t, itemError(answer), "%s %.300s", method, request)
	return answer
}

// itemError returns the first error of an item in an answer.
func itemError(answer proto.Message) error {
	return protorange.Range(answer.ProtoReflect(), func(path protopath.Values) error {
		m, ok := path.Index(-1).Value.Interface().(protoreflect.Message)
		if ok && m.Descriptor().Name() == "ItemError" {
			return fmt.Errorf("%v: %v", path.Path, m.Interface())
		}
		return nil
	})
}

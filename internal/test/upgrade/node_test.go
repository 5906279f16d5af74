package upgrade

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// node is a single server that can be started again and again on one directory.
type node struct {
	t        *testing.T
	program  string
	dir      string // has the data directory and the log
	env      []string
	buckets  int
	key      string         // the API key of all calls, if the directory has keys
	database *pgtest.Server // has the data instead of the directory, if set

	addr   string
	conn   *grpc.ClientConn
	cmd    *exec.Cmd
	exited chan struct{}
}

func newNode(t *testing.T, program string) *node {
	n := &node{t: t, program: program, dir: t.TempDir()}
	t.Cleanup(func() {
		n.end(syscall.SIGKILL)
		if log := n.log(); t.Failed() {
			t.Logf("the server's last words:\n%s", log[max(0, len(log)-1500):])
		}
	})
	return n
}

func (n *node) log() string {
	text, _ := os.ReadFile(filepath.Join(n.dir, "log")) // there is none before the first start
	return string(text)
}

// command prepares a run of the program that the user's own settings do not reach.
func (n *node) command(args []string, env ...string) *exec.Cmd {
	cmd := exec.Command(n.program, args...)
	cmd.Dir = n.dir
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SWITCHYARD_") }), env...)
	return cmd
}

// start runs the server and waits until it takes calls.
func (n *node) start() {
	n.t.Helper()
	log, err := os.OpenFile(filepath.Join(n.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(n.t, err)
	defer log.Close()
	addressFile := filepath.Join(n.t.TempDir(), "address")
	store := "--data=data"
	if n.database != nil {
		store = "--postgres-url=" + n.database.URL()
	}
	cmd := n.command([]string{"dev", store, "--listen", "127.0.0.1:0", "--address-file", addressFile, "--log-level", "info"},
		append(n.env, fmt.Sprint("SWITCHYARD_BUCKET_COUNT=", n.buckets))...)
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(n.t, cmd.Start())
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // how it ended is in cmd.ProcessState
		close(exited)
	}()
	n.cmd, n.exited = cmd, exited
	await.True(n.t, "the server takes calls", func() bool {
		select {
		case <-exited:
			n.t.Fatalf("the server does not start: %v", cmd.ProcessState)
		default:
		}
		text, _ := os.ReadFile(addressFile) // missing until then
		n.addr = strings.TrimSpace(string(text))
		return n.addr != ""
	})
	n.conn, err = recorded.Dial(n.addr)
	require.NoError(n.t, err)
}

// end sends a signal to the server, if it runs, and waits for its end.
func (n *node) end(signal syscall.Signal) {
	if n.conn != nil {
		n.conn.Close()
	}
	if n.cmd != nil {
		_ = n.cmd.Process.Signal(signal) // an error means that it has ended
		<-n.exited
	}
}

func (n *node) stop() {
	n.t.Helper()
	n.end(syscall.SIGTERM)
	require.True(n.t, n.cmd.ProcessState.Success(), "the server stopped with %v", n.cmd.ProcessState)
}

// try runs a command of the program against the server, and returns what it prints.
func (n *node) try(line string) (string, error) {
	var stderr strings.Builder
	cmd := n.command(strings.Fields(line), "SWITCHYARD_ADDRESS="+n.addr, "SWITCHYARD_API_KEY="+n.key,
		"SWITCHYARD_PROFILES_FILE="+filepath.Join(n.dir, "profiles"))
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("switchyard %s: %w: %s%s", line, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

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
	answer, err := n.invoke(n.key, method, request)
	require.NoError(n.t, err, "%s %.300s", method, request)
	require.NotRegexp(n.t, `"error":\s*\{`, protojson.Format(answer), "%s %.300s", method, request)
	return answer
}

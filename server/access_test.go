package server

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	rpcs "github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// withKey makes calls with an API key.
func withKey(ctx context.Context, key string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+key)
}

// addKey creates a key with the rights, which apply to some queues.
func addKey(t *testing.T, s *Server, admin, namespace string, rights access.Right, queues ...string) (id, secret string) {
	t.Helper()
	made, err := v1.NewAccessServiceClient(connect(t, s)).CreateKey(withKey(shortly(t), admin), &v1.CreateKeyRequest{
		Name: rights.String(), Grants: []*v1.Grant{{Rights: rights.Proto(), Namespace: namespace, Queues: queues}},
	})
	require.NoError(t, err)
	return made.GetKey().GetId(), made.GetSecret()
}

// messagesOf makes an empty request and an empty response of a method, the request with the queue ns/q.
func messagesOf(t *testing.T, method string) (req, resp proto.Message, streams bool) {
	t.Helper()
	service, name, _ := strings.Cut(method[1:], "/")
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service))
	require.NoError(t, err)
	m := d.(protoreflect.ServiceDescriptor).Methods().ByName(protoreflect.Name(name))
	in, err := protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName())
	require.NoError(t, err)
	out, err := protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())
	require.NoError(t, err)
	r := in.New()
	for field, value := range map[protoreflect.Name]string{"namespace": "ns", "queue": "q"} {
		if f := m.Input().Fields().ByName(field); f != nil {
			r.Set(f, protoreflect.ValueOfString(value))
		}
	}
	return r.Interface(), out.New().Interface(), m.IsStreamingServer()
}

// openAPIPaths are parsed once, which takes long with the race detector.
var openAPIPaths = sync.OnceValues(func() (map[string]map[string]struct{ OperationID string }, error) {
	var doc struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	err := json.Unmarshal(api.OpenAPI(), &doc)
	return doc.Paths, err
})

// httpOf returns how a method is called over HTTP; not ok when it is not.
func httpOf(t testing.TB, method string) (verb, path string, ok bool) {
	t.Helper()
	paths, err := openAPIPaths()
	require.NoError(t, err)
	service, name, _ := strings.Cut(method[1:], "/")
	want := service[strings.LastIndexByte(service, '.')+1:] + "_" + name
	for path, verbs := range paths {
		for verb, o := range verbs {
			if o.OperationID == want {
				path = strings.NewReplacer("{namespace}", "ns", "{queue}", "q", "{id}", "x").Replace(path)
				return strings.ToUpper(verb), path, true
			}
		}
	}
	return "", "", false
}

var namespaceMethods = []string{
	v1.QueueService_EraseTasks_FullMethodName, v1.QueueService_GetErasure_FullMethodName,
	v1.QueueService_ListErasures_FullMethodName, v1.QueueService_StopErasure_FullMethodName,
	v1.QueueService_PutLimit_FullMethodName, v1.QueueService_GetLimit_FullMethodName, v1.QueueService_ListLimits_FullMethodName,
	v1.QueueService_DeleteLimit_FullMethodName, v1.QueueService_ResumeLimit_FullMethodName,
}

// TestAccess_everyMethodNeedsItsRightOverEveryProtocol goes through the table of all methods. Whoever lacks the
// right learns nothing but that; whoever has it gets past the check, and may fail later.
func TestAccess_everyMethodNeedsItsRightOverEveryProtocol(t *testing.T) {
	issuer, token := startIssuer(t)
	s := startSmall(t, func(c *Config) {
		c.Access.OIDC = issuer
		for right := access.Add; right <= access.Admin; right <<= 1 {
			c.Access.Rules = append(c.Access.Rules, AccessRule{Claim: "sub", Value: right.String(), Can: []string{right.String()}, Namespace: "*"})
		}
	})
	_, admin := addKey(t, s, token("admin"), "", access.Admin)
	everything := access.Add | access.Work | access.Read | access.Payloads | access.Manage | access.Operate
	_, elsewhere := addKey(t, s, admin, "other", everything&^access.Operate)
	_, otherQueue := addKey(t, s, admin, "ns", everything&^access.Operate, "other")
	revoked, old := addKey(t, s, admin, "*", access.Admin)
	_, err := v1.NewAccessServiceClient(connect(t, s)).RevokeKey(withKey(shortly(t), admin), &v1.RevokeKeyRequest{Id: revoked})
	require.NoError(t, err)
	with, without := map[access.Right]string{access.Admin: admin}, map[access.Right]string{}
	last := ""
	for _, need := range rpcs.All {
		if without[need.Right] == "" && need.Scope != rpcs.ToNothing {
			if need.Right != access.Admin {
				_, with[need.Right] = addKey(t, s, admin, "ns", need.Right, "q")
			}
			_, without[need.Right] = addKey(t, s, admin, "ns", everything&^need.Right, "q")
			last = without[need.Right]
		}
	}
	await.True(t, "the keys are known", func() bool {
		d := s.core.Keys().Directory()
		return d.ByKey(last) != nil && d.ByKey(old) == nil
	})

	conn, proxied := connect(t, s), connectThroughProxy(t, s.Addr(), nil)
	for _, need := range rpcs.All {
		method := need.Name
		other := access.Payloads
		if need.Right == other {
			other = access.Read
		}
		for name, c := range map[string]struct {
			key  string
			want codes.Code // OK stands for whatever comes after the check
		}{
			"nobody":                     {"", codes.Unauthenticated},
			"a wrong key":                {"swyd_nonsense", codes.Unauthenticated},
			"a revoked key":              {old, codes.Unauthenticated},
			"another namespace":          {elsewhere, codes.PermissionDenied},
			"the right to another queue": {otherQueue, codes.PermissionDenied},
			"all other rights":           {without[need.Right], codes.PermissionDenied},
			"a token without the right":  {token(other.String()), codes.PermissionDenied},
			"a token with the right":     {token(need.Right.String()), codes.OK},
			"the right":                  {with[need.Right], codes.OK},
		} {
			if need.Scope == rpcs.ToNothing && c.want != codes.Unauthenticated {
				if c.key == "" || c.want == codes.OK {
					continue // There is no such right.
				}
				c.want = codes.OK // Any valid credential will do.
			}
			// Only their requests over HTTP name no queue, and then cover those that the caller may read.
			spansQueues := slices.Contains([]string{
				v1.TaskService_SearchTasks_FullMethodName, v1.TaskService_FindTasks_FullMethodName, v1.QueueService_ListKindStats_FullMethodName,
			}, method)
			if c.key == otherQueue && !spansQueues && (need.Scope == rpcs.ToNamespace || need.Scope == rpcs.ToQueueIfNamed) {
				if method == v1.ScheduleService_ListSchedules_FullMethodName || method == v1.QueueService_ListOperations_FullMethodName {
					continue // It depends on whether the request names the queue; see TestSchedules_needRights.
				}
				c.want = codes.OK // it lists only that queue
			}
			if c.key == without[need.Right] && (method == v1.QueueService_GetOperation_FullMethodName || method == v1.TaskService_AwaitTasks_FullMethodName) {
				c.want = codes.OK // Whoever may start an operation or a task may follow it.
			}
			if c.key == with[need.Right] && slices.Contains(namespaceMethods, method) {
				c.want = codes.PermissionDenied // They need the right to all queues, which only the token has.
			}
			for protocol, call := range map[string]func(context.Context) (codes.Code, bool){
				"gRPC":             func(ctx context.Context) (codes.Code, bool) { return overGRPC(ctx, t, conn, method, c.key), true },
				"gRPC on HTTP/1.1": func(ctx context.Context) (codes.Code, bool) { return overGRPC(ctx, t, proxied, method, c.key), true },
				"link":             func(ctx context.Context) (codes.Code, bool) { return overLink(ctx, t, s, method, c.key) },
				"HTTP":             func(ctx context.Context) (codes.Code, bool) { return overHTTP(ctx, t, s, method, c.key) },
			} {
				c := c
				if spansQueues && protocol == "HTTP" && c.key == otherQueue {
					c.want = codes.OK
				}
				if method == v1.TaskService_FindTasks_FullMethodName && protocol != "HTTP" && c.key == without[need.Right] {
					c.want = codes.OK // Whoever may act on a task of that queue may name it.
				}
				ctx, cancel := context.WithTimeout(t.Context(), waitOf(c.want))
				got, spoken := call(ctx)
				cancel()
				// HTTP/1.1 cannot carry a stream of requests, so there the method exists for nobody.
				if protocol == "gRPC on HTTP/1.1" && rpcs.Descriptor(method).IsStreamingClient() {
					if c.want != codes.OK && got != codes.Unimplemented { // The others may run out of their short time.
						t.Errorf("%s over %s with %s: %v, want %v", method, protocol, name, got, codes.Unimplemented)
					}
					continue
				}
				if got != codes.Unauthenticated && got != codes.PermissionDenied {
					got = codes.OK
				}
				if spoken && got != c.want {
					t.Errorf("%s over %s with %s: %v, want %v", method, protocol, name, got, c.want)
				}
			}
		}
	}
}

func TestBackup_passesAProxyThatSpeaksHTTP1(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	stream, err := v1.NewBackupServiceClient(connectThroughProxy(t, s.Addr(), nil)).CreateBackup(shortly(t), &v1.CreateBackupRequest{})
	require.NoError(t, err)
	for resp := new(v1.CreateBackupResponse); resp.GetCounts() == nil; {
		resp, err = stream.Recv()
		require.NoError(t, err)
	}
}

// waitOf is how long a call may take: those that are let in may be polls, which wait.
func waitOf(want codes.Code) time.Duration {
	if want == codes.OK {
		return 20 * time.Millisecond
	}
	return await.Limit
}

func overGRPC(ctx context.Context, t *testing.T, conn *grpc.ClientConn, method, key string) codes.Code {
	req, resp, streams := messagesOf(t, method)
	if key != "" {
		ctx = withKey(ctx, key)
	}
	if !streams {
		return status.Code(conn.Invoke(ctx, method, req, resp))
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err == nil {
		err = errors.Join(stream.SendMsg(req), stream.CloseSend())
	}
	if err == nil {
		err = stream.RecvMsg(resp)
	}
	return status.Code(err)
}

func overLink(ctx context.Context, t *testing.T, s *Server, method, key string) (codes.Code, bool) {
	o := link.ClientOptions{Codec: encoding.GetCodecV2("proto"), MaxMessage: 1 << 20, Dial: func(ctx context.Context) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "tcp", s.Addr())
	}}
	if key != "" {
		o.Authorization = func(context.Context) (string, error) { return "Bearer " + key, nil }
	}
	c := link.NewClient(o)
	defer c.Close()
	req, resp, _ := messagesOf(t, method)
	code := status.Code(c.Invoke(ctx, method, req, resp))
	return code, code != codes.Unimplemented
}

// bodies are for methods whose requests are refused without one before anybody is asked.
var bodies = map[string]string{
	v1.QueueService_CreateQueue_FullMethodName: `{"queue":"q"}`,
	v1.QueueService_UpdateQueue_FullMethodName: `{"config":{"maxAttempts":3}}`,
}

func overHTTP(ctx context.Context, t *testing.T, s *Server, method, key string) (codes.Code, bool) {
	verb, path, ok := httpOf(t, method)
	if !ok {
		return 0, false
	}
	req, err := http.NewRequestWithContext(ctx, verb, "http://"+s.Addr()+path, strings.NewReader(bodies[method]))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	if key != "" {
		req.Header.Set("Authorization", "Bearer "+key)
	}
	resp, err := client(t).Do(req)
	if err != nil {
		return codes.DeadlineExceeded, true
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusUnauthorized:
		return codes.Unauthenticated, true
	case http.StatusForbidden:
		return codes.PermissionDenied, true
	}
	return codes.OK, true
}

func TestAccess_listsShowOnlyWhatOneMaySee(t *testing.T) {
	s, stop := startReal(t, func(c *Config) { c.Memory = true })
	defer func() { require.NoError(t, stop()) }()
	conn := connect(t, s)
	queues, tasks := v1.NewQueueServiceClient(conn), v1.NewTaskServiceClient(conn)
	id := ""
	for _, q := range []string{"mail", "secret"} {
		added, err := tasks.AddTasks(shortly(t), &v1.AddTasksRequest{Queue: q, Tasks: []*v1.TaskSpec{{Kind: "k", Payload: []byte("x"), Headers: map[string]string{"a": "b"}}}})
		require.NoError(t, err)
		id = added.GetResults()[0].GetId()
	}
	_, admin := addKey(t, s, "", "", access.Admin)
	_, reader := addKey(t, s, admin, "default", access.Read, "sec*")
	_, full := addKey(t, s, admin, "default", access.Read|access.Payloads, "sec*")
	await.True(t, "the keys are known", func() bool { return s.core.Keys().Directory().ByKey(full) != nil })

	list, err := queues.ListQueues(withKey(shortly(t), reader), &v1.ListQueuesRequest{PageSize: 1})
	require.NoError(t, err)
	require.Empty(t, list.GetNextPageToken(), "a token would name the hidden queue")
	require.Len(t, list.GetQueues(), 1)
	require.Equal(t, "secret", list.GetQueues()[0].GetQueue().GetName())
	for key, payload := range map[string]string{reader: "", full: "x"} {
		got, err := tasks.GetTask(withKey(shortly(t), key), &v1.GetTaskRequest{Queue: "secret", Id: id})
		require.NoError(t, err)
		require.Equal(t, payload, string(got.GetTask().GetPayload()))
		require.Equal(t, payload != "", len(got.GetTask().GetHeaders()) > 0)

		page, err := tasks.ListTasks(withKey(shortly(t), key), &v1.ListTasksRequest{Queue: "secret", IncludePayloads: true})
		require.NoError(t, err)
		require.Equal(t, payload, string(page.GetTasks()[0].GetPayload()))
		require.Equal(t, payload != "", len(page.GetTasks()[0].GetHeaders()) > 0)
		// Which tasks match would tell what their headers are.
		_, err = tasks.ListTasks(withKey(shortly(t), key), &v1.ListTasksRequest{Queue: "secret", Filter: &v1.TaskFilter{Headers: map[string]string{"a": "b"}}})
		require.Equal(t, payload == "", reason.Of(err) == reason.AccessDenied, "%v", err)
	}
	// Over HTTP, a payload that is left out must not leave its format behind: an empty text is no JSON.
	added, err := tasks.AddTasks(withKey(shortly(t), admin), &v1.AddTasksRequest{Queue: "secret", Tasks: []*v1.TaskSpec{
		{Kind: "k", Payload: []byte(`{"a":1}`), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()},
	}})
	require.NoError(t, err)
	req, err := http.NewRequest(http.MethodGet, "http://"+s.Addr()+"/v1/namespaces/default/queues/secret/tasks/"+added.GetResults()[0].GetId(), nil)
	require.NoError(t, err)
	req.Header.Set("Authorization", "Bearer "+reader)
	resp, err := client(t).Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	var answer struct{ Task map[string]any }
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&answer))
	require.Equal(t, http.StatusOK, resp.StatusCode)
	require.Equal(t, "secret", answer.Task["queue"])
	require.NotContains(t, answer.Task, "json")
	_, err = v1.NewNamespaceServiceClient(conn).CreateNamespace(withKey(shortly(t), admin), &v1.CreateNamespaceRequest{Namespace: "default"})
	require.NoError(t, err)
	for _, key := range []string{reader, admin} {
		ns, err := v1.NewNamespaceServiceClient(conn).DescribeNamespace(withKey(shortly(t), key), &v1.DescribeNamespaceRequest{})
		require.NoError(t, err)
		require.Equal(t, key == admin, ns.GetUsage() != nil, "the usage includes hidden queues")
	}
	// Whether a queue exists makes no difference for who may not see it.
	for _, q := range []string{"mail", "none"} {
		_, err := queues.DescribeQueue(withKey(shortly(t), reader), &v1.DescribeQueueRequest{Queue: q})
		require.Equal(t, reason.AccessDenied, reason.Of(err))
	}
}

func TestAccess_revokedKeyEndsItsPolls(t *testing.T) {
	s, stop := startReal(t, func(c *Config) { c.Memory = true })
	defer func() { require.NoError(t, stop()) }()
	_, admin := addKey(t, s, "", "", access.Admin)
	id, worker := addKey(t, s, admin, "default", access.Work)
	await.True(t, "the keys are known", func() bool { return s.core.Keys().Directory().ByKey(worker) != nil })
	done := make(chan error, 1)
	ctx := withKey(shortly(t), worker)
	go func() {
		_, err := v1.NewTaskServiceClient(connect(t, s)).PollTasks(ctx, &v1.PollTasksRequest{Queue: "q", MaxTasks: 1})
		done <- err
	}()
	await.True(t, "the poll waits", func() bool { return s.frontend.InFlight() == 1 })
	_, err := v1.NewAccessServiceClient(connect(t, s)).RevokeKey(withKey(shortly(t), admin), &v1.RevokeKeyRequest{Id: id})
	require.NoError(t, err)
	require.Equal(t, reason.Unauthenticated, reason.Of(<-done))
	require.NoError(t, ctx.Err(), "it ended before its caller gave up")
}

func TestAccess_keysOutliveARestartWithoutTheStore(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	_, root, err := access.NewKey(strings.NewReader(strings.Repeat("r", 100)))
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "root")
	require.NoError(t, os.WriteFile(file, []byte(root+"\n"), 0o600))
	s, stop := startReal(t, func(c *Config) { c.DataDir, c.Access.RootKeyFile = dir, file })
	_, err = v1.NewAccessServiceClient(connect(t, s)).ListKeys(shortly(t), &v1.ListKeysRequest{})
	require.Equal(t, reason.Unauthenticated, reason.Of(err), "with a root key nothing is ever open")
	_, err = v1.NewAccessServiceClient(connect(t, s)).CreateKey(withKey(shortly(t), root), &v1.CreateKeyRequest{
		Name: "first", Grants: []*v1.Grant{{Rights: access.Add.Proto(), Namespace: "*"}},
	})
	require.NoError(t, err, "the root key can manage keys, so the first need not")
	_, admin := addKey(t, s, root, "", access.Admin)
	await.True(t, "the file has the key", func() bool { return s.core.Keys().Directory().ByKey(admin) != nil })
	require.NoError(t, stop())

	info, err := os.Stat(filepath.Join(dir, node.AccessFile))
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode().Perm())
	// A damaged file keeps no node out: the keys are in the store.
	data, err := os.ReadFile(filepath.Join(dir, node.AccessFile))
	require.NoError(t, err)
	data[len(data)/2] ^= 1
	require.NoError(t, os.WriteFile(filepath.Join(dir, node.AccessFile), data, 0o600))
	s, stop = startReal(t, func(c *Config) { c.DataDir = dir })
	_, err = v1.NewAccessServiceClient(connect(t, s)).ListKeys(withKey(shortly(t), root), &v1.ListKeysRequest{})
	require.Equal(t, reason.Unauthenticated, reason.Of(err), "the root key is gone with the setting")
	keys, err := v1.NewAccessServiceClient(connect(t, s)).ListKeys(withKey(shortly(t), admin), &v1.ListKeysRequest{})
	require.NoError(t, err)
	require.Len(t, keys.GetKeys(), 2)
	require.NoError(t, stop())
}

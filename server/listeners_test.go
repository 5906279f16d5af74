package server

import (
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	rpcs "github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/frontend/namespaces"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/node"
)

// startSmall runs a real node in memory until the test ends.
func startSmall(t *testing.T, change func(*Config)) *Server {
	t.Helper()
	s, stop := startReal(t, func(c *Config) {
		c.Memory, c.BucketCount = true, 4
		change(c)
	})
	t.Cleanup(func() { require.NoError(t, stop()) })
	return s
}

// statusOf makes an HTTP request with pairs of header names and values.
func statusOf(t *testing.T, method, target, body string, headers ...string) int {
	t.Helper()
	req, err := http.NewRequest(method, "http://"+target, strings.NewReader(body))
	require.NoError(t, err)
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	req.Host = req.Header.Get("Host")
	resp, err := client(t).Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Empty(t, resp.Header.Get("Access-Control-Allow-Origin"))
	return resp.StatusCode
}

func TestAdmin_publicPortServesNoOperators(t *testing.T) {
	s := startSmall(t, func(c *Config) { c.Admin, c.Pprof = AdminConfig{Metrics: true}, true })
	public, admin := connect(t, s), connectTo(t, s.AdminAddr())
	methods := []string{"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"}
	for _, need := range rpcs.All {
		method := need.Name
		if need.Scope == rpcs.ToCluster {
			methods = append(methods, method)
		}
	}
	for _, method := range methods {
		req, resp, _ := messagesOf(t, method)
		require.Equal(t, reason.AdminOnly, reason.Of(public.Invoke(shortly(t), method, req, resp)), method)
	}
	require.Equal(t, codes.OK, overGRPC(shortly(t), t, admin, v1.AccessService_ListKeys_FullMethodName, ""))
	for path, want := range map[string]int{"/debug/pprof/": 403, "/metrics": 403, "/healthz": 200} {
		require.Equal(t, want, statusOf(t, "GET", s.Addr()+path, ""), path)
		require.Equal(t, 200, statusOf(t, "GET", s.AdminAddr()+path, ""), path)
	}
}

func TestAdmin_defaultAddressIsOnLoopback(t *testing.T) {
	for listen, want := range map[string]string{
		":7480": "127.0.0.1:7485", "10.0.0.1:80": "127.0.0.1:85", "127.1.2.3:7480": "127.1.2.3:7485", "[::1]:0": "[::1]:0",
	} {
		require.Equal(t, want, defaultAdminAddress(listen))
	}
	l, err := listenAdmin(sockets.OrSystem(nil), Config{Listen: ":65535"}, slog.New(slog.DiscardHandler))
	require.NoError(t, err, "a default that is not available gives way to a free port")
	defer l.Close()
	require.True(t, IsLoopback(l.Addr().String()))
}

func TestAdmin_internalFunctionsCannotBeCalled(t *testing.T) {
	operators := v1.NewClusterServiceClient(connect(t, startSmall(t, func(*Config) {})))
	for _, name := range []string{"matching.take", "matching.write", "matching.depth", "matching.queue.swap", "access.key.revoke", "_bucket.set"} {
		_, err := operators.CallFunction(shortly(t), &v1.CallFunctionRequest{Function: name, Mode: v1.CallMode_CALL_MODE_RW, Bucket: 1})
		require.Equal(t, reason.AccessDenied, reason.Of(err), name)
		stream, err := operators.MapFunction(shortly(t), &v1.MapFunctionRequest{Function: name, Mode: v1.CallMode_CALL_MODE_RW})
		require.NoError(t, err)
		_, err = stream.Recv()
		require.Equal(t, reason.AccessDenied, reason.Of(err), name)
	}
	require.False(t, node.Functions(namespaces.New(nil), nil).Internal("kv.put"))
}

func TestAccess_exposedAddressIsNeverOpenByAccident(t *testing.T) {
	c := DefaultConfig()
	c.Listen, c.DataDir, c.BucketCount = "0.0.0.0:0", t.TempDir(), 4
	_, err := New(c, nil)
	require.ErrorContains(t, err, "access.allow_anonymous")

	s, stop := startReal(t, func(to *Config) { *to = c; to.Access.AllowAnonymous, to.Admin.Shared = true, true })
	_, key := addKey(t, s, "", "", access.Admin)
	require.NoError(t, stop())

	s, stop = startReal(t, func(to *Config) { *to = c })
	defer func() { require.NoError(t, stop()) }()
	_, err = v1.NewAccessServiceClient(connectTo(t, s.AdminAddr())).RevokeKey(withKey(shortly(t), key), &v1.RevokeKeyRequest{All: true})
	require.NoError(t, err)
	require.Equal(t, codes.Unauthenticated, overGRPC(shortly(t), t, connect(t, s), v1.QueueService_ListQueues_FullMethodName, ""))
}

func TestHTTP_webPagesCannotReachTheNode(t *testing.T) {
	s := start(t, newTinyCore(), func(c *Config) { c.Access.Hosts = []string{"queue.internal"} })
	for header, want := range map[[2]string]int{
		{"Content-Type", "application/json; charset=utf-8"}: 200,
		{"Content-Type", "text/plain"}:                      400,
		{"Origin", "http://" + s.Addr()}:                    200,
		{"Origin", "http://evil.example"}:                   403,
		{"Origin", "null"}:                                  403,
		{"Sec-Fetch-Site", "cross-site"}:                    403,
		{"Host", "Queue.internal:80"}:                       200,
		{"Host", "[::1]"}:                                   200,
		{"Host", "localhost.evil.example"}:                  403,
	} {
		got := statusOf(t, "POST", s.Addr()+queuePath+"/tasks:add", `{"tasks":[{"kind":"k"}]}`, "Content-Type", "application/json", header[0], header[1])
		require.Equal(t, want, got, header)
	}
	for _, media := range []string{"", "application/x-www-form-urlencoded"} {
		for header, want := range map[[2]string]int{
			{"User-Agent", "curl/8"}:         200,
			{"User-Agent", "Mozilla/5.0"}:    400,
			{"Origin", "http://" + s.Addr()}: 400,
		} {
			got := statusOf(t, "POST", s.Addr()+queuePath+"/tasks:add", `{"tasks":[{"kind":"k"}]}`, "Content-Type", media, header[0], header[1])
			require.Equal(t, want, got, "%q, %q", media, header)
		}
	}
	require.Equal(t, 403, statusOf(t, "GET", s.Addr()+queuePath, "", "Host", "evil.example"))
}

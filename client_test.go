package switchyard

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry"
)

func TestDial_refusesSettingsThatMakeNoSense(t *testing.T) {
	for want, opts := range map[string][]DialOption{
		"namespace":  {WithNamespace("")},
		"timeout":    {WithTimeout(0)},
		"message":    {WithMaxMessageSize(-1)},
		"negative":   {WithAddBatching(AddBatching{MaxTasks: -1})},
		"multiplier": {WithBackoff(retry.Backoff{Initial: 1, Multiplier: 0.5})},
	} {
		if client, err := Dial("127.0.0.1:1", opts...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, %v", want, client, err)
		}
	}
	if _, err := Dial(""); err == nil || !strings.Contains(err.Error(), "target is empty") {
		t.Errorf("no target: %v", err)
	}
	if _, err := Dial("bad\x00scheme://x"); err == nil {
		t.Error("bad target: no error")
	}
}

func TestDial_severalAddresses(t *testing.T) {
	f := startFake(t)
	client, err := Dial("127.0.0.1:1, " + f.address + ",")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for range 10 {
		if _, err := client.Add(t.Context(), "q", Task{Kind: "k"}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDial_balancesOverAllAddresses(t *testing.T) {
	for _, kind := range []string{"dns", "list"} {
		t.Run(kind, func(t *testing.T) {
			a, b := startFake(t), startFake(t)
			dns := manual.NewBuilderWithScheme("dns")
			dns.InitialState(resolver.State{Addresses: []resolver.Address{{Addr: a.address}, {Addr: b.address}}})
			targets := map[string]string{"dns": "dns:///nodes.test:7480", "list": a.address + "," + b.address}
			client, err := Dial(targets[kind], WithGRPC(grpc.WithResolvers(dns)))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			await.True(t, "both servers get adds", func() bool {
				if _, err := client.Add(t.Context(), "q", Task{Kind: "k"}); err != nil {
					t.Fatal(err)
				}
				return a.count("AddTasks") > 2 && b.count("AddTasks") > 2
			})
		})
	}
}

func TestDial_namespaceIdentityAndInterceptors(t *testing.T) {
	seen := make(chan string, 10)
	f := startFake(t, func(f *fakeServer) {
		f.before = func(method string, r any) error {
			switch r := r.(type) {
			case *v1.AddTasksRequest:
				seen <- method + " " + r.Namespace
			case *v1.PollTasksRequest:
				seen <- method + " " + r.Namespace + " " + r.Identity
				return reason.New(codes.NotFound, reason.QueueNotFound, nil, "no")
			case *v1.GetTaskRequest:
				seen <- method + " " + r.Namespace
			}
			return nil
		}
	})
	calls := 0
	client := dialFake(t, f, WithNamespace("team"), WithIdentity("me"), WithLogger(nil), WithMaxMessageSize(1<<20),
		WithGRPC(grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoker grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			calls++
			return invoker(ctx, method, req, reply, cc, opts...)
		})))
	if client.Namespace() != "team" || client.Conn() == nil || client.QueueService() == nil {
		t.Error("the client does not know itself")
	}
	result, err := client.Add(t.Context(), "q", Task{Kind: "k"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Get(t.Context(), "q", result.ID); err != nil {
		t.Fatal(err)
	}
	if _, err := client.TaskService().GetTask(t.Context(), &v1.GetTaskRequest{Namespace: "other", Queue: "q", Id: result.ID}); err != nil {
		t.Fatal(err)
	}
	if calls != 3 {
		t.Errorf("the interceptor saw %d calls", calls)
	}
	NewWorker(client, "q", NewMux(), WorkerOptions{Polls: 1}).Run(t.Context())
	for _, want := range []string{"AddTasks team", "GetTask team", "GetTask other", "PollTasks team me"} {
		if got := <-seen; got != want {
			t.Errorf("the server saw %q, want %q", got, want)
		}
	}
	if _, err := client.Add(t.Context(), "q", Task{Kind: "k", Payload: make([]byte, 2<<20)}); status.Code(err) != codes.ResourceExhausted && Reason(err) == "" {
		t.Errorf("over the message size: %v", err)
	}
}

func TestDial_defaultIdentityNamesHostAndProcess(t *testing.T) {
	if id := defaultIdentity(); !strings.Contains(id, ":") || strings.HasPrefix(id, ":") {
		t.Errorf("identity %q", id)
	}
}

func TestDial_TLS(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(certificate)

	f := startFake(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.Creds(credentials.NewServerTLSFromCert(&tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key})))
	v1.RegisterTaskServiceServer(server, f)
	go server.Serve(listener)
	t.Cleanup(server.Stop)

	client, err := Dial(listener.Addr().String(), WithTLS(&tls.Config{RootCAs: roots}))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Add(t.Context(), "q", Task{Kind: "k"}); err != nil {
		t.Error(err)
	}
	inVirtualTime(t, func(t *testing.T) {
		listener := bufconn.Listen(1 << 16)
		server := grpc.NewServer(grpc.Creds(credentials.NewServerTLSFromCert(&tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key})))
		go server.Serve(listener)
		t.Cleanup(server.Stop)
		dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) })
		// Virtual time begins before the certificate is valid.
		trust := &tls.Config{RootCAs: x509.NewCertPool(), Time: func() time.Time { return template.NotBefore.Add(time.Hour) }}
		stranger := dialFake(t, &fakeServer{address: "127.0.0.1:7480"}, WithTLS(trust), WithGRPC(dial))
		_, err := stranger.Add(t.Context(), "q", Task{Kind: "k"})
		require.ErrorContains(t, err, "certificate signed by unknown authority")
	})
}

func TestQueues_repeatedCallsThatTheFirstTryDid(t *testing.T) {
	gone := status.Error(codes.Unavailable, "gone for a moment")
	f := startFake(t, func(f *fakeServer) {
		hooks := []func(string, any) error{
			failFirst(1, "CreateQueue", gone), failFirst(1, "DeleteQueue", gone), failFirst(1, "CancelTask", gone)}
		f.after = func(method string, r any) error {
			for _, hook := range hooks {
				if err := hook(method, r); err != nil {
					return err
				}
			}
			return nil
		}
	})
	client := dialFake(t, f)
	if q, err := client.Queues().Create(t.Context(), "made", QueueConfig{}); err != nil || q.Name != "made" {
		t.Errorf("create: %+v, %v", q, err)
	}
	if err := client.Queues().Delete(t.Context(), "made", false); err != nil {
		t.Errorf("delete: %v", err)
	}
	result, err := client.Add(t.Context(), "q", Task{Kind: "k"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Cancel(t.Context(), "q", result.ID); err != nil {
		t.Errorf("cancel: %v", err)
	}
}

func TestWithTLS_encryptsWithoutAConfig(t *testing.T) {
	var o dialOptions
	WithTLS(nil)(&o)
	if o.tls == nil || o.tls() == nil {
		t.Error("the connection would not be encrypted")
	}
}

// mutedConn loses what is written while muted returns true.
type mutedConn struct {
	net.Conn
	muted func() bool
}

func (c mutedConn) Write(p []byte) (int, error) {
	if c.muted() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestDial_retriesElsewhereWhenAnAddressGoesSilent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := bufconn.Listen(1 << 16)
		server := grpc.NewServer(grpc.UnknownServiceHandler(unknownMethod))
		go func() { _ = server.Serve(l) }()
		defer server.Stop()
		var silent atomic.Bool
		client, err := Dial("a:1,b:1", WithTimeout(6*time.Second), WithGRPC(grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			if address == "a:1" && silent.Load() {
				return nil, net.ErrClosed
			}
			c, err := l.DialContext(ctx)
			return mutedConn{c, func() bool { return address == "a:1" && silent.Load() }}, err
		})))
		require.NoError(t, err)
		defer client.Close()
		client.Conn().Connect()
		synctest.Wait()
		silent.Store(true)
		for range 20 {
			err := client.rpc.Do(t.Context(), "call", "", func(ctx context.Context, _ bool) error {
				_, err := client.QueueService().ListQueues(ctx, nil)
				return err
			})
			require.Equal(t, codes.Unimplemented, status.Code(err), "the server did not answer: %v", err)
		}
	})
}

func TestWithAddSharing_setsTheBatching(t *testing.T) {
	o := defaultDialOptions()
	WithAddSharing(AddSharing{MaxTasks: 7, MaxBytes: 8, MaxRequests: 9})(&o)
	if want := (AddBatching{MaxTasks: 7, MaxBytes: 8, MaxRequests: 9}); o.sharing != want {
		t.Errorf("got %+v, want %+v", o.sharing, want)
	}
}

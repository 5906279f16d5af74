package server

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

func TestMemory_headersCountWhileAPollWaits(t *testing.T) {
	poll, ofQ, long := v1.TaskService_PollTasks_FullMethodName, hostile.EmptyTasks(0), strings.Repeat("a", 16<<10)
	authFrame := "\x00\x00\x40\x09\x08" + strings.Repeat("\x00", 8) + long
	for name, data := range map[string][]byte{
		"grpc": hostile.GRPC(1, poll, ofQ, 0, hostile.Fields(8, 2000)...),
		"link": slices.Insert(hostile.Link(1, poll, ofQ, 0), len(link.Preface), []byte(authFrame)...),
		"http": bytes.Replace(hostile.HTTP("POST "+queuePath+"/tasks:poll", nil, 0), []byte("Host:"), []byte("A: "+long+"\r\nHost:"), 1),
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t, newTinyCore(), nil)
			c := hostile.Send(t, s.Addr(), data)
			await.True(t, "the poll waits and counts", func() bool {
				return s.frontend.InFlight() == 1 && memoryMetric(t, s, "memory_bytes", "transfer") > 10<<10
			})
			c.Close()
			awaitNoMemory(t, s)
		})
	}
}

func TestMemory_callsOfUnauthenticatedCountUntilTheyEnd(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	conn := connect(t, s)
	health, request := healthpb.NewHealthClient(conn), &healthpb.HealthCheckRequest{}
	ctx, cancel := context.WithCancel(shortly(t))
	defer cancel()
	watch, err := health.Watch(ctx, request)
	require.NoError(t, err)
	_, err = watch.Recv()
	require.NoError(t, err)
	require.GreaterOrEqual(t, memoryMetric(t, s, "memory_bytes", "transfer"), float64(16<<10))
	large := metadata.AppendToOutgoingContext(ctx, "a", strings.Repeat("a", 20_000))
	_, err = health.Check(large, request)
	require.NoError(t, err)
	require.Error(t, conn.Invoke(large, "/no/method", request, request))
	cancel()
	awaitNoMemory(t, s)
	require.Zero(t, memoryMetric(t, s, "slow_closed_total", "timeout"))
}

func TestGRPC_tooManyHeaderFieldsEndTheConnection(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	answer, err := io.ReadAll(hostile.Send(t, s.Addr(), hostile.GRPC(1, addMethod, hostile.EmptyTasks(0), 0, hostile.Fields(96, 0)...)))
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
	require.Less(t, len(answer), 100, "the server sends at most its settings")
	awaitNoMemory(t, s)
}

func TestLimits_queuesAndKeysCannotBeInflated(t *testing.T) {
	conn := connect(t, startSmall(t, func(*Config) {}))
	config := &v1.QueueConfig{Retry: &v1.RetryPolicy{}}
	config.ProtoReflect().SetUnknown(hostile.UnknownField(10_000))
	config.Retry.ProtoReflect().SetUnknown(hostile.UnknownField(10_000))
	created, err := v1.NewQueueServiceClient(conn).CreateQueue(shortly(t), &v1.CreateQueueRequest{Queue: "q", Config: config})
	require.NoError(t, err)
	require.Less(t, proto.Size(created), 10_000)

	grant := &v1.Grant{Rights: []v1.Right{v1.Right_RIGHT_ADMIN}, Namespace: strings.Repeat("a", 40_000)}
	_, err = v1.NewAccessServiceClient(conn).CreateKey(shortly(t), &v1.CreateKeyRequest{Name: "k", Grants: []*v1.Grant{grant}})
	require.ErrorContains(t, err, "the limit is 32768")
}

func TestMemory_requestsCountWhileTheirCallerIsLookedUp(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	s := startSmall(t, func(c *Config) {
		c.Access.OIDC = OIDCConfig{Issuer: "http://" + silent.Addr().String(), Audience: "us"}
		c.Access.Rules = []AccessRule{{Claim: "sub", Value: "a", Can: []string{"admin"}}}
	})
	body := make([]byte, 60_000)
	for _, data := range [][]byte{
		hostile.GRPC(1, addMethod, body, 0, hostile.Bearer(hostile.ForgedToken)...),
		append(hostile.LinkFrames(1, hostile.LinkAuth, []byte("Bearer "+hostile.ForgedToken)), hostile.Link(1, addMethod, body, 0)[len(link.Preface):]...),
	} {
		c, again := hostile.Send(t, s.Addr(), data), time.Tick(5*time.Second)
		await.True(t, "the request counts", func() bool {
			select {
			case <-again: // The lookup ends by itself, so a slow machine may have missed it.
				c.Close()
				c = hostile.Send(t, s.Addr(), data)
			default:
			}
			return memoryMetric(t, s, "memory_bytes", "transfer") > float64(len(body))
		})
		c.Close()
		awaitNoMemory(t, s)
	}
}

func TestLink_aHugeCredentialEndsTheConnection(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	data := append(hostile.LinkFrames(1, hostile.LinkAuth, make([]byte, 40_000)), hostile.LinkFrames(1, hostile.LinkPing, nil)[len(link.Preface):]...)
	_, err := io.ReadFull(hostile.Send(t, s.Addr(), data), make([]byte, len(link.Preface)+1))
	require.Error(t, err)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
}

func TestMemory_paddedPollsAreRefused(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	poll, padded := v1.TaskService_PollTasks_FullMethodName, bytes.Repeat(hostile.EmptyTasks(0), 4000)
	for _, data := range [][]byte{
		hostile.Link(1, poll, padded, 0),
		hostile.HTTP("POST "+queuePath+"/tasks:poll", []byte("{}"+strings.Repeat(" ", 10_000)), 0),
	} {
		c := hostile.Send(t, s.Addr(), data)
		for answer := new(bytes.Buffer); !strings.Contains(answer.String(), "REQUEST_TOO_LARGE"); {
			_, err := io.CopyN(answer, c, 1)
			require.NoError(t, err, answer)
		}
	}
}

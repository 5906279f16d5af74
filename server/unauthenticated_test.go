package server

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestAccess_connectionsWithoutACredentialGiveWay(t *testing.T) {
	s := startSmall(t, func(c *Config) { c.Connections.Max, c.Connections.PerAddress = 8, 8 })
	_, admin := addKey(t, s, "", "", access.Admin)
	for range 10 {
		c, err := net.Dial("tcp", s.Addr())
		require.NoError(t, err)
		defer c.Close()
		_, err = io.WriteString(c, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
		require.NoError(t, err)
		_, err = c.Read(make([]byte, 1))
		require.NoError(t, err)
	}
	addKey(t, s, admin, "ns", access.Read)
}

func TestAccess_anonymousPollGetsNothingAfterTheFirstKey(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	tasks, ctx := v1.NewTaskServiceClient(connect(t, s)), shortly(t)
	done := make(chan error, 1)
	go func() {
		_, err := tasks.PollTasks(ctx, &v1.PollTasksRequest{Queue: "q"})
		done <- err
	}()
	await.True(t, "the poll waits", func() bool { return s.frontend.InFlight() == 1 })
	_, admin := addKey(t, s, "", "", access.Admin)
	_, err := tasks.AddTasks(withKey(ctx, admin), &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{{Kind: "k"}}})
	require.NoError(t, err)
	require.Equal(t, reason.Unauthenticated, reason.Of(<-done))
	got, err := tasks.PollTasks(withKey(ctx, admin), &v1.PollTasksRequest{Queue: "q"})
	require.NoError(t, err)
	require.Len(t, got.GetTasks(), 1)
	require.EqualValues(t, 1, got.GetTasks()[0].GetAttempt())
}

func TestAudit_namesKeysButNeverTheirSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	s := startSmall(t, func(c *Config) { c.Access.AuditFile = file })
	_, admin := addKey(t, s, "", "", access.Admin)
	id, key := addKey(t, s, admin, "ns", access.Read)
	conn := connect(t, s)
	_, err := v1.NewAccessServiceClient(conn).RevokeKey(withKey(shortly(t), admin), &v1.RevokeKeyRequest{Id: key})
	require.NoError(t, err)
	overHTTP(shortly(t), t, s, v1.QueueService_ListQueues_FullMethodName, key)
	overGRPC(shortly(t), t, conn, v1.ClusterService_SetRebalancing_FullMethodName, admin)
	lines, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NotContains(t, string(lines), key)
	require.Contains(t, string(lines), `"key_id":"`+id+`","address":"127.0.0.1","method":"GET /v1/`)
	require.Contains(t, string(lines), `{\"on\":false}`)
}

func TestSecrets_areRedactedInErrorsAndLogs(t *testing.T) {
	id, key, err := access.NewKey(rand.Reader)
	require.NoError(t, err)
	short := access.KeyPrefix + id + "_REDACTED"
	for secret, want := range map[string]string{key: short, key[:40]: short, "eyJhbGciOiJFZERTQSJ9.e30.c2ln": "REDACTED"} {
		e := reason.From(reason.New(codes.NotFound, reason.QueueNotFound, map[string]string{"queue": secret}, "%s", secret))
		require.Equal(t, []string{want, want}, []string{e.Message(), e.Meta()["queue"]})
		var log strings.Builder
		logger, err := DefaultConfig().NewLogger(&log)
		require.NoError(t, err)
		logger.Warn("failed", "queue", secret)
		require.Contains(t, log.String(), want)
	}
}

func TestCluster_aNewKeyWorksOnEveryNodeAtOnce(t *testing.T) {
	c := newTestCluster(t)
	first, second := c.add("n1", "s1", allRoles...), c.add("n2", "s1", RoleFrontend)
	c.bootstrap(first)
	key := ""
	for range 3 {
		_, key = addKey(t, first.Server, key, "", access.Admin)
		_, err := v1.NewQueueServiceClient(connect(t, second.Server)).ListQueues(withKey(shortly(t), key), &v1.ListQueuesRequest{})
		require.NotEqual(t, reason.Unauthenticated, reason.Of(err))
		await.True(t, "the node needs keys", func() bool { d := second.core.Keys().Directory(); return d != nil && !d.Open() })
	}
}

func TestCluster_aNodeWithAnUnusableCertificateStaysInactive(t *testing.T) {
	tier.Declare(t, tier.CI)
	ours := TLSConfig(grpctest.NewCertificates(t))
	foreign := TLSConfig(grpctest.NewCertificates(t))
	c := newTestCluster(t)
	add := func(name string, files TLSConfig, advertise string, roles ...string) *testNode {
		return c.with(func(config *Config) {
			config.Cluster.TLS, config.Cluster.Secret, config.Cluster.Advertise = files, "sixteen bytes or more", advertise
		}).add(name, "s1", roles...)
	}
	c.bootstrap(add("n1", ours, "", allRoles...))
	for _, n := range []*testNode{
		add("foreign", foreign, "", RoleMatching),
		add("untrusted", TLSConfig{Cert: foreign.Cert, Key: foreign.Key, CA: ours.CA}, "", RoleMatching),
		add("misnamed", ours, "localhost:1", RoleMatching),
	} {
		await.True(t, n.config.Node.Name+" says why", func() bool { return strings.Contains(fmt.Sprint(n.Ready()), "check cluster.tls") })
		require.EqualValues(t, membership.NotYet, n.member.Members.Self().Start)
	}
}

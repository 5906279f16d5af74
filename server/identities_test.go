package server

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	rpcs "github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
)

// startIssuer runs an OIDC issuer, and returns a function that makes the token of a subject.
func startIssuer(t *testing.T) (OIDCConfig, func(subject string) string) {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	issuer := &oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: public, KeyID: "k", Algorithm: oidc.EdDSA}}}
	web := httptest.NewServer(issuer)
	t.Cleanup(web.Close)
	issuer.SetIssuer(web.URL)
	expires := time.Now().Add(time.Hour).Unix()
	return OIDCConfig{Issuer: web.URL, Audience: "us"}, func(subject string) string {
		return oidctest.SignIDToken(private, "k", oidc.EdDSA, fmt.Sprintf(`{"iss":%q,"aud":"us","sub":%q,"exp":%d}`, web.URL, subject, expires))
	}
}

// clientTLS has a new certificate from the authority of files.
func clientTLS(t *testing.T, files grpctest.Certificates, r certs.Request) *tls.Config {
	authority, err := certs.OpenAuthority(files.CA, filepath.Join(filepath.Dir(files.CA), "ca-key.pem"))
	require.NoError(t, err)
	r.Valid = time.Hour
	made, err := authority.Issue(r, time.Now())
	require.NoError(t, err)
	source, err := certs.Open(certs.Files(files), nil)
	require.NoError(t, err)
	config := source.Client(tls.VersionTLS12)
	config.Certificates[0], err = tls.X509KeyPair(made.Cert, made.Key)
	require.NoError(t, err)
	return config
}

func TestAccess_certificatesHaveTheRightsOfTheirRules(t *testing.T) {
	files := grpctest.NewCertificates(t)
	s := startSmall(t, func(c *Config) {
		c.TLS, c.Access.CertificateOptional = TLSConfig(files), true
		for _, name := range []string{"billing", "spiffe://shop/*"} {
			c.Access.Rules = append(c.Access.Rules, AccessRule{Certificate: name, Can: []string{"read"}, Namespace: "ns"})
		}
	})
	for _, c := range []struct {
		name, uri string
		code      codes.Code
		page      int
	}{
		{"billing", "", codes.OK, 200},
		{"x", "spiffe://shop/a", codes.OK, 200},
		{"billing", "spiffe://other/a", codes.PermissionDenied, 403},
		{"none", "", codes.Unauthenticated, 401},
	} {
		config := clientTLS(t, files, certs.Request{Name: c.name, URI: c.uri})
		if c.name == "none" {
			config.Certificates = nil
		}
		const method = v1.QueueService_ListQueues_FullMethodName
		conn := connectTo(t, s.Addr(), grpc.WithTransportCredentials(credentials.NewTLS(config)))
		require.Equal(t, c.code, overGRPC(shortly(t), t, conn, method, ""), c)

		fast := link.NewClient(link.ClientOptions{Codec: encoding.GetCodecV2("proto"), MaxMessage: 1 << 20, Dial: func(context.Context) (net.Conn, error) {
			return tls.Dial("tcp", s.Addr(), config)
		}})
		defer fast.Close()
		req, resp, _ := messagesOf(t, method)
		require.Equal(t, c.code, status.Code(fast.Invoke(shortly(t), method, req, resp)), c)

		web := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
		page, err := web.Get("https://" + s.Addr() + "/v1/namespaces/ns/queues")
		require.NoError(t, err)
		page.Body.Close()
		require.Equal(t, c.page, page.StatusCode, c)
	}
}

func TestAccess_lastUseOfAKeyIsStored(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	used, admin := addKey(t, s, "", "", access.Admin)
	addKey(t, s, admin, "ns", access.Read)
	require.NoError(t, s.core.Keys().StoreUses(shortly(t)))
	list, err := s.core.Keys().ListKeys(shortly(t), nil)
	require.NoError(t, err)
	require.Len(t, list.GetKeys(), 2)
	for _, k := range list.GetKeys() {
		require.Equal(t, k.GetId() == used, k.GetLastUseTime() != nil && k.GetLastUseAddress() == "127.0.0.1")
	}
}

func TestAccess_keyIsNotRefusedBeforeTheKeysAreRead(t *testing.T) {
	_, root, err := access.NewKey(strings.NewReader(strings.Repeat("r", 100)))
	require.NoError(t, err)
	onlyRoot, err := keys.New(keys.Options{Root: root})
	require.NoError(t, err)
	_, err = gateway.Gate{Keys: onlyRoot}.Identify(metadata.NewIncomingContext(t.Context(), metadata.Pairs("authorization", "Bearer swyd_other")))
	require.Equal(t, reason.NotReady, reason.Of(err))
}

func TestAudit_recordsEveryChangeAndRefusals(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	s := startSmall(t, func(c *Config) { c.Access.AuditFile = file })
	id, admin := addKey(t, s, "", "", access.Admin)
	conn := connect(t, s)
	last := func() []any {
		list, err := v1.NewAccessServiceClient(conn).ListAuditEvents(withKey(shortly(t), admin), &v1.ListAuditEventsRequest{Last: 1})
		require.NoError(t, err)
		e := list.GetEvents()[0]
		return []any{e.GetMethod(), e.GetKeyId(), e.GetAddress(), e.GetAllowed()}
	}
	reader, key := addKey(t, s, admin, "ns", access.Read)
	overHTTP(shortly(t), t, s, v1.QueueService_PurgeQueue_FullMethodName, key)
	require.Equal(t, []any{"PurgeQueue", reader, "127.0.0.1", false}, last())
	overGRPC(shortly(t), t, conn, v1.AccessService_RevokeKey_FullMethodName, "")
	require.Equal(t, []any{"RevokeKey", "", "127.0.0.1", false}, last())
	overGRPC(shortly(t), t, conn, v1.TaskService_AddTasks_FullMethodName, "")
	require.Equal(t, []any{"AddTasks", "", "127.0.0.1", false}, last())
	for _, need := range rpcs.All {
		method := need.Name
		if name := filepath.Base(method); need.Changes() {
			overGRPC(shortly(t), t, conn, method, admin)
			// A stream is recorded when it ends, which can be after its first message has arrived.
			await.True(t, name+" is recorded", func() bool { return last()[0] == name })
			require.Equal(t, []any{name, id, "127.0.0.1", true}, last())
		}
	}
	lines, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Contains(t, string(lines), `"level":"AUDIT"`)
	require.NotContains(t, string(lines), admin)
}

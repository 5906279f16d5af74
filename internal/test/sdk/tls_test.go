package sdk_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
	"github.com/switchyard-dev/switchyard/server"
)

// nodeFor starts a node that runs until the test ends, and returns its address.
func nodeFor(t testing.TB, change func(*server.Config)) string {
	address, stop, err := startNode(change)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, stop()) })
	return address
}

// mutualTLS returns the configuration of a client that has the same certificates as its node.
func mutualTLS(t testing.TB, files grpctest.Certificates) *tls.Config {
	source, err := certs.Open(certs.Files(files), nil)
	require.NoError(t, err)
	return source.Client(tls.VersionTLS12)
}

func TestReal_overTLSBothTransportsWork(t *testing.T) {
	files := grpctest.NewCertificates(t)
	address := nodeFor(t, func(c *server.Config) { c.TLS = server.TLSConfig(files) })
	config := mutualTLS(t, files)
	// What the handshakes of the fast transport agree on.
	agreed := make(chan string, 10)
	config.VerifyConnection = func(s tls.ConnectionState) error { agreed <- s.NegotiatedProtocol; return nil }

	for _, c := range []struct {
		opts     []switchyard.DialOption
		protocol string
	}{{nil, link.ALPN}, {[]switchyard.DialOption{switchyard.WithGRPCOnly()}, "h2"}} {
		client, err := switchyard.Dial(address, append(c.opts, switchyard.WithTLS(config))...)
		require.NoError(t, err)
		_, err = client.Add(within(t), "q", switchyard.Task{Kind: "k"})
		require.NoError(t, err)
		require.Equal(t, c.protocol, <-agreed)
		require.NoError(t, client.Close())
	}

	// Without a certificate nobody gets in.
	without := config.Clone()
	without.Certificates = nil
	conn, err := tls.Dial("tcp", address, without)
	if err == nil { // TLS 1.3 says it with the first answer
		_, err = conn.Read(make([]byte, 1))
		conn.Close()
	}
	require.Error(t, err)
	require.NotErrorIs(t, err, net.ErrClosed)
}

// The calls use HTTP, because the Go client would hide a failure by retrying.
func TestReal_noCallFailsWhileCertificatesAreReplaced(t *testing.T) {
	files := grpctest.NewCertificates(t)
	url := "https://" + nodeFor(t, func(c *server.Config) { c.TLS = server.TLSConfig(files) }) + "/v1/namespaces/default/queues/q/tasks:add"
	config := mutualTLS(t, files)
	add := func(over *http.Transport) (servedAs string) {
		resp, err := (&http.Client{Transport: over}).Post(url, "application/json", strings.NewReader(`{"tasks":[{"kind":"k"}]}`))
		if !assert.NoError(t, err) {
			return ""
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		assert.NoError(t, err)
		assert.Equal(t, http.StatusOK, resp.StatusCode, string(body))
		return resp.TLS.PeerCertificates[0].Subject.CommonName
	}
	reconnecting := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
	connected := &http.Transport{TLSClientConfig: config}
	defer connected.CloseIdleConnections()
	add(connected)

	var load sync.WaitGroup
	defer load.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for _, over := range []*http.Transport{connected, reconnecting, reconnecting} {
		load.Go(func() {
			for ctx.Err() == nil && add(over) != "" {
			}
		})
	}
	authority, err := certs.OpenAuthority(files.CA, filepath.Join(filepath.Dir(files.CA), "ca-key.pem"))
	require.NoError(t, err)
	for i := range 5 {
		name := fmt.Sprint("renewed-", i)
		made, err := authority.Issue(certs.Request{Name: name, Hosts: []string{"127.0.0.1"}, Valid: time.Hour}, time.Now())
		require.NoError(t, err)
		// A renewal passes through a file that is half written, and a certificate without its key.
		for _, cert := range [][]byte{made.Cert[:len(made.Cert)/2], made.Cert} {
			require.NoError(t, os.WriteFile(files.Cert, cert, 0o600))
			require.NotEqual(t, name, add(reconnecting))
		}
		require.NoError(t, os.WriteFile(files.Key, made.Key, 0o600))
		require.Equal(t, name, add(reconnecting))
	}
}

func TestReal_TLSVerifiesEachOfSeveralAddresses(t *testing.T) {
	files := grpctest.NewCertificates(t)
	address := nodeFor(t, func(c *server.Config) { c.TLS = server.TLSConfig(files) })
	// The certificate does not name localhost.
	for name, target := range map[string]string{"": address, "127.0.0.1": strings.Replace(address, "127.0.0.1", "localhost", 1)} {
		config := mutualTLS(t, files)
		config.ServerName = name
		client, err := switchyard.Dial("127.0.0.1:1,"+target, switchyard.WithTLS(config))
		require.NoError(t, err)
		_, err = client.Add(within(t), "q", switchyard.Task{Kind: "k"})
		require.NoError(t, client.Close())
		require.NoError(t, err)
	}
}

func TestReal_TLSSourceFollowsANewAuthority(t *testing.T) {
	files := grpctest.NewCertificates(t)
	address := nodeFor(t, func(c *server.Config) { c.TLS = server.TLSConfig(files) })
	var config atomic.Pointer[tls.Config]
	config.Store(mutualTLS(t, grpctest.NewCertificates(t)))
	client, err := switchyard.Dial(address, switchyard.WithTLSSource(config.Load))
	require.NoError(t, err)
	defer client.Close()
	_, err = client.QueueService().ListQueues(within(t), &v1.ListQueuesRequest{}, grpc.WaitForReady(false))
	require.Error(t, err)
	config.Store(mutualTLS(t, files))
	_, err = client.QueueService().ListQueues(within(t), &v1.ListQueuesRequest{})
	require.NoError(t, err)
}

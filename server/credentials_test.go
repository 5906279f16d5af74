package server

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestCredentials_callsWithAnExpiredKeyAreNoticed(t *testing.T) {
	h := newHooks(t)
	s := startSmall(t, h.configure)
	keys := s.core.Keys()
	admin := []*v1.Grant{{Rights: []v1.Right{v1.Right_RIGHT_ADMIN}}}
	_, err := keys.CreateKey(t.Context(), &v1.CreateKeyRequest{Name: "operator", Grants: admin})
	require.NoError(t, err)
	made, err := keys.CreateKey(t.Context(), &v1.CreateKeyRequest{Name: "app", ValidFor: durationpb.New(time.Second), Grants: admin})
	require.NoError(t, err)
	s.credentials.readKeys(t.Context(), keys)
	call := func(key string) int {
		return statusOf(t, http.MethodPost, s.Addr()+queuePath+"/tasks:add", `{"tasks":[{"kind":"k"}]}`, "Authorization", "Bearer "+key)
	}
	expired := func() bool {
		_, is := firstValues(s.registry.(prometheus.Gatherer))["switchyard_credential_expired"]
		return is
	}
	await.True(t, "the key has expired", func() bool { return time.Now().After(made.GetKey().GetExpireTime().AsTime()) })
	call(made.GetSecret()[:len(made.GetSecret())-1] + "!")
	require.False(t, expired(), "the ID of a key is no secret")
	// A call during which the node drops the key is refused later on its way, and not noted.
	await.True(t, "a refusal of the key is noticed", func() bool { return call(made.GetSecret()) == http.StatusUnauthorized && expired() })
	require.Positive(t, firstValues(s.registry.(prometheus.Gatherer))["switchyard_credential_refusals_total"])
	h.await(t, "firing credential_expired ")

	_, err = keys.RevokeKey(t.Context(), &v1.RevokeKeyRequest{Id: made.GetKey().GetId()})
	require.NoError(t, err)
	s.credentials.readKeys(t.Context(), keys)
	h.await(t, "resolved credential_expired ")
}

func TestCredentials_aClientCertificateInUseWarnsBeforeItExpires(t *testing.T) {
	const day = 24 * time.Hour
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		return filepath.Join(dir, name)
	}
	began := time.Now().Add(-99 * day)
	root, err := certs.NewAuthority("ca", began, 1000*day)
	require.NoError(t, err)
	ca, err := root.Authority()
	require.NoError(t, err)
	own, err := ca.Issue(certs.Request{Name: "node", Hosts: []string{"127.0.0.1"}, Valid: 500 * day}, began)
	require.NoError(t, err)
	old, err := ca.Issue(certs.Request{Name: "shop", Valid: 100 * day}, began)
	require.NoError(t, err)
	files := TLSConfig{Cert: write("cert", own.Cert), Key: write("key", own.Key), CA: write("ca", root.Cert)}
	s := startSmall(t, func(c *Config) { c.TLS = files })

	source, err := certs.Open(certs.Files{Cert: write("client", old.Cert), Key: write("client-key", old.Key), CA: files.CA}, s.logger)
	require.NoError(t, err)
	client := http.Client{Transport: &http.Transport{TLSClientConfig: source.Client(tls.VersionTLS12), DisableKeepAlives: true}}
	resp, err := client.Get("https://" + s.Addr() + doctor.NodePath)
	require.NoError(t, err)
	defer resp.Body.Close()
	var facts doctor.Node
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&facts))
	var warnings []string
	for _, f := range doctor.Judge(doctor.Facts{Now: time.Now(), Members: []doctor.Member{{Node: &facts}}}) {
		if f.Problem == doctor.CredentialExpiring {
			warnings = append(warnings, f.Fact)
		}
	}
	require.Contains(t, strings.Join(warnings, ""), `the client certificate "shop"`)
	require.Equal(t, 1.0, firstValues(s.registry.(prometheus.Gatherer))["switchyard_credential_expiring"])
}

func TestCredentials_aClientCertificateEndsWithItsIssuer(t *testing.T) {
	now := time.Now()
	lasting := func(days int) *x509.Certificate {
		return &x509.Certificate{Signature: []byte{byte(days)}, NotBefore: now.AddDate(-1, 0, 0), NotAfter: now.AddDate(0, 0, days)}
	}
	leaf := lasting(100)
	w := newCredentialWatch(nil)
	for _, tt := range []struct {
		name   string
		chains [][]*x509.Certificate
		days   int
	}{
		{"a lasting CA", [][]*x509.Certificate{{leaf, lasting(200)}}, 100},
		{"an intermediate that expires first", [][]*x509.Certificate{{leaf, lasting(2), lasting(200)}}, 2},
		{"a CA that expires first", [][]*x509.Certificate{{leaf, lasting(200), lasting(3)}}, 3},
		{"a renewed CA beside the old one", [][]*x509.Certificate{{leaf, lasting(3)}, {leaf, lasting(200)}}, 100},
	} {
		require.NoError(t, w.sawHandshake(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}, VerifiedChains: tt.chains}))
		all, _ := w.list()
		require.Len(t, all, 1, tt.name)
		require.Equal(t, now.AddDate(0, 0, tt.days), all[0].Expires, tt.name)
	}
}

package server

import (
	"crypto/ed25519"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestAccess_takesTokensOfAnIssuerWithAPrivateAuthorityThatNeedsAToken(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	issuer := &oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: public, KeyID: "k", Algorithm: oidc.EdDSA}}}
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer renewed" {
			http.Error(w, "only for service accounts", http.StatusForbidden)
			return
		}
		issuer.ServeHTTP(w, r)
	}))
	t.Cleanup(web.Close)
	issuer.SetIssuer(web.URL)
	dir := t.TempDir()
	o := OIDCConfig{Issuer: web.URL, Audience: "us", CA: filepath.Join(dir, "ca.crt"), TokenFile: filepath.Join(dir, "token")}
	_, err = o.keysClient()
	require.ErrorContains(t, err, "access.oidc.ca")
	require.NoError(t, os.WriteFile(o.CA, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}), 0o600))
	_, err = o.keysClient()
	require.ErrorContains(t, err, "access.oidc.token_file")
	require.NoError(t, os.WriteFile(o.TokenFile, []byte("expired"), 0o600))

	s := startSmall(t, func(c *Config) {
		c.Access.OIDC, c.Access.Rules = o, []AccessRule{{Claim: "sub", Value: "pod", Can: []string{"read"}, Namespace: "*"}}
	})
	token := oidctest.SignIDToken(private, "k", oidc.EdDSA, fmt.Sprintf(`{"iss":%q,"aud":"us","sub":"pod","exp":%d}`, web.URL, time.Now().Add(time.Hour).Unix()))
	list := func() error {
		_, err := v1.NewQueueServiceClient(connect(t, s)).ListQueues(withKey(shortly(t), token), &v1.ListQueuesRequest{})
		return err
	}
	require.Equal(t, reason.NotReady, reason.Of(list()))
	require.NoError(t, os.WriteFile(o.TokenFile, []byte("\ufeffrenewed\r\n"), 0o600))
	await.NoError(t, "the token is accepted", list)
}

func TestAccess_tokenForTheIssuerDoesNotFollowRedirects(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Seen", r.Header.Get("Authorization"))
		if r.URL.Path == "/moved" {
			http.Redirect(w, r, "/", http.StatusFound)
		}
	}))
	defer web.Close()
	o := OIDCConfig{TokenFile: filepath.Join(t.TempDir(), "token")}
	require.NoError(t, os.WriteFile(o.TokenFile, []byte("secret"), 0o600))
	client, err := o.keysClient()
	require.NoError(t, err)
	defer client.CloseIdleConnections()
	for path, want := range map[string]string{"/": "Bearer secret", "/moved": ""} {
		resp, err := client.Get(web.URL + path)
		require.NoError(t, err)
		resp.Body.Close()
		require.Equal(t, want, resp.Header.Get("Seen"), path)
	}
}

package console_test

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/stretchr/testify/require"
	"golang.org/x/oauth2"

	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/server"
)

// startCodeIssuer starts an issuer whose authorization code is the PKCE challenge and the nonce, with a space between them.
func startCodeIssuer(t *testing.T) string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil)
	require.NoError(t, err)
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		self := "http://" + r.Host
		var answer any = map[string]any{
			"issuer": self, "jwks_uri": self + "/keys", "authorization_endpoint": self + "/authorize", "token_endpoint": self + "/token",
			"id_token_signing_alg_values_supported": []string{"ES256"},
		}
		switch r.URL.Path {
		case "/keys":
			answer = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public()}}}
		case "/token":
			client, _, _ := r.BasicAuth()
			challenge, nonce, _ := strings.Cut(r.FormValue("code"), " ")
			token, err := jwt.Signed(signer).Claims(map[string]any{
				"iss": self, "aud": cmp.Or(client, r.FormValue("client_id")), "sub": "u17", "exp": time.Now().Add(time.Hour).Unix(), "nonce": nonce,
				"email": "ann@example.com", "groups": []string{"support"},
			}).Serialize()
			if err != nil || challenge != oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) {
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(http.StatusBadRequest)
				_ = json.NewEncoder(w).Encode(map[string]string{"error": "invalid_grant", "error_description": "PKCE failed"})
				return
			}
			answer = map[string]string{"access_token": "unused", "token_type": "Bearer", "id_token": token}
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answer)
	}))
	t.Cleanup(issuer.Close)
	return issuer.URL
}

func TestOIDC_signsInOnlyTheBrowserThatHasAsked(t *testing.T) {
	issuer := startCodeIssuer(t)
	n := consoletest.Start(t, consoletest.Protected(t), func(c *server.Config) {
		c.Access.OIDC = server.OIDCConfig{Issuer: issuer, Audience: "switchyard"}
		c.Access.Rules = []server.AccessRule{{Claim: "groups", Value: "support", Can: []string{"read"}, Namespace: "default"}}
		c.Console.URL, c.Console.Scopes = "https://queue.example.com", []string{"groups"}
	})
	fill(t, n, "mail", 1)
	// begin returns what the browser takes to the issuer.
	begin := func(b *consoletest.Browser) url.Values {
		return b.Get(b.Get("queue?queue=mail").Find(`href="/console/(login/oidc[^"]*)"`)).Request.URL.Query()
	}
	finish := func(b *consoletest.Browser, state, challenge, nonce string) *consoletest.Page {
		return b.Get("login/callback?" + url.Values{"state": {state}, "code": {challenge + " " + nonce}}.Encode())
	}
	b, thief := n.Browser(), n.Browser()
	ask := begin(b)
	require.Equal(t, "https://queue.example.com/console/login/callback", ask.Get("redirect_uri"))
	require.Equal(t, "openid groups", ask.Get("scope"))

	// A stolen code fails without a state, with a state of the thief's own, and at an issuer that ignores PKCE.
	require.Equal(t, http.StatusForbidden, finish(thief, ask.Get("state"), ask.Get("code_challenge"), ask.Get("nonce")).StatusCode)
	own := begin(thief)
	require.Equal(t, http.StatusForbidden, finish(thief, own.Get("state"), ask.Get("code_challenge"), own.Get("nonce")).StatusCode)
	own = begin(thief)
	require.Equal(t, http.StatusForbidden, finish(thief, own.Get("state"), own.Get("code_challenge"), ask.Get("nonce")).StatusCode)
	require.Contains(t, thief.Get("queues").Text(), "Sign in")

	back := finish(b, ask.Get("state"), ask.Get("code_challenge"), ask.Get("nonce"))
	require.Equal(t, "/console/queue?queue=mail", back.Find(`content="0; url=([^"]*)"`))
	require.Contains(t, b.Get("queue?queue=mail").HTML, "ann@example.com")
	require.Equal(t, http.StatusForbidden, b.Submit("queue/pause?queue=mail").StatusCode)
	require.Contains(t, auditLines(t, n), "u17 SignIn")
}

// startWithOwnClient starts a console whose client is not the audience of the API. begin returns what a browser takes to the issuer.
func startWithOwnClient(t *testing.T) (n *consoletest.Node, begin func(*consoletest.Browser) url.Values) {
	issuer := startCodeIssuer(t)
	n = consoletest.Start(t, consoletest.Protected(t), func(c *server.Config) {
		c.Access.OIDC = server.OIDCConfig{Issuer: issuer, Audience: "api://switchyard"}
		c.Access.Rules = []server.AccessRule{{Claim: "groups", Value: "support", Can: []string{"read"}, Namespace: "default"}}
		c.Console.URL, c.Console.ClientID = "https://queue.example.com", "0oa17"
	})
	return n, func(b *consoletest.Browser) url.Values { return b.Get("login/oidc").Request.URL.Query() }
}

func TestOIDC_signsInWithAClientOfItsOwn(t *testing.T) {
	n, begin := startWithOwnClient(t)
	b := n.Browser()
	ask := begin(b)
	require.Equal(t, "0oa17", ask.Get("client_id"))
	b.Get("login/callback?" + url.Values{"state": {ask.Get("state")}, "code": {ask.Get("code_challenge") + " " + ask.Get("nonce")}}.Encode())
	require.Contains(t, b.Get("queues").HTML, "ann@example.com")
}

func TestOIDC_showsWhyTheIssuerRefusedAsText(t *testing.T) {
	n, begin := startWithOwnClient(t)
	b := n.Browser()
	callback := func(state string, answer url.Values) *consoletest.Page {
		answer.Set("state", state)
		return b.Get("login/callback?" + answer.Encode())
	}
	refusal := url.Values{"error": {"invalid_scope"}, "error_description": {"Invalid scopes: <b>groups</b>\u202e" + strings.Repeat("x", 5000)}}
	page := callback(begin(b).Get("state"), refusal)
	require.Equal(t, http.StatusForbidden, page.StatusCode)
	require.Contains(t, page.HTML, "invalid_scope: Invalid scopes: &lt;b&gt;groups")
	require.NotContains(t, page.HTML, "\u202e")
	require.NotContains(t, page.HTML, strings.Repeat("x", 500))

	require.Contains(t, callback(begin(b).Get("state"), url.Values{"code": {"wrong"}}).HTML, "invalid_grant: PKCE failed")
	require.NotContains(t, callback("of a link from elsewhere", refusal).HTML, "Invalid scopes")
}

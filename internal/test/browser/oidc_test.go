package browser

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"
)

// startIssuer starts an identity provider that lets Ann in with one click. Its host differs from the console's, so that the
// browser treats the way back as one from another site.
func startIssuer(t *testing.T) string {
	public, private, _ := ed25519.GenerateKey(nil)
	encode := base64.RawURLEncoding.EncodeToString
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		self := "http://" + r.Host
		answer := Object{
			"issuer": self, "jwks_uri": self + "/keys", "authorization_endpoint": self + "/authorize", "token_endpoint": self + "/token",
			"id_token_signing_alg_values_supported": []string{"EdDSA"},
		}
		switch r.URL.Path {
		case "/authorize":
			back := url.Values{"state": {r.FormValue("state")}, "code": {r.FormValue("nonce")}}
			fmt.Fprintf(w, `<!doctype html><a href="%s?%s">I am Ann</a>`, r.FormValue("redirect_uri"), back.Encode())
			return
		case "/keys":
			answer = Object{"keys": []Object{{"kty": "OKP", "crv": "Ed25519", "x": encode(public)}}}
		case "/token":
			claims, _ := json.Marshal(Object{
				"iss": self, "aud": "switchyard", "sub": "u17", "exp": time.Now().Add(time.Hour).Unix(), "nonce": r.FormValue("code"),
				"email": "ann@example.com", "groups": []string{"support"},
			})
			token := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(claims)
			answer = Object{"access_token": "unused", "token_type": "Bearer", "id_token": token + "." + encode(ed25519.Sign(private, []byte(token)))}
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answer)
	}))
	t.Cleanup(issuer.Close)
	return strings.Replace(issuer.URL, "127.0.0.1", "localhost", 1)
}

func TestOIDC_leadsBackToThePageThatWasAskedFor(t *testing.T) {
	s := prepare(t)
	s.startWith(fmt.Sprintf(`
memory: true
admin: {shared: true}
console: {shared: true, url: "http://%s"}
access:
  oidc: {issuer: %q, audience: switchyard}
  rules: [{claim: groups, value: support, can: [read], namespace: default}]
`, s.Addr, startIssuer(t)))
	s.Open("/dead")
	s.Press("Continue with")
	s.Press("I am Ann")
	s.See("No dead tasks")
	s.See("ann@example.com")
}

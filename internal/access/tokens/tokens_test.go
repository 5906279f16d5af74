package tokens

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

const issuerURL = "https://issuer.example"

// issuer answers without a network, with the key of one name, or not at all if that is empty. A key's ID is its first letter.
type issuer struct {
	key      atomic.Value
	requests atomic.Int64
}

func keyOf(name string) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", name))
}

func (i *issuer) RoundTrip(r *http.Request) (*http.Response, error) {
	i.requests.Add(1)
	name := i.key.Load().(string)
	if name == "" {
		return nil, errors.New("down")
	}
	s := oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: keyOf(name).Public(), KeyID: name[:1], Algorithm: oidc.EdDSA}}}
	s.SetIssuer(issuerURL)
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w.Result(), nil
}

func claimsFor(from, audience string, valid time.Duration) string {
	return fmt.Sprintf(`{"iss":%q,"aud":%q,"sub":"ann","exp":%d}`, from, audience, time.Now().Add(valid).Unix())
}

func sign(key, claims string) string {
	return oidctest.SignIDToken(keyOf(key), key[:1], oidc.EdDSA, claims)
}

// follow returns an issuer with the key "a", and a function that tells why a token is refused.
func follow(t *testing.T) (*issuer, func(token string) string) {
	i := &issuer{}
	i.key.Store("a")
	v := New(Options{Issuer: issuerURL, Audiences: []string{"us", "console"}, Client: &http.Client{Transport: i}, Logger: slog.New(slog.DiscardHandler)})
	go v.Follow(t.Context())
	return i, func(token string) string {
		_, err := v.Identify(t.Context(), token)
		return reason.Of(err)
	}
}

func TestVerifier_refusesForgedAndExpiredTokens(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, refusal := follow(t)
		good := claimsFor(issuerURL, "us", time.Minute)
		for name, token := range map[string]string{
			"nonsense":                   "a.b.c",
			"another issuer":             sign("a", claimsFor("https://other.example", "us", time.Minute)),
			"another audience":           sign("a", claimsFor(issuerURL, "them", time.Minute)),
			"not valid yet":              sign("a", fmt.Sprintf(`{"nbf":%d,%s`, time.Now().Add(4*time.Minute).Unix(), good[1:])),
			"no subject":                 sign("a", strings.Replace(good, "sub", "x", 1)),
			"no expiry":                  sign("a", strings.Replace(good, "exp", "x", 1)),
			"an unknown key":             sign("b", good),
			"a wrong signature":          oidctest.SignIDToken(keyOf("b"), "a", oidc.EdDSA, good),
			"the public key as a secret": oidctest.SignIDToken([]byte(keyOf("a")[32:]), "a", "HS256", good),
			"the algorithm none":         "eyJhbGciOiJub25lIn0." + strings.Split(sign("a", good), ".")[1] + ".",
		} {
			require.Equal(t, reason.Unauthenticated, refusal(token), name)
		}
		time.Sleep(10 * fetchPause)
		require.Empty(t, refusal(sign("a", good)))
		time.Sleep(time.Minute)
		require.Equal(t, reason.Unauthenticated, refusal(sign("a", good)), "it has expired in the cache")
	})
}

func TestVerifier_followsRotationAndOutlastsTheIssuer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		i, refusal := follow(t)
		good := claimsFor(issuerURL, "us", time.Hour)
		require.Empty(t, refusal(sign("a", good)))
		i.key.Store("b")
		require.Empty(t, refusal(sign("b", good)), "a new key works at the first try")

		i.key.Store("")
		require.Equal(t, reason.NotReady, refusal(sign("c", good)))
		require.Empty(t, refusal(sign("b", good)))

		i.key.Store("c")
		time.Sleep(fetchEvery + fetchPause)
		before := i.requests.Load()
		var flood sync.WaitGroup
		for range 20 {
			flood.Go(func() { refusal(sign("unknown", good)) })
		}
		require.Equal(t, reason.Unauthenticated, refusal(sign("b", good)), "the key was withdrawn")
		flood.Wait()
		require.LessOrEqual(t, i.requests.Load()-before, int64(4))
	})
}

func TestVerifier_findsANewKeyUnderAReusedID(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		i, refusal := follow(t)
		good := claimsFor(issuerURL, "us", time.Hour)
		require.Empty(t, refusal(sign("a", good)))
		i.key.Store("a2")
		require.Empty(t, refusal(sign("a2", good)))
		begin := time.Now()
		require.Equal(t, reason.Unauthenticated, refusal(sign("a", good)))
		require.Equal(t, fetchPause, time.Since(begin), "wrong signatures cannot flood the issuer")
	})
}

func TestVerifier_limitsTheCallsThatWaitForKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		v, token, begin := New(Options{}), sign("a", "{}"), time.Now()
		for range maxWaiting {
			go v.Identify(t.Context(), token)
		}
		synctest.Wait()
		_, err := v.Identify(t.Context(), token)
		require.Equal(t, reason.NotReady, reason.Of(err))
		require.Zero(t, time.Since(begin))
	})
}

func FuzzPortJWT(f *testing.F) {
	v := New(Options{Issuer: issuerURL, Audiences: []string{"us", "console"}})
	v.current.Store(newKeySet(map[string][]crypto.PublicKey{"a": {keyOf("a").Public()}}, true))
	noFetch, cancel := context.WithCancel(f.Context())
	cancel()
	f.Add(sign("a", claimsFor(issuerURL, "them", time.Hour)))
	f.Fuzz(func(t *testing.T, token string) {
		_, err := v.Identify(noFetch, token)
		require.Error(t, err)
	})
}

func TestVerifier_acceptsEachAudienceAndMarksExpiredTokens(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		i := &issuer{}
		i.key.Store("a")
		v := New(Options{Issuer: issuerURL, Audiences: []string{"us", "console"}, Client: &http.Client{Transport: i}})
		go v.Follow(t.Context())
		for _, audience := range []string{"us", "console"} {
			token := sign("a", claimsFor(issuerURL, audience, time.Minute))
			_, err := v.Identify(t.Context(), token)
			require.NoError(t, err)
			time.Sleep(2 * time.Minute)
			_, err = v.Identify(t.Context(), token)
			require.Equal(t, reason.LapsedToken, reason.From(err).Meta()[reason.LapsedKey])
		}
		for _, claims := range []string{claimsFor(issuerURL, "", time.Minute), strings.Replace(claimsFor(issuerURL, "us", time.Minute), "exp", "x", 1)} {
			_, err := v.Identify(t.Context(), sign("a", claims))
			require.Equal(t, reason.Unauthenticated, reason.Of(err))
			require.Empty(t, reason.From(err).Meta(), "no renewal helps")
		}
	})
}

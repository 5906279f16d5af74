package proxies

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/http/httptest"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

// forEachServer runs a test with the current program and with those of the releases.
func forEachServer(t *testing.T, commits []string, test func(t *testing.T, s *site)) {
	programs := map[string]string{"current": currentProgram(t)}
	for _, commit := range commits {
		var err error
		programs[commit], err = releases.Program(t.Context(), commit)
		require.NoError(t, err)
	}
	for name, program := range programs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newSite(t, program))
		})
	}
}

// With "proto h2", HAProxy says nothing until it has got as many bytes as the preface of HTTP/2 has.
func TestReleases_workBehindAProxyThatSpeaksOnlyPlainHTTP2(t *testing.T) {
	forEachServer(t, releases.Commits(), func(t *testing.T, s *site) {
		s.startNode()
		s.startProxy(haproxy, haproxy.notFound, edit{`ssl crt .*`, "proto h2"}, edit{`alpn h2`, "proto h2 check-proto h1"}, edit{`ssl ca-file .* inter`, "check inter"})
		outlastRestart(t, s, syscall.SIGTERM, "404 (Not Found)")
	})
}

func TestReleases_stillEndAWorkerThatCannotSucceed(t *testing.T) {
	forEachServer(t, releases.Commits(), func(t *testing.T, s *site) {
		s.node.Set("AUTO_CREATE_QUEUES=false")
		s.startNode()
		for _, client := range []*switchyard.Client{s.dial(s.node.Addr), s.dial(s.node.Addr, switchyard.WithGRPCOnly())} {
			require.ErrorIs(t, startWorker(t, client, switchyard.WorkerOptions{}).result(), switchyard.ErrQueueNotFound)
		}
	})
}

func TestReleases_workerOutlastsATokenThatExpiresWhileTheIssuerIsDown(t *testing.T) {
	forEachServer(t, releases.Commits()[1:], func(t *testing.T, s *site) { // The first has no tokens.
		public, private, err := ed25519.GenerateKey(nil)
		require.NoError(t, err)
		issuer := &oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: public, KeyID: "k", Algorithm: oidc.EdDSA}}}
		web := httptest.NewServer(issuer)
		t.Cleanup(web.Close)
		issuer.SetIssuer(web.URL)
		s.node.Set("ACCESS_OIDC_ISSUER="+web.URL, "ACCESS_OIDC_AUDIENCE=us",
			"ACCESS_RULES=[{claim: sub, value: w, can: [admin]}]")
		s.startNode()
		token := func(expires time.Time) string {
			return oidctest.SignIDToken(private, "k", oidc.EdDSA, fmt.Sprintf(`{"iss":%q,"aud":"us","sub":"w","exp":%d}`, web.URL, expires.Unix()))
		}

		for i, opts := range [][]switchyard.DialOption{nil, {switchyard.WithGRPCOnly()}} {
			var issued, back atomic.Bool
			client := s.dial(s.node.Addr, append(opts, switchyard.WithTokenSource(func(context.Context) (string, time.Time, error) {
				switch now := time.Now(); {
				case back.Load():
					return token(now.Add(time.Hour)), now.Add(time.Hour), nil
				case !issued.Swap(true): // The client believes in it for longer than the server does.
					return token(now.Add(4 * time.Second)), now.Add(5500 * time.Millisecond), nil
				}
				return "", time.Time{}, errors.New("the issuer is down")
			}))...)
			w := startWorker(t, client, switchyard.WorkerOptions{Polls: 1})
			w.until("its polls keep failing", func() bool { return w.Stats().PollErrors > 4 })
			back.Store(true)
			require.NoError(t, add(t, client, "sdk", fmt.Sprint(i)))
			w.awaitTask(fmt.Sprint(i))
			w.StopNow()
			require.NoError(t, w.result())
		}

		fixed := s.dial(s.node.Addr, switchyard.WithAPIKey(token(time.Now().Add(-time.Hour))))
		require.Equal(t, reason.Unauthenticated, reason.Of(startWorker(t, fixed, switchyard.WorkerOptions{}).result()), "nothing can renew it")
	})
}

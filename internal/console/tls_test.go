package console_test

import (
	"go/format"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/server"
)

// goProgram returns the program on the page of a fresh server, after checking that it is Go as gofmt writes it.
func goProgram(t *testing.T, b *consoletest.Browser) string {
	program := b.Get("start?with=go").Find(`Copy the program" data-copy="([^"]*)"`) + "\n"
	formatted, err := format.Source([]byte(program))
	require.NoError(t, err)
	require.Equal(t, string(formatted), program)
	return program
}

func TestTLS_carriesSessionsStreamsAndChanges(t *testing.T) {
	t.Parallel()
	for _, shared := range []bool{false, true} {
		n := consoletest.Start(t, consoletest.Protected(t), consoletest.Encrypted(t, false), func(c *server.Config) {
			if shared {
				c.Console.Listen, c.Console.Shared = "", true
			}
		})
		require.True(t, strings.HasPrefix(n.URL, "https://"), n.URL)
		require.Contains(t, n.Browser().Get("queues").Request.URL.Path, "login")

		b := n.SignIn(consoletest.RootKey)
		p := b.Get("")
		require.NotNil(t, p.TLS)
		require.Contains(t, p.Text(), "switchyard --address https://"+n.Addr()+" add")
		require.Contains(t, goProgram(t, b), `Dial("`+n.Addr()+`", switchyard.WithAPIKey(os.Getenv("SWITCHYARD_API_KEY")), switchyard.WithTLS(nil))`)
		next := b.Watch(p)
		fill(t, n, "mail", 1)
		eventWith(t, next, "Now start a worker.")
		b.Submit("queue/pause?queue=mail")
		require.True(t, describeQueue(t, n, "mail").GetQueue().GetPaused())
	}
}

func certificateRules(c *server.Config) {
	c.Access.Rules = []server.AccessRule{
		{Certificate: "ada", Can: []string{"read", "add", "manage"}, Namespace: "default"},
		{Certificate: "bob", Can: []string{"read"}, Namespace: "default"},
	}
}

func TestCertificate_signsInWithTheRightsOfItsRule(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t), consoletest.Encrypted(t, true), certificateRules)
	_, err := n.Browser().Client.Get(n.URL)
	require.Error(t, err, "a browser without a certificate is turned away")

	ada, bob := n.BrowserWith(n.ClientTLS("ada")), n.BrowserWith(n.ClientTLS("bob"))
	p := ada.Get("")
	require.Contains(t, p.Text(), "SWITCHYARD_CLIENT_CERT")
	require.NotContains(t, p.Text(), "API key")
	require.NotContains(t, p.HTML, "Sign out")
	require.Contains(t, ada.Get("start?with=curl").Text(), `curl --cert "$SWITCHYARD_CLIENT_CERT" --key "$SWITCHYARD_CLIENT_KEY" https://`)
	require.Contains(t, goProgram(t, ada), "tls.LoadX509KeyPair")
	next := ada.Watch(p)
	fill(t, n, "mail", 1)
	eventWith(t, next, "Now start a worker.")

	// A browser shows its certificate to any page's request, so only the token proves that the user has meant it.
	require.Equal(t, http.StatusForbidden, ada.Post("queue/pause?queue=mail").StatusCode)
	require.Equal(t, http.StatusForbidden, ada.Post("queue/pause?queue=mail", "csrf", bob.Get("").Find(`name="csrf" value="([^"]*)"`)).StatusCode)
	require.Contains(t, bob.Submit("queue/pause?queue=mail").Text(), "You may not pause mail")
	require.False(t, describeQueue(t, n, "mail").GetQueue().GetPaused())
	ada.Submit("queue/pause?queue=mail")
	require.True(t, describeQueue(t, n, "mail").GetQueue().GetPaused())
	require.Contains(t, auditLines(t, n), "ada PauseQueue")

	stranger := n.BrowserWith(n.ClientTLS("eve")).Get("")
	require.NotContains(t, stranger.Text(), "mail")
	require.Contains(t, stranger.HTML, "Switch account")
}

func TestCertificate_givesWayToAKeyUntilItsUserSignsOut(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t), consoletest.Encrypted(t, true), certificateRules,
		func(c *server.Config) { c.Access.CertificateOptional = true })
	require.Contains(t, n.Browser().Get("queues").Request.URL.Path, "login")

	bob := n.BrowserWith(n.ClientTLS("bob"))
	require.Equal(t, http.StatusForbidden, bob.Get("access").StatusCode)
	bob.Post("login", "key", consoletest.RootKey)
	require.Equal(t, http.StatusOK, bob.Get("access").StatusCode)
	require.Contains(t, bob.Submit("logout").Text(), "Continue as bob")
	require.Equal(t, http.StatusForbidden, bob.Get("access").StatusCode)
	require.Equal(t, http.StatusOK, bob.Get("queues").StatusCode)
}

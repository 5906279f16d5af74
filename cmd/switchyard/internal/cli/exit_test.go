package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// explainWebServer returns what the command says about a web server that answers everything with a page.
func explainWebServer(t *testing.T, http2 bool, status int) (code int, text string) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, "<html><body>a page</body></html>")
	}))
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(http2)
	s.Start()
	defer s.Close()
	a := &App{Address: s.Listener.Addr().String(), Namespace: "default", Timeout: time.Minute, Getenv: func(string) string { return "" }}
	_, err := a.Connect(t.Context())
	return a.Explain(err)
}

func TestExplain_saysThatAProxyAnswered(t *testing.T) {
	for status, want := range map[int]int{502: ExitUnavailable, 404: ExitUnavailable, 403: ExitRefused} {
		code, text := explainWebServer(t, true, status)
		require.Equal(t, want, code, text)
		require.Regexp(t, fmt.Sprintf(`^a proxy .* HTTP %d [^<]*$`, status), text)
	}
}

func TestExplain_suspectsAProxyWithoutGRPC(t *testing.T) {
	code, text := explainWebServer(t, false, http.StatusBadRequest)
	require.Equal(t, ExitUnavailable, code)
	require.Contains(t, text, "grpc_pass")
}

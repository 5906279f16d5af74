package console

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/internal/access"
)

// failingNode answers one method as if its partition were unreachable, and all others with nothing. A real cluster cannot
// be made to fail between two calls of one request.
type failingNode struct {
	Node
	method string
}

func (n *failingNode) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	if path.Base(method) == n.method {
		return status.Error(codes.Unavailable, "no master")
	}
	return nil
}

func (*failingNode) Identify(context.Context) (*access.Identity, error) {
	return &access.Identity{Grants: []access.Grant{{Rights: access.Read | access.Manage, Namespace: defaultNamespace}}}, nil
}
func (*failingNode) Receive(_ context.Context, _ int, read func() error) error { return read() }
func (*failingNode) Hold(context.Context, int) (func(), error)                 { return func() {}, nil }
func (*failingNode) Waste(context.Context, int)                                {}

func TestChange_isInDoubtOnlyIfItWasSent(t *testing.T) {
	const unchanged, unsure = "Nothing was changed.", "may still have been applied"
	node := &failingNode{}
	c, err := New(Options{Node: node, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	require.NoError(t, err)
	send := func(method string, form url.Values) string {
		w := httptest.NewRecorder()
		c.ServeHTTP(w, httptest.NewRequest(method, Root+"queue/purge?queue=mail", strings.NewReader(form.Encode())))
		return w.Body.String()
	}
	form := url.Values{"csrf": regexp.MustCompile(`name="csrf" value="([^"]*)"`).FindStringSubmatch(send(http.MethodGet, nil))[1:]}
	for _, step := range []struct{ fails, says, not string }{
		{"DescribeQueue", unchanged, unsure},
		{"PurgeQueue", unsure, unchanged},
		{"DescribeQueue", unsure, unchanged}, // The last post of this form is still in doubt.
	} {
		node.method = step.fails
		page := send(http.MethodPost, form)
		require.Contains(t, page, step.says, step.fails)
		require.NotContains(t, page, step.not, step.fails)
	}
}

package consoletest

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/server"
)

// RootKey is the key of a node that was started with Protected.
var RootKey = func() string {
	_, key, _ := access.NewKey(rand.Reader) // That reader does not fail.
	return key
}()

// Node is a node in memory that runs until its test ends.
type Node struct {
	*server.Server
	// URL is the address of the overview, with a slash at its end.
	URL string
	// The services have all rights.
	Conn   *grpc.ClientConn
	Tasks  v1.TaskServiceClient
	Queues v1.QueueServiceClient
	Keys   v1.AccessServiceClient

	t     testing.TB
	certs string // the directory of Encrypted
}

// Protected makes a node ask for credentials.
func Protected(t testing.TB) func(*server.Config) {
	file := filepath.Join(t.TempDir(), "root.key")
	require.NoError(t, os.WriteFile(file, []byte(RootKey), 0o600))
	return func(c *server.Config) { c.Access.RootKeyFile = file }
}

// Start starts a node whose console has an address of its own. Errors are logged to the test's output.
func Start(t testing.TB, change ...func(*server.Config)) *Node {
	config := server.DefaultConfig()
	config.Memory, config.BucketCount = true, 16
	config.Listen, config.Console.Listen = "127.0.0.1:0", "127.0.0.1:0"
	for _, f := range change {
		f(&config)
	}
	s, err := server.New(config, slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError})))
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error, 1)
	go func() { stopped <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-stopped)
	})
	await.NoError(t, "the node is ready", s.Ready)
	n, transport := &Node{Server: s, URL: s.ConsoleURL(), t: t}, insecure.NewCredentials()
	if config.TLS.Cert != "" {
		n.certs = filepath.Dir(config.TLS.Cert)
		transport = credentials.NewTLS(n.ClientTLS("test"))
	}
	conn, err := grpc.NewClient(s.AdminAddr(), grpc.WithTransportCredentials(transport),
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return invoke(metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+RootKey), method, req, resp, cc, opts...)
		}))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	n.Conn, n.Tasks, n.Queues, n.Keys = conn, v1.NewTaskServiceClient(conn), v1.NewQueueServiceClient(conn), v1.NewAccessServiceClient(conn)
	return n
}

// Key creates a key with some rights on some or all queues of the default namespace. The node must be Protected.
func (n *Node) Key(name string, rights access.Right, queues ...string) *v1.CreateKeyResponse {
	n.t.Helper()
	keys, err := n.Keys.ListKeys(n.t.Context(), &v1.ListKeysRequest{})
	require.NoError(n.t, err)
	if len(keys.GetKeys()) == 0 && rights != access.Admin {
		n.Key("first", access.Admin) // The first key must be an administrator's.
	}
	made, err := n.Keys.CreateKey(n.t.Context(), &v1.CreateKeyRequest{Name: name, Grants: []*v1.Grant{{Rights: rights.Proto(), Namespace: "default", Queues: queues}}})
	require.NoError(n.t, err)
	return made
}

// Browser keeps cookies and follows redirects.
type Browser struct {
	Client *http.Client
	node   *Node
}

// Page is an answer of the console, after all redirects.
type Page struct {
	*http.Response
	HTML string
}

// secureJar treats all addresses as secure, as browsers do with the loopback address.
type secureJar struct{ http.CookieJar }

func secure(u *url.URL) *url.URL { return &url.URL{Scheme: "https", Host: u.Host, Path: u.Path} }

func (j secureJar) SetCookies(u *url.URL, c []*http.Cookie) { j.CookieJar.SetCookies(secure(u), c) }
func (j secureJar) Cookies(u *url.URL) []*http.Cookie       { return j.CookieJar.Cookies(secure(u)) }

// Browser returns a browser that has not signed in.
func (n *Node) Browser() *Browser { return n.BrowserWith(n.ClientTLS("")) }

// BrowserWith is like Browser with other settings for TLS. Like a real one, it offers HTTP/2.
func (n *Node) BrowserWith(config *tls.Config) *Browser {
	jar, err := cookiejar.New(nil)
	require.NoError(n.t, err)
	b := &Browser{Client: &http.Client{Jar: secureJar{jar}, Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}}, node: n}
	n.t.Cleanup(b.Client.CloseIdleConnections)
	return b
}

// SignIn returns a browser that has signed in with a key.
func (n *Node) SignIn(key string) *Browser {
	n.t.Helper()
	b := n.Browser()
	p := b.Post("login", "key", key)
	require.NotContains(n.t, p.Request.URL.Path, "login", p.Text())
	return b
}

// Get gets a path below the console's address, such as "queue?queue=mail".
func (b *Browser) Get(path string) *Page {
	b.node.t.Helper()
	return b.read(b.Client.Get(b.node.URL + path))
}

// Post posts pairs of names and values, and nothing else.
func (b *Browser) Post(path string, pairs ...string) *Page {
	b.node.t.Helper()
	form := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		form.Add(pairs[i], pairs[i+1])
	}
	return b.read(b.Client.PostForm(b.node.URL+path, form))
}

// Submit is like Post, but adds the CSRF token.
func (b *Browser) Submit(path string, pairs ...string) *Page {
	b.node.t.Helper()
	return b.Post(path, append(pairs, "csrf", b.Get("no-such-page").Find(`name="csrf" value="([^"]*)"`))...)
}

func (b *Browser) read(resp *http.Response, err error) *Page {
	b.node.t.Helper()
	require.NoError(b.node.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(b.node.t, err)
	return &Page{Response: resp, HTML: string(body)}
}

// Watch opens the stream of a page, and returns a function that waits for its next event. That returns "" when the
// stream has ended.
func (b *Browser) Watch(p *Page) (next func() string) {
	t := b.node.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), await.Limit)
	t.Cleanup(cancel)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, b.node.URL+p.Find(`data-stream="/console/([^"]*)"`), nil)
	require.NoError(t, err)
	resp, err := b.Client.Do(req)
	require.NoError(t, err)
	t.Cleanup(func() { resp.Body.Close() })
	require.Equal(t, http.StatusOK, resp.StatusCode)
	lines := bufio.NewReader(resp.Body)
	return func() (event string) {
		for !strings.HasSuffix(event, "\n\n") {
			line, err := lines.ReadString('\n')
			if err == io.EOF {
				return ""
			}
			require.NoError(t, err)
			event += line
		}
		return event
	}
}

// Find returns what the first group of a regular expression matches in the page, unescaped, or "".
func (p *Page) Find(pattern string) string {
	if m := regexp.MustCompile(pattern).FindStringSubmatch(p.HTML); m != nil {
		return html.UnescapeString(m[1])
	}
	return ""
}

var (
	inlineTags = regexp.MustCompile(`</?(?:bdi|b|time|var|mark|a)(?: [^>]*)?>`)
	otherTags  = regexp.MustCompile(`<[^>]*>`)
)

// Text returns the words of the page's main part, with single spaces between them.
func (p *Page) Text() string {
	_, main, _ := strings.Cut(p.HTML, "<main")
	main, _, _ = strings.Cut("<main"+main, "</main>")
	return strings.Join(strings.Fields(html.UnescapeString(otherTags.ReplaceAllString(inlineTags.ReplaceAllString(main, ""), " "))), " ")
}

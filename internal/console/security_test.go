package console_test

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/server"
)

// auditLines returns the audit log as lines of who, what and the reason of a refusal.
func auditLines(t *testing.T, n *consoletest.Node) (lines []string) {
	log, err := n.Keys.ListAuditEvents(t.Context(), &v1.ListAuditEventsRequest{})
	require.NoError(t, err)
	for _, e := range log.GetEvents() {
		lines = append(lines, strings.TrimSpace(e.GetIdentity()+" "+e.GetMethod()+" "+e.GetReason()))
	}
	return lines
}

func TestSignIn_leadsBackToThePageThatWasAskedFor(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	fill(t, n, "mail", 1)
	key := n.Key("ann", access.Read).GetSecret()
	b := n.Browser()
	door := b.Get("queue?queue=mail")
	require.Contains(t, door.Text(), "Sign in")
	form := door.Find(`<form method="post" action="/console/([^"]*)"`)

	wrong := b.Post(form, "key", key[:len(key)-1])
	require.Equal(t, http.StatusForbidden, wrong.StatusCode)
	require.NotContains(t, wrong.HTML, key[:len(key)-1])

	inside := b.Post(form, "key", key)
	require.Equal(t, "/console/queue?queue=mail", inside.Request.URL.RequestURI())
	cookie := inside.Request.Response.Request.Response.Cookies()[0]
	require.True(t, cookie.Secure && cookie.HttpOnly && cookie.SameSite == http.SameSiteStrictMode, "%v", cookie)
	require.NotContains(t, cookie.Value+inside.HTML, key)
	require.Subset(t, auditLines(t, n), []string{"SignIn UNAUTHENTICATED", "ann SignIn"})

	// A copy of the cookie is worth nothing after its owner has signed out.
	b.Submit("logout")
	b.Client.Jar.SetCookies(inside.Request.URL, []*http.Cookie{cookie})
	require.Contains(t, b.Get("queues").Text(), "Sign in")

	for _, next := range []string{"https://example.com/console/", "//example.com", "/console/../metrics", `/console/\example.com`} {
		p := n.Browser().Post("login?next="+url.QueryEscape(next), "key", key)
		require.Equal(t, n.URL, p.Request.URL.String(), next)
	}
}

func TestSignIn_saysSoIfTheBrowserDropsTheCookie(t *testing.T) {
	b := consoletest.Start(t, consoletest.Protected(t)).Browser()
	b.Client.Jar = nil
	require.Contains(t, b.Post("login", "key", consoletest.RootKey).Text(), "open the console with https")
}

func TestChanges_needTheTokenOfTheirSessionAndTheSameOrigin(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	fill(t, n, "mail", 1)
	b, other := n.SignIn(consoletest.RootKey), n.SignIn(consoletest.RootKey)
	const pause, pattern = "queue/pause?queue=mail", `name="csrf" value="([^"]*)"`
	token := b.Get(pause).Find(pattern)
	require.NotEqual(t, token, b.Get(pause).Find(pattern), "a token that never changes could be guessed from compressed sizes")

	require.Equal(t, http.StatusForbidden, b.Post(pause).StatusCode)
	require.Equal(t, http.StatusForbidden, other.Post(pause, "csrf", token).StatusCode)
	req, err := http.NewRequest(http.MethodPost, n.URL+pause, strings.NewReader("csrf="+token))
	require.NoError(t, err)
	req.Header.Set("Origin", "https://example.com")
	resp, err := b.Client.Do(req)
	require.NoError(t, err)
	resp.Body.Close()
	require.Equal(t, http.StatusForbidden, resp.StatusCode)
	require.False(t, describeQueue(t, n, "mail").GetQueue().GetPaused())

	require.Contains(t, b.Post(pause, "csrf", token).Text(), "Paused mail.")
	require.True(t, describeQueue(t, n, "mail").GetQueue().GetPaused())
}

func TestOpenServer_refusesOtherHostsAndFormsWithoutAToken(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 1)
	b := n.Browser()
	require.Equal(t, http.StatusForbidden, b.Post("queue/pause?queue=mail").StatusCode)
	req, err := http.NewRequest(http.MethodGet, n.URL, nil)
	require.NoError(t, err)
	req.Host = "rebound.example.com"
	resp, err := b.Client.Do(req)
	require.NoError(t, err)
	resp.Body.Close()
	require.Equal(t, http.StatusForbidden, resp.StatusCode)
}

func TestRights_decideWhatIsShownAndDone(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	fill(t, n, "mail", 1)
	fill(t, n, "payroll", 1)
	reader := n.SignIn(n.Key("bob", access.Read, "mail").GetSecret())
	manager := n.SignIn(n.Key("eve", access.Read|access.Manage).GetSecret())
	before := auditLines(t, n)
	for _, path := range []string{"", "queues", "queues?all=1", "queue?queue=mail"} {
		require.Contains(t, manager.Get(path).HTML, "mail")
		p := reader.Get(path)
		require.Equal(t, http.StatusOK, p.StatusCode)
		for _, hidden := range []string{"payroll", "queue/pause", "queue/new", "/console/cluster", "/console/access"} {
			require.NotContains(t, p.HTML, hidden, path)
		}
	}
	require.Equal(t, before, auditLines(t, n), "looking at pages causes no refusals")

	// What one caller's open page has read is not handed to a caller with other rights.
	wide, narrow := manager.Watch(manager.Get("queues")), reader.Watch(reader.Get("queues"))
	eventWith(t, wide, "payroll")
	require.NotContains(t, eventWith(t, narrow, `id="list"`), "payroll")

	require.Equal(t, http.StatusForbidden, reader.Get("queue?queue=payroll").StatusCode)
	refused := reader.Submit("queue/purge?queue=mail", "confirm", "mail")
	require.Contains(t, refused.Text(), "You may not purge mail Nothing was changed.")
	require.Contains(t, refused.Text(), "the right manage on mail")
	require.Equal(t, http.StatusForbidden, reader.Submit("queue/new", "name", "mine").StatusCode)
	require.EqualValues(t, 1, describeQueue(t, n, "mail").GetCounts().GetReady())

	manager.Submit("queue/pause?queue=mail")
	require.Subset(t, auditLines(t, n), []string{"bob POST /console/queue/purge ACCESS_DENIED", "bob CreateQueue ACCESS_DENIED", "eve PauseQueue"})
	require.Contains(t, n.SignIn(consoletest.RootKey).Get("").Text(), "Paused by eve at")
}

func TestHostileTexts_stayText(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 1)
	const hostile = "<img src=x onerror=alert(1)>\u202e\"'"
	_, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", Identity: hostile})
	require.NoError(t, err)
	b := n.Browser()
	require.Contains(t, b.Get("queue?queue=mail").Text(), `<img src=x onerror=alert(1)>\u202e"'`)
	escaped := url.QueryEscape(hostile + "\x1b\xff")
	for _, path := range []string{"queue?queue=mail&x=", "queue?queue=", "queues?name=", "?ns=", "start?ns=", "queue/pause?queue=", "login?next=", "queues?all=1&page="} {
		p := b.Get(path + escaped)
		require.Less(t, p.StatusCode, 500, path)
		require.False(t, strings.Contains(p.HTML, "<img") || strings.ContainsAny(p.HTML, "\u202e\x1b"), path)
	}
}

func TestPages_runOnlyTheirOwnScriptsAndAreSmall(t *testing.T) {
	n := consoletest.Start(t)
	fill(t, n, "mail", 1)
	b := n.Browser()
	p := b.Get("")
	nonce := p.Find(`<script defer nonce="([^"]+)"`)
	require.Contains(t, p.Header.Get("Content-Security-Policy"), "default-src 'none'; script-src 'nonce-"+nonce+"';")
	require.NotContains(t, b.Get("").HTML, nonce)
	require.NotRegexp(t, ` style=| on[a-z]+=|<style|https?://`, p.HTML)
	require.Less(t, compressedBytes(t, n, b, ""), 100_000)
}

// compressedBytes returns what a browser with an empty cache loads for a page.
func compressedBytes(t testing.TB, n *consoletest.Node, b *consoletest.Browser, path string) (sum int) {
	paths := []string{path}
	for _, m := range regexp.MustCompile(`(?:src|href)="/console/(static/[^"]+)"`).FindAllStringSubmatch(b.Get(path).HTML, -1) {
		paths = append(paths, m[1])
	}
	for _, path := range paths {
		req, err := http.NewRequest(http.MethodGet, n.URL+path, nil)
		require.NoError(t, err)
		req.Header.Set("Accept-Encoding", "gzip")
		resp, err := b.Client.Do(req)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, resp.StatusCode, path)
		size, err := io.Copy(io.Discard, resp.Body)
		require.NoError(t, errors.Join(err, resp.Body.Close()))
		sum += int(size)
	}
	return sum
}

func TestLibraries_areAsPublished(t *testing.T) {
	sums, err := os.ReadFile("static/lib/SHA256SUMS")
	require.NoError(t, err)
	for _, name := range []string{"htmx.min.js", "uPlot.iife.min.js", "uPlot.min.css"} {
		data, err := os.ReadFile("static/lib/" + name)
		require.NoError(t, err)
		require.Contains(t, string(sums), fmt.Sprintf("%x  %s\n", sha256.Sum256(data), name))
	}
}

func TestForms_areNotReadFromStrangersOrBeyondTheLimit(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	u, err := url.Parse(n.URL)
	require.NoError(t, err)
	// The bodies never come, so an answer shows that the node has not waited for them.
	for path, want := range map[string]int{"login": http.StatusBadRequest, "queue/new": http.StatusSeeOther} {
		conn, err := net.Dial("tcp", u.Host)
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, conn.SetDeadline(time.Now().Add(await.Limit)))
		fmt.Fprintf(conn, "POST /console/%s HTTP/1.1\r\nHost: %s\r\nContent-Length: 1000000\r\n\r\n", path, u.Host)
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		require.NoError(t, err)
		require.Equal(t, want, resp.StatusCode, path)
	}
}

func TestAddresses_serveTheConsoleOnlyWhereItIsConfigured(t *testing.T) {
	status := func(n *consoletest.Node, address string) int {
		resp, err := n.Browser().Client.Get(address)
		require.NoError(t, err)
		resp.Body.Close()
		return resp.StatusCode
	}
	own := consoletest.Start(t)
	require.Equal(t, http.StatusNotFound, status(own, "http://"+own.Addr()+"/console/"))
	require.Equal(t, http.StatusNotFound, status(own, "http://"+own.AdminAddr()+"/console/"))
	// Its address lets operators' calls through, so it must serve no other protocol.
	base := strings.TrimSuffix(own.URL, "/console/")
	for _, path := range []string{"/metrics", "/v1/namespaces"} {
		resp, err := own.Browser().Client.Get(base + path)
		require.NoError(t, err)
		resp.Body.Close()
		require.Contains(t, resp.Request.URL.Path, "/console/")
	}
	conn, err := grpc.NewClient(strings.TrimPrefix(base, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	_, err = v1.NewClusterServiceClient(conn).DescribeStore(t.Context(), &v1.DescribeStoreRequest{})
	require.Error(t, err)

	shared := consoletest.Start(t, func(c *server.Config) { c.Console = server.ConsoleConfig{Shared: true} })
	require.Equal(t, http.StatusOK, status(shared, "http://"+shared.AdminAddr()+"/console"))
	require.Equal(t, http.StatusNotFound, status(shared, "http://"+shared.Addr()+"/console/"))

	off := consoletest.Start(t, func(c *server.Config) { c.Console = server.DefaultConfig().Console })
	require.Empty(t, off.URL)
	require.Equal(t, http.StatusNotFound, status(off, "http://"+off.AdminAddr()+"/console/"))
}

func TestAudit_recordsATaskThatIsAddedByHand(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	b := n.SignIn(n.Key("ann", access.Read|access.Add).GetSecret())
	b.Submit("add?queue=mail", "queue", "mail", "kind", "send", "payload", "a secret")
	require.EqualValues(t, 1, describeQueue(t, n, "mail").GetCounts().GetReady())
	require.Contains(t, auditLines(t, n), "ann AddTasks")
}

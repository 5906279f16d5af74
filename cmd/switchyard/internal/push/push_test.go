package push

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/httpclient"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/webhook"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var job = &switchyard.Job{ID: "0198c0de-0000-7000-8000-000000000001", Kind: "größe", Format: switchyard.FormatJSON, Payload: []byte(`{ "a": 1.0 }`)}

func secret(letter string) string {
	return "whsec_" + base64.StdEncoding.EncodeToString([]byte(strings.Repeat(letter, 32)))
}

func serve(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

func sender(t *testing.T, urls ...string) *Sender {
	secrets, err := webhook.ParseSecrets(secret("a") + " " + secret("b"))
	require.NoError(t, err)
	s, err := New(Config{URLs: urls, Secrets: secrets})
	require.NoError(t, err)
	t.Cleanup(s.Close)
	return s
}

func TestJudge_followsTheStatusAndTheHeaders(t *testing.T) {
	for _, c := range []struct {
		status        int
		header, value string
		verdict       Verdict
		wait          time.Duration
	}{
		{status: 200}, {status: 204}, {status: 404, verdict: Failed}, {status: 410, verdict: Failed}, {status: 429, verdict: Failed},
		{200, "Content-Length", "5", Completed, 0},
		{status: 502, verdict: Failed}, {status: 504, verdict: Unknown}, {status: 524, verdict: Unknown},
		{422, outcomeHeader, "Dead", Dead, 0},
		{200, outcomeHeader, "dead", Dead, 0},
		{500, "Switchyard-Retry", "never", Failed, 0},
		{500, "Retry-After", "7", Failed, 0},
		{503, "Retry-After", "soon", Failed, 0},
		{429, "Retry-After", "7", Throttled, 7 * time.Second},
		{429, "Retry-After", "999999", Throttled, time.Hour},
		{503, "Retry-After", "0", Unavailable, time.Second},
		{503, "Retry-After", "Fri, 01 Jan 2100 00:00:00 GMT", Unavailable, time.Hour},
	} {
		a := sender(t, serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(c.header, c.value)
			w.WriteHeader(c.status)
		})).Post(t.Context(), job, 100)
		a.Took = 0 // also on a slow machine
		verdict, wait := Judge(a)
		assert.Equal(t, c.verdict, verdict, c)
		assert.Equal(t, c.wait, wait, c)
	}
}

func TestJudge_takesASlowGatewayErrorForAnUnknownOutcome(t *testing.T) {
	for status, want := range map[int]Verdict{502: Unknown, 503: Unknown, 500: Failed} {
		a := Answer{Sent: true, Status: status, Took: slowGatewayError}
		verdict, _ := Judge(a)
		assert.Equal(t, want, verdict, status)
		assert.Equal(t, outcomeOf(Answer{Sent: true, Status: status}, time.Minute), outcomeOf(a, time.Minute), "it says the same of its URL")
	}
	verdict, _ := Judge(Answer{Sent: true, Status: 503, Took: time.Minute, RetryAfter: new(time.Second)})
	assert.Equal(t, Unavailable, verdict)
}

func TestPost_measuresHowLongTheStatusTook(t *testing.T) {
	const delay = 50 * time.Millisecond
	a := sender(t, serve(t, func(http.ResponseWriter, *http.Request) { time.Sleep(delay) })).Post(t.Context(), job, 100)
	assert.GreaterOrEqual(t, a.Took, delay)
}

func TestFollowRoots_takesOnlyWholeFiles(t *testing.T) {
	app := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer app.Close()
	s := sender(t, app.URL)
	file := filepath.Join(t.TempDir(), "ca.pem")
	right := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: app.Certificate().Raw}))
	other, err := certs.NewAuthority("other", time.Now(), time.Hour)
	require.NoError(t, err)
	bubble.Test(t, func(t *testing.T) {
		said := make(chan string)
		go s.FollowRoots(t.Context(), file, func(line string) { said <- line })
		for _, bad := range []string{"", string(other.Cert) + right[:100]} {
			require.NoError(t, os.WriteFile(file, []byte(right), 0o600))
			assert.Contains(t, <-said, "reloaded")
			require.NoError(t, os.WriteFile(file, []byte(bad), 0o600))
			assert.Contains(t, <-said, "keeping")
		}
	})
	assert.Equal(t, http.StatusOK, s.Post(t.Context(), job, 100).Status)
}

func TestEnvelope_keepsThePayloadsBytes(t *testing.T) {
	for want, job := range map[string]*switchyard.Job{
		`,"json":{ "a": "<\u00e9>" }}`: {Format: switchyard.FormatJSON, Payload: []byte(`{ "a": "<\u00e9>" }`)},
		`,"payload":"MSwiaWQiOjI="}`:   {Format: switchyard.FormatJSON, Payload: []byte(`1,"id":2`)},
		`,"text":"é\n"}`:               {Format: switchyard.FormatText, Payload: []byte("é\n")},
		`,"payload":"/w=="}`:           {Format: switchyard.FormatText, Payload: []byte{255}},
		`,"payload":""}`:               {},
	} {
		body, err := envelope("default", job)
		require.NoError(t, err)
		assert.True(t, json.Valid(body) && bytes.HasSuffix(body, []byte(want)), "%s", body)
	}
}

func TestPost_neverRepeatsWhatMayHaveArrived(t *testing.T) {
	for name, answer := range map[string]http.HandlerFunc{
		"broken":   func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"refused":  func(w http.ResponseWriter, _ *http.Request) { httpclient.Refuse(w, "full") },
		"redirect": func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/b", http.StatusTemporaryRedirect) },
	} {
		var seen atomic.Int64
		handler := func(w http.ResponseWriter, r *http.Request) {
			if seen.Add(1) > 10 { // by now on a reused connection
				answer(w, r)
			}
		}
		s := sender(t, serve(t, handler), serve(t, handler))
		for range 15 {
			assert.True(t, s.Post(t.Context(), job, 100).Sent, name)
		}
		assert.EqualValues(t, 15, seen.Load(), name)
	}
}

func TestPost_balancesOverTheHostsThatAreUp(t *testing.T) {
	echo := func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, "http://"+r.Host+r.RequestURI) }
	const path = "/a%2Fb?c=d"
	a, b := serve(t, echo)+path, serve(t, echo)+path
	s := sender(t, "http://"+ports.Address(t)+path, a, b)
	seen := map[string]bool{}
	for range 100 {
		seen[string(s.Post(t.Context(), job, 100).Body)] = true
	}
	assert.Equal(t, map[string]bool{a: true, b: true}, seen)
}

func TestPost_limitsAnEndlessCompressedAnswer(t *testing.T) {
	a := sender(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		for z := gzip.NewWriter(w); z.Flush() == nil; {
			_, _ = z.Write(make([]byte, 1000))
		}
	})).Post(t.Context(), job, 5000)
	assert.True(t, a.Cut)
	assert.Equal(t, make([]byte, 5000), a.Body)
}

func TestNew_refusesBadURLsWithoutQuotingThem(t *testing.T) {
	for _, urls := range []string{
		"u:hunter2@a", "ftp://u:hunter2@a", "http://u:hunter2%@a", "http://u:hunter2/@a", "http://a:99999/?hunter2",
		"http://a/x,http://b/x", "http://a/?hunter2 http://b/", "https://a http://b",
	} {
		_, err := New(Config{URLs: strings.Fields(urls)})
		require.Error(t, err, urls)
		assert.NotContains(t, err.Error(), "hunter2")
	}
}

func TestFollowSecrets_takesOnlyValidFiles(t *testing.T) {
	s := sender(t, "http://"+ports.Address(t))
	file := filepath.Join(t.TempDir(), "secrets")
	bubble.Test(t, func(t *testing.T) {
		said := make(chan string)
		go s.FollowSecrets(t.Context(), file, func(line string) { said <- line })
		for _, bad := range []string{"", "hunter2", "whsec_hunter22", strings.Repeat(secret("d")+",", 9)} {
			require.NoError(t, os.WriteFile(file, []byte("\uFEFF# new\r\n"+secret("c")+"\r\n"), 0o600))
			assert.Contains(t, <-said, "reloaded")
			require.NoError(t, os.WriteFile(file, []byte(bad), 0o600))
			line := <-said
			assert.Contains(t, line, "keeping")
			assert.NotContains(t, line, "hunter2")
			assert.Equal(t, webhook.Secrets{strings.Repeat("c", 32)}, *s.secrets.Load())
		}
	})
}

func TestPost_isVerifiedByTheStandardWebhooksLibrary(t *testing.T) {
	tier.Declare(t, tier.CI)
	if _, err := exec.LookPath("python3"); err != nil {
		tier.Missing(t, err)
	}
	venv := t.TempDir()
	run := func(program string, args ...string) string {
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	run("python3", "-m", "venv", venv)
	run(venv+"/bin/pip", "install", "--no-deps", "-r", "testdata/requirements.txt")
	request := string(sender(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_ = json.NewEncoder(w).Encode([]any{string(body), r.Header})
	})).Post(t.Context(), job, 10_000).Body)
	const verify = `
import json, sys, standardwebhooks as s
body, headers = json.loads(sys.argv[2])
try:
    print(s.Webhook(sys.argv[1]).verify(body, {k: v[0] for k, v in headers.items()})["id"], end="")
except s.WebhookVerificationError:
    print("refused", end="")`
	python := venv + "/bin/python"
	assert.Equal(t, job.ID, run(python, "-c", verify, secret("a"), request))
	assert.Equal(t, job.ID, run(python, "-c", verify, secret("b"), request))
	assert.Equal(t, "refused", run(python, "-c", verify, secret("c"), request))
	assert.Equal(t, "refused", run(python, "-c", verify, secret("a"), strings.Replace(request, job.Kind, "other", 1)))
}

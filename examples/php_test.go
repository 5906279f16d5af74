package examples_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestPHP_paysEachCommittedBonusOnce(t *testing.T) {
	tier.Declare(t, tier.Verify)
	if _, err := exec.LookPath("php"); err != nil {
		tier.Missing(t, err)
	}
	program, err := harness.Build(harness.Server)
	require.NoError(t, err)
	port := fmt.Sprint(ports.Range(t, 1))
	key := []byte(strings.Repeat("k", 32))
	start := exec.Command("php/start.sh", port)
	start.Env = append(os.Environ(), "PROGRAM="+program, "SWITCHYARD_PUSH_SECRET=whsec_"+base64.StdEncoding.EncodeToString(key))
	start.Stdout, start.Stderr, start.WaitDelay = t.Output(), t.Output(), await.Limit
	require.NoError(t, start.Start())
	defer func() {
		_ = start.Process.Signal(syscall.SIGTERM)
		require.NoError(t, start.Wait())
	}()

	call := func(method, path, body string, header http.Header) string {
		r, err := http.NewRequest(method, "http://127.0.0.1:"+port+path, strings.NewReader(body))
		require.NoError(t, err)
		r.Header = header
		response, err := (&http.Client{Timeout: await.Limit}).Do(r)
		if err != nil {
			return err.Error()
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		return strings.TrimSpace(string(text))
	}
	signUp := func(name string) string {
		return call("POST", "/users", "name="+name, http.Header{"Content-Type": {"application/x-www-form-urlencoded"}})
	}
	users := func(want string) {
		await.True(t, "the users are "+want, func() bool { return call("GET", "/users", "", nil) == want })
	}
	users("[]")
	var added struct{ Task string }
	require.NoError(t, json.Unmarshal([]byte(signUp("Ann")), &added))
	users(`[{"name":"Ann","credit":100}]`)
	require.Contains(t, signUp("Ann"), "taken")
	require.Contains(t, signUp("%FF"), "name must")

	deliverAgain := func(key []byte, at time.Time) string {
		body := `{"id":"` + added.Task + `","kind":"bonus","json":{"name":"Ann"}}`
		mac := hmac.New(sha256.New, key)
		fmt.Fprintf(mac, "%s.%d.%s", added.Task, at.Unix(), body)
		return call("POST", "/tasks", body, http.Header{"Webhook-Id": {added.Task}, "Webhook-Timestamp": {fmt.Sprint(at.Unix())},
			"Webhook-Signature": {"v1,b2xk v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))}})
	}
	require.Equal(t, `{"bonus":100}`, deliverAgain(key, time.Now()))
	require.Contains(t, deliverAgain(key[1:], time.Now()), "wrong signature")
	require.Contains(t, deliverAgain(key, time.Now().Add(-time.Hour)), "wrong signature")
	signUp("Ben")
	users(`[{"name":"Ann","credit":100},{"name":"Ben","credit":100}]`)
}

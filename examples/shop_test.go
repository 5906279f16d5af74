package examples_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/shop"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// The audit has its own target, make shop-audit. This is about start.sh, and the answers that no customer of the audit gets.
func TestShop_startsWithOneCommandAndAnswersAlikeInEachLanguage(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	if _, err := shop.Nginx(); err != nil {
		tier.Missing(t, err)
	}
	for _, language := range shop.Languages {
		t.Run(language, func(t *testing.T) {
			call := startShop(t, language)
			expect := func(status int, method, path, body string) {
				got, text := call(method, path, body)
				assert.Equal(t, status, got, "%s %s %s: %s", method, path, body, text)
			}
			const order = `{"id": "17", "customer": "ann", "items": ["tea", "jam"]}`
			expect(http.StatusAccepted, "POST", "/orders", order)
			expect(http.StatusAccepted, "POST", "/orders", order)
			await.True(t, "the order is approved", func() bool {
				status, _ := call("POST", "/orders/17/approval", `{"approved": true}`)
				return status == http.StatusAccepted
			})
			var result string
			await.True(t, "the order is shipped", func() bool {
				_, result = call("GET", "/orders/17", "")
				return strings.Contains(result, "shipped")
			})
			assert.JSONEq(t, `{"state": "shipped", "order": "17", "customer": "ann", "labels": ["tea for ann", "jam for ann"]}`, result)

			expect(http.StatusConflict, "POST", "/orders", strings.Replace(order, "ann", "bob", 1))
			expect(http.StatusConflict, "POST", "/orders/17/approval", `{"approved": false}`)
			expect(http.StatusBadRequest, "POST", "/orders/17/approval", `{}`)
			expect(http.StatusBadRequest, "POST", "/orders", `{"id": "18", "customer": "ann", "items": []}`)
			expect(http.StatusBadRequest, "POST", "/events", `{"id": "1", "account": "ann", "number": 1}`)
			expect(http.StatusBadRequest, "POST", "/events", `{"id": "00000000-0000-0000-0000-000000000000", "account": "ann", "number": 1}`)
			expect(http.StatusBadRequest, "POST", "/emails", `{"to": `)
			expect(http.StatusNotFound, "GET", "/orders/18", "")
			expect(http.StatusUnauthorized, "POST", "/tasks/invoice", `{"id": "1", "json": `+order+`}`)
		})
	}
}

// startShop runs start.sh until the test ends, when it must leave nothing behind.
func startShop(t *testing.T, language string) (call func(method, path, body string) (status int, text string)) {
	port := fmt.Sprint(ports.Range(t, 40))
	cmd := exec.Command("shop/start.sh", language, port)
	cmd.Env = append(os.Environ(), "PROGRAM="+harness.Program(t))
	script := harness.StartProcess(t, cmd)
	opened := regexp.MustCompile(`its logs are in (\S+)\. `)
	t.Cleanup(func() {
		code, err := script.Stop(syscall.SIGINT, 2*await.Limit)
		require.NoError(t, err)
		require.Zero(t, code)
		if found := opened.FindStringSubmatch(script.Log()); found != nil {
			assert.NoDirExists(t, found[1])
		}
	})
	// The first start installs packages.
	require.NoError(t, await.Poll(t.Context(), 10*await.Limit, time.Second, func() error {
		if script.Running() && !opened.MatchString(script.Log()) {
			return errors.New("the shop has not opened")
		}
		return nil
	}))
	require.True(t, script.Running())

	return func(method, path, body string) (int, string) {
		request, err := http.NewRequest(method, "http://127.0.0.1:"+port+path, strings.NewReader(body))
		require.NoError(t, err)
		response, err := (&http.Client{Timeout: await.Limit}).Do(request)
		require.NoError(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		return response.StatusCode, string(text)
	}
}

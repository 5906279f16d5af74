package recipes

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

const (
	key  = "a key of at least twenty-four bytes"
	user = `{"name": "Zoë O'Neil? \\ \"$1\" <😀>"}`
)

var secret = "whsec_" + base64.StdEncoding.EncodeToString([]byte(key))

// checkPush signs a user up at a web application with an empty outbox, and follows the bonus.
func (a *app) checkPush(t *testing.T, addr string) {
	await.NoError(t, "the application", func() error { return harness.Listening(addr)(t.Context()) })
	users := "http://" + addr + "/users"
	tasks := "http://" + addr + "/tasks"
	require.Equal(t, http.StatusCreated, post(t, users, user, http.Header{}))
	require.Equal(t, http.StatusInternalServerError, post(t, users, user, http.Header{}), "the name is taken")
	require.Equal(t, 1, a.number(t, countTasks), "the second task is rolled back")
	var id string
	require.NoError(t, pgtest.Query(a.db.URL(), "SELECT id::text FROM switchyard_outbox.tasks", &id))

	deliver := func(id, kind, key string, age time.Duration) int {
		body := fmt.Sprintf(`{"id": %q, "kind": %q, "json": %s}`, id, kind, user)
		return post(t, tasks, body, sign(id, body, key, time.Now().Add(-age)))
	}
	require.NoError(t, pgtest.Exec(a.db.URL(), "ALTER TABLE users ADD CONSTRAINT no_credit CHECK (credit = 0)"))
	require.Equal(t, http.StatusInternalServerError, deliver(id, "bonus", key, 0), "this attempt fails, and must leave no mark")
	require.NoError(t, pgtest.Exec(a.db.URL(), "ALTER TABLE users DROP CONSTRAINT no_credit"))

	a.startRelay(t)
	a.start(t, harness.Program(t), "work", "shop", "--url", tasks)
	a.run(t, harness.Program(t), "task", "wait", "shop", id)
	require.Equal(t, 100, a.credit(t))

	require.Equal(t, http.StatusNoContent, deliver(id, "bonus", key, 0), "a repeated delivery")
	require.Equal(t, http.StatusUnprocessableEntity, deliver("other", "unknown", key, 0))
	require.Equal(t, http.StatusUnauthorized, deliver("other", "bonus", "another key", 0))
	require.Equal(t, http.StatusUnauthorized, deliver("other", "bonus", key, time.Hour))
	require.Equal(t, http.StatusUnauthorized, deliver("other", "bonus", key, -time.Hour))
	require.Equal(t, http.StatusUnauthorized, post(t, tasks, "{}", sign(id, "[]", key, time.Now())))
	require.Equal(t, http.StatusUnauthorized, post(t, tasks, "", http.Header{}))
	require.Equal(t, 100, a.credit(t))
}

// sign returns headers with two signatures, as during a rotation.
func sign(id, body, key string, at time.Time) http.Header {
	mac := hmac.New(sha256.New, []byte(key))
	fmt.Fprintf(mac, "%s.%d.%s", id, at.Unix(), body)
	return http.Header{
		"Webhook-Id":        {id},
		"Webhook-Timestamp": {fmt.Sprint(at.Unix())},
		"Webhook-Signature": {"v1,b2xk v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))},
	}
}

func post(t *testing.T, url, body string, header http.Header) (status int) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	require.NoError(t, err)
	request.Header = header
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := (&http.Client{Timeout: await.Limit}).Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	return response.StatusCode
}

package console_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// eventWith returns the next event of a stream that contains a text.
func eventWith(t *testing.T, next func() string, text string) string {
	t.Helper()
	for {
		event := next()
		require.NotEmpty(t, event, "the stream has ended before it said %q", text)
		if strings.Contains(event, text) {
			return event
		}
	}
}

func TestFreshServer_ticksOffTheStepsAsTheyHappen(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	b := n.Browser()
	p := b.Get("")
	require.Contains(t, p.Text(), "Add the first task.")
	require.Contains(t, p.Text(), "switchyard --address "+n.Addr()+" add thumbnails cat.jpg")
	next := b.Watch(p)
	fill(t, n, "thumbnails", 1)
	eventWith(t, next, "Now start a worker.")
	workOff(t, n, "thumbnails", "")
	eventWith(t, next, "Now let a task fail.")
	fill(t, n, "thumbnails", 1)
	workOff(t, n, "thumbnails", "broken")
	eventWith(t, next, "You are all set.")
	require.Equal(t, n.URL, b.Get("").Request.URL.String())
}

func TestStream_sendsOnlyWhatHasChanged(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	fill(t, n, "mail", 1)
	b := n.Browser()
	next := b.Watch(b.Get("queue?queue=mail"))
	eventWith(t, next, "event: fresh")
	fill(t, n, "mail", 41)
	for event := ""; !strings.Contains(event, ">42</a>"); {
		event = next()
		require.NotEmpty(t, event)
		require.NotContains(t, event, `id="side"`)
	}
	_, err := n.Queues.DeleteQueue(t.Context(), &v1.DeleteQueueRequest{Queue: "mail", Force: true})
	require.NoError(t, err)
	eventWith(t, next, "event: reload")
	require.Empty(t, next())
}

func TestStreamsAndSessions_endWithTheirAccess(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t))
	key := n.Key("ann", access.Read)
	for _, end := range []func(*consoletest.Browser){
		func(b *consoletest.Browser) { b.Submit("logout") },
		func(*consoletest.Browser) {
			_, err := n.Keys.RevokeKey(t.Context(), &v1.RevokeKeyRequest{Id: key.GetKey().GetId()})
			require.NoError(t, err)
		},
	} {
		b := n.SignIn(key.GetSecret())
		next := b.Watch(b.Get("queues"))
		end(b)
		eventWith(t, next, "event: reload")
		require.Empty(t, next())
		require.Contains(t, b.Get("queues").Text(), "Sign in")
	}
}

func TestStream_ofAnOpenServerEndsWithTheFirstKey(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	b := n.Browser()
	next := b.Watch(b.Get("queues"))
	n.Key("first", access.Admin)
	eventWith(t, next, "event: reload")
	require.Empty(t, next())
}

func TestStreams_ofOneIdentityLeaveRoomForOthers(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	greedy := n.SignIn(n.Key("greedy", access.Read).GetSecret())
	open := func() *http.Response {
		resp, err := greedy.Client.Get(n.URL + "live/queues?shown=queues")
		require.NoError(t, err)
		t.Cleanup(func() { resp.Body.Close() })
		return resp
	}
	var last *http.Response
	for range 32 {
		last = open()
		require.Equal(t, http.StatusOK, last.StatusCode)
	}
	require.Equal(t, http.StatusTooManyRequests, open().StatusCode)
	other := n.SignIn(consoletest.RootKey)
	other.Watch(other.Get("queues"))

	last.Body.Close()
	await.NoError(t, "a stream that was closed makes room", func() error {
		if resp := open(); resp.StatusCode != http.StatusOK {
			resp.Body.Close()
			return fmt.Errorf("status %d", resp.StatusCode)
		}
		return nil
	})
}

func TestTasks_offerNewerOnesAndKeepTheirRows(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"tasks", "tasks?queue=mail"} {
		n := consoletest.Start(t)
		fill(t, n, "mail", 2)
		b := n.Browser()
		p := b.Get(path)
		require.NotContains(t, p.Text(), "newer")
		shown := time.Now()
		await.NoError(t, "the clock has moved on", func() error {
			if time.Since(shown) < 2*time.Millisecond {
				return errors.New("tasks of the same millisecond are not newer")
			}
			return nil
		})
		fill(t, n, "mail", 12)
		next := b.Watch(p)
		offer := eventWith(t, next, `id="newer"`)
		require.Contains(t, offer, ">12 newer<")
		require.Contains(t, offer, `href="/console/`+path+`"`)

		fill(t, n, "mail", 30)
		b.Submit("theme") // A post ends the sharing of earlier responses.
		eventWith(t, next, ">25+ newer<")
	}
}

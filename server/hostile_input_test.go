package server

import (
	"bufio"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

const healthHead = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n"

func TestHTTP_headersAreLimited(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	fields := func(n int) string { return healthHead + strings.Repeat("a:\r\n", n-1) + "\r\n" }
	manyLines := string(hostile.HTTP("POST "+addPath, []byte(`{"tasks":`+strings.Repeat("\n", 9000)+`[{"kind":"k"}]}`), 0))
	for requests, statuses := range map[string][]int{
		fields(101): {400},
		fields(100) + manyLines + fields(100) + fields(300):          {200, 200, 200, 400},
		healthHead + "a:" + strings.Repeat("a", 40<<10) + "\r\n\r\n": {431},
	} {
		c := hostile.Dial(t, s.Addr())
		_, err := io.WriteString(c, requests)
		require.NoError(t, err)
		responses := bufio.NewReader(c)
		for _, want := range statuses {
			resp, err := http.ReadResponse(responses, nil)
			require.NoError(t, err)
			resp.Body.Close()
			require.Equal(t, want, resp.StatusCode)
		}
	}
}

func TestMemory_largeHeadersCountUntilTheRequestHasArrived(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	c := hostile.Dial(t, s.Addr())
	_, err := io.WriteString(c, healthHead+"Content-Length: 1\r\na:"+strings.Repeat("a", 30_000)+"\r\n\r\n")
	require.NoError(t, err)
	await.True(t, "the headers count", func() bool { return memoryMetric(t, s, "memory_bytes", "transfer") > 30_000 })
	_, err = io.WriteString(c, "x")
	require.NoError(t, err)
	awaitNoMemory(t, s)
}

func TestLogs_escapeWhatControlsATerminal(t *testing.T) {
	for format, file := range map[string]string{"text": "", "json": "", "": filepath.Join(t.TempDir(), "audit")} {
		var c Config
		var out strings.Builder
		c.Log.Level, c.Log.Format = "info", format
		logger, err := c.NewLogger(&out)
		require.NoError(t, err)
		log, err := audit.New(file, logger)
		require.NoError(t, err)
		log.Record(nil, netip.IPv6Loopback(), "é\u202e\u009b", nil, nil)
		written, _ := os.ReadFile(file)
		require.Contains(t, out.String()+string(written), `é\u202e\u009b`)
	}
}

func TestLeaseToken_withAnotherTaskIDIsRefused(t *testing.T) {
	s, stop := startReal(t, func(c *Config) { c.Memory = true })
	defer func() { require.NoError(t, stop()) }()
	tasks := v1.NewTaskServiceClient(connect(t, s))
	_, err := tasks.AddTasks(shortly(t), &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{{Kind: "k"}}})
	require.NoError(t, err)
	polled, err := tasks.PollTasks(shortly(t), &v1.PollTasksRequest{Queue: "q"})
	require.NoError(t, err)
	token := polled.GetTasks()[0].GetLeaseToken()
	forged, _ := routing.ParseToken(token)
	forged.ID[0]++
	done, err := tasks.CompleteTasks(shortly(t), &v1.CompleteTasksRequest{Queue: "q", LeaseTokens: [][]byte{forged.Append(nil), token}})
	require.NoError(t, err)
	require.Equal(t, reason.InvalidLeaseToken, done.GetResults()[0].GetError().GetReason())
	require.Nil(t, done.GetResults()[1].GetError())
}

func TestErrors_doNotEchoLargeValues(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	for _, field := range []string{"id", "kind", "delay", "runAt", "priority", "payload", "fairnessKey"} {
		body := `{"tasks":[{"kind":"k"},{"` + field + `":"` + strings.Repeat("\x7f", 20_000) + `"}]}`
		resp, err := http.ReadResponse(bufio.NewReader(hostile.Send(t, s.Addr(), hostile.HTTP("POST "+addPath, []byte(body), 0))), nil)
		require.NoError(t, err)
		n, err := io.Copy(io.Discard, resp.Body)
		require.NoError(t, err)
		require.Less(t, n, int64(4096), field)
	}
}

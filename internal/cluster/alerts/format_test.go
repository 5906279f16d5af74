package alerts

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

func TestSlack_keepsNamesText(t *testing.T) {
	e := event{stage: begun}
	e.Key = Key{Problem: Problem(lag.ProblemUnhandledKind), Namespace: "default", Queue: "a|b>c"}
	e.Summary = "kind `<!channel> @here <https://evil.test|x> &amp;\n*bold*\u202e"
	var message struct{ Text, Parse string }
	require.NoError(t, json.Unmarshal(source{"shop", "n1", "https://q.test/console/"}.slack([]event{e}), &message))
	require.Equal(t, "none", message.Parse)
	require.Equal(t,
		"• `queue default/a|b&gt;c: kind '&lt;!channel&gt; @\u200bhere &lt;https:\u200b//evil.test|x&gt; &amp;amp; *bold* `"+
			" <https://q.test/console/queue?ns=default&amp;queue=a%7Cb%3Ec|Open the console>",
		strings.Split(message.Text, "\n")[1])
}

func TestDocs_showTheJSONAndListEveryProblem(t *testing.T) {
	page, err := os.ReadFile("../../../docs/alerts.md")
	require.NoError(t, err)
	for _, p := range Problems() {
		require.Contains(t, string(page), "`"+p+"`")
	}
	began := time.Date(2027, 1, 8, 9, 12, 4, 0, time.UTC)
	e := event{stage: ended, incident: incident{
		ID: "k3tq7zcw2mfa5hxe", Key: Key{Problem: Problem(lag.ProblemNoWorkers), Namespace: "default", Queue: "mail"}, Critical: true,
		Summary: "no workers are polling; 12 tasks are ready, the oldest for 1m40s", Began: began, Ended: began.Add(9 * time.Minute),
	}}
	_, example, _ := strings.Cut(string(page), "```json\n")
	example, _, _ = strings.Cut(example, "```")
	require.JSONEq(t, example, string(source{"shop", "n2", "https://queue.example.com/console/"}.json([]event{e}, e.Ended)))
}

func TestParsePattern_refusesWhatWouldNeverMatch(t *testing.T) {
	for _, text := range []string{"", "no_backups", "queue_behind:mail", "queue_behind:default/[", "disk_low:default/mail"} {
		_, err := ParsePattern(text)
		require.Error(t, err, text)
	}
}

func TestRetryAfter_isLimited(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for header, want := range map[string]time.Duration{
		"": 0, "soon": 0, "-5": 0, "30": 30 * time.Second, "86400": maxRetryAfter, "Tue, 01 Jan 2030 00:01:00 GMT": time.Minute,
	} {
		require.Equal(t, want, retryAfter(header, now), header)
	}
}

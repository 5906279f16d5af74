package api_test

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
)

var frames = "Traceback (most recent call last):\n" + strings.Repeat("  File \"/app/worker.py\", line 7, in handle\n    handle(order)\n", 200)

func TestCutError_keepsBothEndsAndTheCause(t *testing.T) {
	javaFrames := strings.Repeat("\n\tat com.shop.Worker.run(Worker.java:41)", 200)
	for name, c := range map[string]struct{ text, cause string }{
		"one line":         {"first " + strings.Repeat("é", 9000) + " last", "first"},
		"traceback":        {frames + "KeyError: 'deep'\n", "\nKeyError: 'deep'\n"},
		"long exception":   {frames + "ValueError: bad row " + strings.Repeat("x", 9000) + " last", "\nValueError: bad row"},
		"lines after it":   {frames + "IntegrityError: duplicate\n" + strings.Repeat("[SQL: INSERT]\n", 900), "\nIntegrityError: duplicate"},
		"root cause":       {"RuntimeException: job failed" + javaFrames + "\nCaused by: Read timed out" + javaFrames, "\nCaused by: Read timed out"},
		"long last output": {strings.Repeat("working\n", 900) + "fatal: " + strings.Repeat("y", 3000), "\nfatal: y"},
	} {
		for _, limit := range []int{128, 512, 4096} {
			got := api.CutError(c.text, limit)
			require.LessOrEqual(t, len(got), limit, name)
			require.Contains(t, got, c.cause, name)
			require.Contains(t, got, " […] ", name)
			require.Equal(t, c.text[:20], got[:20], name)
			require.Equal(t, c.text[len(c.text)-15:], got[len(got)-15:], name)
		}
	}
}

func FuzzCutError(f *testing.F) {
	for limit := range 40 {
		f.Add("a\xffb\n  File \"é\n"+strings.Repeat("€", limit), uint16(limit))
	}
	f.Fuzz(func(t *testing.T, text string, limit uint16) {
		got := api.CutError(text, int(limit))
		require.LessOrEqual(t, len(got), int(limit))
		require.True(t, utf8.ValidString(got))
		if len(text) <= int(limit) && utf8.ValidString(text) {
			require.Equal(t, text, got)
		}
	})
}

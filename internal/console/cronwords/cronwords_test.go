package cronwords

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSay_speaksOnlyWhereItIsSure(t *testing.T) {
	for expression, want := range map[string]string{
		"30 2 * * *":      "Every day at 02:30",
		"*/5 * * * *":     "Every 5 minutes",
		"0 11,16 * * 1-5": "At 11:00 and 16:00 on weekdays",
		"15 */6 * * *":    "Every 6 hours at :15",
		"@weekly":         "At 00:00 on Sundays",
		"@monthly":        "At 00:00 on day 1 of the month",
		"*/7 * * * *":     "",
		"0 0 1 * 1":       "",
		"0 0 * 6 *":       "",
		"0 0 0 * * *":     "",
		"0 9-17 * * *":    "",
	} {
		require.Equal(t, want, Say(expression), expression)
	}
}

package cron

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWords_sayWhatALineDoes(t *testing.T) {
	for text, want := range map[string]string{
		"30 2 * * *":         "Every day at 02:30",
		"*/5 * * * *":        "Every 5 minutes",
		"* * * * *":          "Every minute",
		"@hourly":            "Every hour at :00",
		"15 */6 * * *":       "Every day at 00:15, 06:15, 12:15 and 18:15",
		"15 */2 * * *":       "Every 2 hours at :15",
		"*/25 * * * *":       "Every hour at minutes 0, 25 and 50",
		"*/10 0-6,22 * * *":  "Every 10 minutes from 00:00 to 06:59 and from 22:00 to 22:59",
		"0 9-17 * * 6,0":     "At :00 in hours 9 to 17 on Saturdays and Sundays",
		"0 11,16 * * 1-5":    "At 11:00 and 16:00 on weekdays",
		"@yearly":            "At 00:00 on day 1 of the month in January",
		"0 0 * 6-8 *":        "Every day at 00:00 in June to August",
		"0 0 1,L * 1":        "At 00:00 on day 1 and the last day of the month, and also on Mondays",
		"0 0 */10 * 1":       "At 00:00 on days 1, 11, 21 and 31 of the month, but only on Mondays",
		"0 0 1-31 * 1":       "Every day at 00:00",
		"0 0 L-1,15W,LW * *": "At 00:00 on the 2nd last day, the last weekday and the weekday nearest to day 15 of the month",
		"0 18 * * 4L,FRI#3":  "At 18:00 on the last Thursday of the month and the 3rd Friday of the month",
		"*/10 * * * * *":     "Every 10 seconds",
		"5 * 9 * * *":        "Every minute at second 5 from 09:00 to 09:59",
		"* 0 * * * *":        "Every second in minute 0",
		"5 0,30 * * * *":     "At second 5 of minutes 0 and 30",
		"0 8, 18 * * *":      "Every day at 18:08",
		"30 0 0 * * *":       "Every day at 00:00:30",
	} {
		require.Equal(t, want, parsed(t, text).Words(), text)
	}
}

package input

import (
	"time"
)

// PastTime is Time in the zone of now. It also reads today, yesterday and the names of weekdays, as the start of the latest such day.
func PastTime(text string, now time.Time) (time.Time, error) {
	for back := range 7 {
		day := time.Date(now.Year(), now.Month(), now.Day()-back, 0, 0, 0, 0, now.Location())
		weekday := (now.Weekday() + 7 - time.Weekday(back)) % 7
		if (back == 0 && Is(text, "today")) || (back == 1 && Is(text, "yesterday")) || Is(text, weekday.String()) {
			return day, nil
		}
	}
	return Time(text, now.Location())
}

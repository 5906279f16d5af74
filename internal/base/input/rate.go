package input

import (
	"strings"
)

// Rate reads a number per second, or one with its period, such as 100/m or 5/10s.
func Rate(text string) (float64, error) {
	count, per, ok := strings.Cut(text, "/")
	if !ok {
		return Number(text)
	}
	per = strings.TrimSpace(per)
	if !strings.ContainsAny(per, "0123456789") {
		per = "1" + per
	}
	n, countErr := Number(count)
	period, periodErr := Duration(per)
	if countErr != nil || periodErr != nil || period <= 0 {
		return 0, &Error{text, "a rate such as 2.5 or 100/m", ""}
	}
	return n / period.Seconds(), nil
}

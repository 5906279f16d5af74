package main

import (
	"errors"
	"time"
)

var errNoTime = errors.New(`not a time like 2030-01-02T15:04:05Z, or "2030-01-02 15:04:05" in the local zone`)

// parseTime reads a time in RFC 3339, or in the local form in which this program prints times.
func parseTime(text string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, time.DateTime} {
		if at, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return at, nil
		}
	}
	return time.Time{}, errNoTime
}

// timeFlag is a flag for parseTime. pflag's own would read a time without a zone as UTC.
type timeFlag struct{ at *time.Time }

func (f timeFlag) Type() string { return "time" }

func (f timeFlag) Set(text string) (err error) {
	*f.at, err = parseTime(text)
	return err
}

func (f timeFlag) String() string {
	if f.at.IsZero() {
		return ""
	}
	return f.at.Format(time.RFC3339Nano)
}

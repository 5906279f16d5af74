package runview

import (
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
)

// Log is a part of a task's log.
type Log struct {
	Lines []Line
	// Dropped counts the lines that are missing at its end.
	Dropped int64
}

// Line is a line of a log.
type Line struct {
	*v1.LogLine
	// Dropped counts the lines that are missing before it.
	Dropped int64
	// NewAttempt says that the line before it is from another attempt.
	NewAttempt bool
	// Repeats says that the last line of its step is from another call of the function.
	Repeats bool
}

// NewLog returns the lines with numbers above after and up to last, with the gaps between them.
func NewLog(lines []*v1.LogLine, after, last int64) (log Log) {
	attempt := int32(1)
	lastOf := map[string]*v1.LogLine{}
	for _, l := range lines {
		if l.GetNumber() > last {
			break
		}
		before := lastOf[l.GetStep()]
		lastOf[l.GetStep()] = l
		repeats := before.GetStep() != "" && (before.GetRun() != l.GetRun() || before.GetStepAttempt() != l.GetStepAttempt())
		log.Lines = append(log.Lines, Line{l, l.GetNumber() - after - 1, l.GetAttempt() != attempt, repeats})
		after = l.GetNumber()
		attempt = l.GetAttempt()
	}
	log.Dropped = last - after
	return log
}

// Shown returns the line's text, or its label if it is encoded.
func (l Line) Shown() string { return envelope.Text([]byte(l.GetText())) }

// Class returns the colour of the line's level.
func (l Line) Class() string {
	switch strings.ToLower(l.GetLevel()) {
	case "warn", "warning":
		return "retrying"
	case "error", "critical", "fatal":
		return "dead"
	}
	return "muted"
}

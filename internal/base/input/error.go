package input

import "fmt"

// maxValueBytes limits the text of a value, and with it the work of reading one.
const maxValueBytes = 200

// Error says why a text is not a value. Its message continues the name of a flag or a field:
// `must be a whole number, not "1.5"`.
type Error struct {
	Text string
	// Want describes the values that can be read.
	Want string
	// Cause is empty if Want says it all.
	Cause string
}

func (e *Error) Error() string {
	message := fmt.Sprintf("must be %s, not %.60q", e.Want, e.Text)
	if e.Cause != "" {
		message += "; " + e.Cause
	}
	return message
}

// Causes that several kinds of values share.
const (
	outOfRange     = "it is out of range"
	ambiguousComma = "a comma is ambiguous: write fractions with a point, and no separator for thousands"
)

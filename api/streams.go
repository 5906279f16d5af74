package api

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// The limits of a task's streams. Their names have the limit of those of steps.
const (
	// MaxStreams is how many streams a task can have.
	MaxStreams = 16
	// MaxStreamBytes is the size beyond which a stream drops its oldest entries.
	MaxStreamBytes = 4 << 20
	// MaxStreamWriteBytes limits what a handler writes at once, and MaxStreamValueBytes what value codecs make of that.
	MaxStreamWriteBytes = 64 << 10
	MaxStreamValueBytes = 128 << 10
	// MaxStreamBatchBytes limits the values of one batch, each of which counts StreamValueOverhead beside its data.
	MaxStreamBatchBytes = 256 << 10
	StreamValueOverhead = 16
)

// ValidStreamName reports whether a name has 1 to MaxStepNameBytes bytes of UTF-8, without control characters.
func ValidStreamName(name string) bool {
	return name != "" && len(name) <= MaxStepNameBytes && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

package errorgroup

import (
	"regexp"
	"strings"
)

const (
	pythonTraceback = "Traceback (most recent call last):"
	boxBottom       = "------------------------------------"
	javaCause       = "\nCaused by: "
)

// maxHeadline bounds a headline, in bytes.
const maxHeadline = 400

// Headline returns what lists show of an error: the part that decides its group, on one line.
func Headline(text string) string {
	line := strings.Join(strings.Fields(message(undecorated(strings.ToValidUTF8(text, "\uFFFD")))), " ")
	if len(line) > maxHeadline {
		return cut(line, maxHeadline-len("…")) + "…"
	}
	return line
}

// Typed returns an error as "Type: message", unless it has no type or begins with it, perhaps with its package.
func Typed(errorType, text string) string {
	if head, _, _ := strings.Cut(text, ": "); errorType == "" || head == errorType || strings.HasSuffix(head, "."+errorType) {
		return text
	} else if text == "" {
		return errorType
	}
	return errorType + ": " + text
}

// TypedHeadline is Headline with the type of the error.
func TypedHeadline(errorType, text string) string {
	return Headline(Typed(strings.Join(strings.Fields(errorType), " "), Headline(text)))
}

var (
	// colour matches the escape sequences with which programs colour their output.
	colour = regexp.MustCompile(`\x1b\[[0-9;:]*[mK]`)
	// box matches what Python draws around the tracebacks of an ExceptionGroup.
	box = regexp.MustCompile(`(?m)^ +(?:\| ?|\+-.*)`)
	// member matches what comes before an exception of a group. Its traceback may be missing, or may have been cut out.
	member = regexp.MustCompile(`(?m)\(\d+ sub-exceptions?\)\r?$|^ +\+[-+]+ \d+ -+\r?$`)
)

// Uncoloured returns an error without the escape sequences that colour it in a terminal.
func Uncoloured(text string) string {
	if !strings.Contains(text, "\x1b[") {
		return text
	}
	return colour.ReplaceAllString(text, "")
}

// undecorated removes colours, and turns the tracebacks of an ExceptionGroup into ordinary ones, so that the last of its
// exceptions counts.
func undecorated(text string) string {
	text = Uncoloured(text)
	// The beginning of a box is lost if much output came before it.
	if !strings.Contains(text, "+ Exception Group "+pythonTraceback) && !strings.Contains(text, "\n    +"+boxBottom) {
		return text
	}
	// If a cut has taken out the group's own exception, the next one is that of a member.
	if head, tail, ok := strings.Cut(text, " […] "); ok && !strings.Contains(head, " sub-exception") {
		text = head + strings.Replace(tail, "\n", "\n"+pythonTraceback+"\n", 1)
	}
	return box.ReplaceAllString(member.ReplaceAllString(text, "$0\n"+pythonTraceback), "")
}

// message returns an error without its stack trace, which changes with every release and every caller.
func message(text string) string {
	text = strings.TrimSpace(text)
	if !strings.Contains(text, "\n") {
		return text
	}
	if line := pythonException(text); line != "" {
		return line
	}
	if status, output, ok := strings.Cut(text, ": "); ok && strings.HasPrefix(status, "exit status ") {
		return status + ": " + complaint(output)
	}
	first := firstSentence(text)
	// Java wraps exceptions, often in ones that say nothing, and prints the root cause last.
	if at := strings.LastIndex(text, javaCause); at >= 0 {
		if cause := firstSentence(text[at+len(javaCause):]); !strings.HasSuffix(first, cause) {
			return first + "; caused by " + cause
		}
	}
	return first
}

// complaint returns the line of a command's output that says what went wrong. Such output often begins with a report of
// progress, and may end with a stack trace.
func complaint(output string) (last string) {
	for line := range strings.Lines(output) {
		last = strings.TrimSpace(line)
		lower := strings.ToLower(line)
		for _, word := range []string{"error:", "exception", "panic:", "fatal"} {
			// Indented lines are frames or quoted source code.
			if strings.Contains(lower, word) && line[0] != ' ' && line[0] != '\t' {
				return last
			}
		}
	}
	return last
}

// pythonException returns the line that follows the frames of the last traceback, or "" if there is none. If the text was
// cut within the last of several tracebacks, that of the previous one has to do.
func pythonException(text string) (exception string) {
	inFrames := false
	for line := range strings.Lines(text) {
		trimmed := strings.TrimSpace(line)
		// Only the end of a long output may have been kept.
		if strings.HasSuffix(trimmed, pythonTraceback) || strings.HasPrefix(line, `  File "`) {
			inFrames = true
		} else if inFrames && trimmed != "" && line[0] != ' ' && line[0] != '\t' {
			exception, inFrames = trimmed, false
		}
	}
	return exception
}

// firstSentence returns the first line, and further ones as long as each announces the next, as those of indented JSON do.
func firstSentence(text string) string {
	end := 0
	for line := range strings.Lines(text) {
		trimmed := strings.TrimSpace(line)
		if end > 0 && strings.HasPrefix(trimmed, "at ") {
			break
		}
		end += len(line)
		if trimmed != "" && !strings.ContainsAny(trimmed[len(trimmed)-1:], ":,{[") {
			break
		}
	}
	return strings.TrimSpace(text[:end])
}

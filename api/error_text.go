package api

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// errorGap stands for what CutError has taken out.
const errorGap = " […] "

// CutError shortens the text of an error to at most limit bytes of valid UTF-8. It takes out the middle, because some
// languages put the message before the stack trace and others after it. The line that names the cause keeps its
// beginning even if it is long or much follows it.
func CutError(text string, limit int) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) <= limit {
		return text
	}
	room := limit - len(errorGap)
	at := conclusion(text, room/4)
	if room < 3*len(errorGap) || at < room/3 || len(text)-at <= limit*3/8 {
		return cutMiddle(text, limit)
	}
	end := cutMiddle(text[at:], room-room/3)
	return prefix(text, room-len(end)) + errorGap + end
}

// conclusion returns the position of the line break before the part of an error that names its cause, or -1. That is
// the exception of a Python traceback, the root cause of a Java exception, or else the last line. The last frame of a
// traceback is included if it has at most maxFrame bytes.
func conclusion(text string, maxFrame int) int {
	frame, found, at := -1, -1, -1
	for line := range strings.Lines(text) {
		switch plain := undecorated(line); {
		case at >= 0 && strings.HasPrefix(plain, `  File "`), strings.Contains(plain, "+-+---------------- 1 -"):
			frame, found = at, -1
		case frame >= 0 && found < 0 && plain != "" && strings.IndexByte(" \t\r\n", plain[0]) < 0:
			found = at
		}
		at += len(line)
	}
	if found >= 0 && found-frame <= maxFrame {
		return frame
	} else if found >= 0 {
		return found
	}
	if at := strings.LastIndex(text, "\nCaused by: "); at >= 0 {
		return at
	}
	return strings.LastIndexByte(strings.TrimRight(text, " \t\r\n"), '\n')
}

// colour matches the escape sequences with which programs colour their output.
var colour = regexp.MustCompile(`\x1b\[[0-9;:]*[mK]`)

// undecorated returns a line without colours, and without the bar that Python draws beside an ExceptionGroup.
func undecorated(line string) string {
	if strings.Contains(line, "\x1b[") {
		line = colour.ReplaceAllString(line, "")
	}
	if rest, boxed := strings.CutPrefix(strings.TrimLeft(line, " "), "| "); boxed && strings.HasPrefix(line, "  ") {
		return rest
	}
	return line
}

func cutMiddle(text string, limit int) string {
	if len(text) <= limit || limit < 3*len(errorGap) {
		return prefix(text, limit)
	}
	tail := len(text) - limit*3/8
	for !utf8.RuneStart(text[tail]) {
		tail++
	}
	return prefix(text, limit-len(errorGap)-(len(text)-tail)) + errorGap + text[tail:]
}

// prefix returns at most n bytes of a text, without splitting a character.
func prefix(text string, n int) string {
	if len(text) <= n {
		return text
	}
	for n > 0 && !utf8.RuneStart(text[n]) {
		n--
	}
	return text[:max(n, 0)]
}

package api

import (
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
	if frame := strings.LastIndex(text, "\n  File \""); frame >= 0 {
		at := frame
		for line := range strings.Lines(text[frame+1:]) {
			if strings.IndexByte(" \t\r\n", line[0]) < 0 {
				if at-frame <= maxFrame {
					return frame
				}
				return at
			}
			at += len(line)
		}
	}
	if at := strings.LastIndex(text, "\nCaused by: "); at >= 0 {
		return at
	}
	return strings.LastIndexByte(strings.TrimRight(text, " \t\r\n"), '\n')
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

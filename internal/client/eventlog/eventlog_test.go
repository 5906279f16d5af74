package eventlog

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestLog_writesRepeatedEventsRarely(t *testing.T) {
	var l Log
	start := time.Now()
	var at []string
	for s := range 1000 {
		if skipped, ok := l.due("a", start.Add(time.Duration(s)*time.Second)); ok {
			at = append(at, fmt.Sprintf("%d+%d", s, skipped))
		}
	}
	if got, want := strings.Join(at, " "), "0+0 10+9 30+19 70+39 150+79 310+159 610+299 910+299"; got != want {
		t.Errorf("logged at %s, want %s", got, want)
	}
	if _, ok := l.due("a", start.Add(time.Hour)); !ok {
		t.Error("not logged after a pause")
	}
	if _, ok := l.due("a", start.Add(time.Hour+firstLogGap)); !ok {
		t.Error("the gap is still long after a pause")
	}
	for i := range 10 * maxLogKeys {
		l.due(fmt.Sprint(i), start)
	}
	if n := len(l.seen); n > maxLogKeys+1 {
		t.Errorf("%d events are remembered", n)
	}
}

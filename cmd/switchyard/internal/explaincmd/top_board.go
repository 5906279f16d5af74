package explaincmd

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

const (
	hourMinutes = 60
	// fullAge is the age that fills a bar of the board, and veryLate the one above which a queue is red.
	fullAge, veryLate = 30 * time.Minute, 10 * time.Minute
	// boardFrame is the number of lines that are not queues.
	boardFrame = 4
	// reasonWidth is the least room that is worth a column for the reasons. With less, they get lines of their own.
	reasonWidth = 52
	// leastSpark is the width of the narrowest sparkline.
	leastSpark = 10

	bold, faint, yellow, red = "1", "2", "33", "31"
)

// sparkline draws the hour up to now in width bars, which must divide 60. Each shows the greatest height, 0 to 1, of its
// minutes. The lowest bar is only for 0, and minutes that are not known are blank.
func sparkline(minutes []*v1.QueueMinute, now time.Time, width int, height func(*v1.QueueMinute) float64) string {
	bars, line := []rune("▁▂▃▄▅▆▇█"), []rune(strings.Repeat(" ", width))
	// The server's clock may be ahead.
	if n := len(minutes); n > 0 && minutes[n-1].GetStart().AsTime().After(now) {
		now = minutes[n-1].GetStart().AsTime()
	}
	for _, m := range minutes {
		if ago := int(now.Sub(m.GetStart().AsTime()) / time.Minute); ago >= 0 && ago < hourMinutes {
			i := (hourMinutes - 1 - ago) * width / hourMinutes
			line[i] = max(line[i], bars[int(math.Ceil(min(max(height(m), 0), 1)*float64(len(bars)-1)))])
		}
	}
	return string(line)
}

// board lays out what "top" shows.
type board struct {
	namespace string
	now       time.Time // of the list
	// width and height are those of the terminal, or 0 if there is none.
	width, height int
	colour        bool
	// hint says how to quit, and problem why the list is not up to date.
	hint, problem string
}

// lines returns the board for a list.
func (b board) lines(list *v1.ListQueueHistoriesResponse) []string {
	queues := list.GetQueues()
	out := []string{b.paint(bold, fmt.Sprintf("%s  (namespace %s, %s)", headline(list), b.namespace, b.now.Format(time.TimeOnly)))}
	if b.problem != "" {
		out = append(out, b.paint(red, "cannot refresh: "+b.problem))
	} else if len(queues) > 0 {
		out = append(out, "")
	}
	if len(queues) == 0 {
		return out
	}

	// The chart gets the widest size that leaves room for the reason. On a narrow screen the reason goes below instead.
	rows := b.numbers(queues)
	room, spark := b.width-1-utf8.RuneCountInString(rows[0]), 20
	if b.width > 0 {
		spark = leastSpark
		for _, w := range []int{12, 15, 20, 30, 60} {
			if w+2+reasonWidth <= room || w <= min(room, 30) && room < 12+2+reasonWidth {
				spark = w
			}
		}
	}
	beside := b.width == 0 || room >= spark+2+reasonWidth
	head := fmt.Sprintf("%s%-*s", rows[0], spark, "LAST HOUR")
	if beside {
		head += "  WHY"
	}
	out = append(out, b.paint(faint, head))

	more := list.GetMore()
	for i, q := range queues {
		why, style := b.reason(q)
		lines := []string{rows[i+1] + b.ages(q, spark)}
		if beside {
			lines[0] += "  " + why
		} else if q.GetExplanation().GetCause() != v1.QueueExplanation_CAUSE_NONE {
			lines = append(lines, "    "+why)
		}
		if b.height > 0 && len(out)+len(lines) >= b.height {
			more = true
			break
		}
		for _, line := range lines {
			out = append(out, b.paint(style, line))
		}
	}
	foot := b.hint
	if more {
		foot = strings.TrimSuffix("more queues not shown (use --limit or a PREFIX); "+foot, "; ")
	}
	if foot != "" {
		out = append(out, b.paint(faint, foot))
	}
	return out
}

// headline is the verdict on all queues of a list.
func headline(list *v1.ListQueueHistoriesResponse) string {
	behind, unreachable, troubled := 0, 0, map[string]int{}
	for _, q := range list.GetQueues() {
		switch e := q.GetExplanation(); {
		case e == nil:
			unreachable++
		case e.GetBehind():
			behind++
		default:
			troubled[trouble(e)]++
		}
	}
	line := text.Counted(behind, "queue is behind", "queues are behind")
	switch {
	case len(list.GetQueues()) == 0:
		return "No queues"
	case behind == 0:
		line = "No queues are behind"
	}
	// Only a queue without trouble shows that the ranking has no more with it.
	if troubled[""] == 0 && behind > 0 && list.GetMore() {
		line = "At least " + line
	}
	for _, word := range []string{"failing", "stalled", "blocked", "losing tasks", "backing off", "retrying"} {
		if n := troubled[word]; n > 0 {
			line += fmt.Sprintf(", %d %s", n, word)
		}
	}
	if unreachable > 0 {
		line += fmt.Sprintf(", %d unreachable", unreachable)
	}
	return line
}

// numbers returns the heading and the rows up to the sparklines, all of the same width.
func (b board) numbers(queues []*v1.ListQueueHistoriesResponse_Entry) []string {
	nameWidth := cli.Unlimited
	if b.width > 0 {
		nameWidth = max(b.width/5, 12)
	}
	cells := [][]string{{"  QUEUE", "OLDEST", "READY", "HELD", "DELAYED", "RETRYING", "DEAD", "ADDED/S", "DONE/S", "WORKERS"}}
	for _, q := range queues {
		e, name := q.GetExplanation(), cli.Printable(q.GetQueue(), nameWidth)
		if e == nil {
			cells = append(cells, []string{"? " + name, "?", "?", "?", "?", "?", "?", "?", "?", "?"})
			continue
		}
		mark, age, workers := "  ", "-", text.Count(e.GetWorkers().GetPresent())
		if e.GetBehind() {
			mark = "! "
		}
		if e.GetReady() > 0 {
			age = cli.SpanText(e.GetBacklogAge())
		}
		// Most dead-letter queues are not meant to have workers.
		if w := e.GetWorkers(); w.GetWanted() != w.GetPresent() && e.GetCause() != v1.QueueExplanation_CAUSE_DEAD_LETTERS {
			workers += " (needs " + text.Count(w.GetWanted()) + ")"
		}
		cells = append(cells, []string{
			mark + name, age, text.Count(e.GetReady()), text.Count(e.GetHeld()), text.Count(e.GetDelayed()), text.Count(e.GetRetrying()), text.Count(e.GetDead()),
			shortRate(e.GetAddRate()), shortRate(e.GetCompleteRate()), workers,
		})
	}
	// Where the workers and the last hour would be cut off, other columns are dropped, least useful first.
	spare := []string{"DELAYED", "ADDED/S", "RETRYING", "HELD", "DEAD"}
	for n := 0; ; n++ {
		rows := columns(cells, spare[:n])
		if b.width == 0 || n == len(spare) || utf8.RuneCountInString(rows[0])+leastSpark < b.width {
			return rows
		}
	}
}

// columns aligns the cells of the board, except for the columns with some headings.
func columns(cells [][]string, without []string) []string {
	rows := make([]string, len(cells))
	for column := range cells[0] {
		// Room is scarce, so the rarer states have a column only while some queue has such tasks.
		rare := slices.Contains([]string{"HELD", "DELAYED", "RETRYING", "DEAD"}, cells[0][column])
		used := slices.ContainsFunc(cells[1:], func(row []string) bool { return row[column] != "0" && row[column] != "?" })
		if rare && !used || slices.Contains(without, cells[0][column]) {
			continue
		}
		width := 0
		for _, row := range cells {
			width = max(width, utf8.RuneCountInString(row[column]))
		}
		if column == 0 {
			width = -width // to the left
		}
		for i, row := range cells {
			rows[i] += fmt.Sprintf("%*s  ", width, row[column])
		}
	}
	return rows
}

func shortRate(rate float64) string {
	if rate > 0 && rate < 10 {
		return fmt.Sprintf("%.1f", rate)
	}
	return text.Count(int64(rate + 0.5))
}

// ages draws the age of a queue's oldest task. All queues have the same scale, a square root, so that both seconds and
// many minutes can be seen.
func (b board) ages(q *v1.ListQueueHistoriesResponse_Entry, width int) string {
	minutes := slices.Clip(q.GetMinutes())
	if e := q.GetExplanation(); e != nil {
		minutes = append(minutes, &v1.QueueMinute{Start: timestamppb.New(b.now.Truncate(time.Minute)), BacklogAge: e.GetBacklogAge()})
	}
	return sparkline(minutes, b.now, width, func(m *v1.QueueMinute) float64 { return math.Sqrt(float64(max(ageSeconds(m), 0)) / fullAge.Seconds()) })
}

// reason returns the words and the style of a queue's row.
func (b board) reason(q *v1.ListQueueHistoriesResponse_Entry) (why, style string) {
	e := q.GetExplanation()
	switch {
	case e == nil:
		return q.GetError(), red
	case e.GetBehind() && e.GetBacklogAge().AsDuration() > veryLate:
		return e.GetSummary() + ", since " + sinceText(e, b.now), red
	case e.GetBehind():
		return e.GetSummary() + ", since " + sinceText(e, b.now), yellow
	case trouble(e) != "":
		return e.GetSummary(), yellow
	}
	return e.GetSummary(), ""
}

// paint makes a line safe for the terminal, cuts it to its width, and gives it a style.
func (b board) paint(style, line string) string {
	line = cli.Printable(strings.TrimRight(line, " "), cli.Unlimited)
	// The last column stays free. Erasing the rest of a full line would erase its last character.
	if runes := []rune(line); b.width > 1 && len(runes) >= b.width {
		line = string(runes[:b.width-2]) + "…"
	}
	if style == "" || !b.colour {
		return line
	}
	return "\x1b[" + style + "m" + line + "\x1b[0m"
}

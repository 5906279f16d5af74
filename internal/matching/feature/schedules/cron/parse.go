package cron

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Line is a parsed cron line.
type Line struct {
	// Doubt says why the line may not mean what its author thinks, or is nil.
	Doubt error
	// Misread says that the doubt is grave: the line would fire at other times than its author has in mind.
	Misread bool
	// Recent says that programs below feature level 3 cannot read the line.
	Recent bool

	seconds, minutes, hours, days, months, weekdays set
	// beforeLast has 0 for "L" and n for "L-n". nearest has n for "nW", and 0 for "LW".
	beforeLast, nearest set
	// nth has, by weekday, n for "#n" and 0 for "#L".
	nth [7]set
	// bothDays says that a date has to match both day fields. As in crontab, either is enough unless one has a star.
	bothDays bool
}

// field describes the values of a position in a line. They repeat after cycle, which is why weekday 7 is weekday 0.
type field struct {
	name             string
	low, high, cycle int
	names            []string
}

var (
	secondField  = &field{"second", 0, 59, 60, nil}
	minuteField  = &field{"minute", 0, 59, 60, nil}
	hourField    = &field{"hour", 0, 23, 24, nil}
	dayField     = &field{"day", 1, 31, 31, nil}
	monthField   = &field{"month", 1, 12, 12, strings.Fields("january february march april may june july august september october november december")}
	weekdayField = &field{"weekday", 0, 7, 7, strings.Fields("sunday monday tuesday wednesday thursday friday saturday")}
)

var shorthands = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *",
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}

// Parse reads a line of five fields, or of six with the second first, or a shorthand such as "@daily".
func Parse(text string) (*Line, error) {
	l, err := parse(text)
	if err != nil {
		return nil, cmp.Or(trailingText(strings.Fields(text)), err)
	}
	return l, nil
}

var (
	zoneWord = regexp.MustCompile(`^(UTC|GMT|[A-Z][a-z]+/[A-Z][\w/+-]+)$`)
	// A command begins like a path or with a word. weekdayWord tells it from a sixth field with a mistake.
	commandWord = regexp.MustCompile(`^([/~.$"'(]+[{/]?[A-Za-z]|[A-Za-z]{2})`)
	weekdayWord = regexp.MustCompile(`(?i)^((sun|mon|tue|wed|thu|fri|sat)[a-z]*|su|mo|tu|we|th|fr|sa)([-,/#\d].*)?$`)
)

// trailingText says what else was copied from a crontab, if the fields begin with a whole line. It returns nil otherwise.
func trailingText(fields []string) error {
	for _, n := range []int{7, 6, 5, 1} {
		if n >= len(fields) {
			continue
		}
		line := strings.Join(fields[:n], " ")
		if _, err := parse(line); err != nil {
			continue
		}
		switch next := fields[n]; {
		case next[0] == '#':
			return fmt.Errorf("it ends with a comment; write only %.80q", line)
		case zoneWord.MatchString(next):
			return errZoneInLine
		case commandWord.MatchString(next) && !weekdayWord.MatchString(next):
			return fmt.Errorf("%.40q looks like the command of a crontab line; write only %.80q, because a schedule adds a task and a worker runs the command", next, line)
		}
	}
	return nil
}

var errZoneInLine = errors.New("the time zone belongs in time_zone")

func parse(text string) (*Line, error) {
	l := &Line{}
	word := strings.ToLower(strings.TrimSpace(text))
	switch long, known := shorthands[word]; {
	case known:
		l.Recent, text = word != text, long
	case strings.Contains(word, "tz="):
		return nil, errZoneInLine
	case strings.HasPrefix(word, "@every"):
		return nil, errors.New("an interval belongs in every")
	case strings.HasPrefix(word, "@"):
		return nil, errors.New("the shorthands are @hourly, @daily, @weekly, @monthly and @yearly")
	}
	fields := strings.Fields(text)
	l.doubtPositions(fields)
	var misplaced error
	if l.Misread {
		misplaced = l.Doubt
	}
	if err := l.read(fields); err != nil {
		// Fields that are out of place explain an error better than the field in which it shows.
		return nil, cmp.Or(misplaced, err)
	}
	return l, nil
}

// doubt keeps the first of the gravest doubts.
func (l *Line) doubt(misread bool, why error) {
	if l.Doubt == nil || (misread && !l.Misread) {
		l.Doubt, l.Misread = why, misread
	}
}

func (l *Line) doubtPositions(fields []string) {
	const joiners = ",-/"
	// A stray comma shifts the fields only if the line has one to spare, and the neighbour could belong to the same list.
	continues := func(i int) bool {
		return len(fields) > 5 && i >= 0 && i < len(fields) && fields[i] != "*" && fields[i] != "?"
	}
	for i, f := range fields {
		switch left, right := strings.TrimLeft(f, joiners) != f, strings.TrimRight(f, joiners) != f; {
		case (left && continues(i-1)) || (right && continues(i+1)) || strings.Trim(f, "-/") != f || strings.Trim(f, ",") == "":
			l.doubt(true, fmt.Errorf("%.40q is incomplete, and a blank starts the next field; write lists and ranges without blanks, as in 8,18", f))
		case left || right:
			l.doubt(false, fmt.Errorf("%.40q has a stray comma, which is ignored; write lists without blanks, as in 8,18", f))
		}
	}
	// AWS requires a "?" in one of its day fields. With seconds in front, those would be the hour and the month.
	if len(fields) == 6 && (fields[2] == "?" || fields[4] == "?") {
		l.doubt(true, errors.New("it looks like the AWS format, but here six fields begin with the second; "+
			"drop the year at the end, and write weekdays as names, because 1 is Monday here"))
	}
}

// crontabWeekdays matches a weekday field that counts from Sunday as 0, as Spring does in lines that look like those of
// Quartz: Quartz has no 0, 1-5 is the working week, and 1-7 is every day in both.
var crontabWeekdays = regexp.MustCompile(`\b0\b|^(1-5|1,2,3,4,5|1-7|1,2,3,4,5,6,7)$`)

func (l *Line) read(fields []string) error {
	quartz := len(fields) == 7 || len(fields) == 6 && fields[3] == "?"
	switch len(fields) {
	case 5:
		fields = append([]string{"0"}, fields...)
	case 6:
	case 7:
		if l.Recent = true; fields[6] != "*" {
			return errors.New("a seventh field, the year, can only be *; limit the years with start_at and end_at")
		}
	default:
		return fmt.Errorf("it needs 5 fields (minute, hour, day, month, weekday), or 6 with the second first, but has %d", len(fields))
	}
	into := [...]*set{&l.seconds, &l.minutes, &l.hours, &l.days, &l.months, &l.weekdays}
	for i, f := range [...]*field{secondField, minuteField, hourField, dayField, monthField, weekdayField} {
		for item := range strings.SplitSeq(fields[i], ",") {
			if item == "" {
				continue
			}
			if err := l.readItem(f, strings.ToLower(item), into[i]); err != nil {
				return fmt.Errorf("%s %.40q: %w", f.name, item, err)
			}
			if quartz && f == weekdayField && numbersWeekday(item) {
				misread := len(fields) == 7 || !crontabWeekdays.MatchString(fields[i])
				l.doubt(misread, errors.New("it looks like the Quartz format, where 1 is Sunday, but here 1 is Monday; "+
					"write weekdays as names, such as MON-FRI or FRI#3"))
			}
		}
	}
	if l.seconds == 0 || l.minutes == 0 || l.hours == 0 {
		return errors.New("a field is empty")
	}
	l.bothDays = l.bothDays || strings.ContainsAny(fields[3][:1]+fields[5][:1], "*?")
	return nil
}

// numbersWeekday reports whether an item has a number before its step or its "#".
func numbersWeekday(item string) bool {
	if i := strings.IndexAny(item, "/#"); i >= 0 {
		item = item[:i]
	}
	return strings.ContainsAny(item, "0123456789")
}

// readItem reads one item of a list, in lower case.
func (l *Line) readItem(f *field, item string, into *set) (err error) {
	var n int
	switch {
	case f == dayField && item == "l":
		l.beforeLast.add(0)
	case f == dayField && item == "lw":
		l.nearest.add(0)
	case f == dayField && strings.HasPrefix(item, "l-"):
		n, err = number(item[2:], 1, 30)
		l.beforeLast.add(n)
	case f == dayField && strings.HasSuffix(item, "w"):
		n, err = number(item[:len(item)-1], 1, 31)
		l.nearest.add(n)
	case f == weekdayField && item == "l":
		return errors.New("it needs a weekday before the L, as in FRI#L for the last Friday of the month")
	case f == weekdayField && strings.Contains(item, "#"):
		name, nth, _ := strings.Cut(item, "#")
		if nth != "l" {
			n, err = number(nth, 1, 5)
		}
		day, unknown := l.value(f, name)
		l.nth[day%7].add(n)
		return cmp.Or(unknown, err)
	case f == weekdayField && strings.HasSuffix(item, "l"):
		l.Recent = true
		return l.readItem(f, item[:len(item)-1]+"#l", into)
	default:
		return l.readRange(f, item, into)
	}
	return err
}

func (l *Line) readRange(f *field, item string, into *set) (err error) {
	span, stepText, stepped := strings.Cut(item, "/")
	from, to, ranged := strings.Cut(span, "-")
	first, last, step := f.low, f.high, 1
	if stepped {
		if step, err = number(stepText, 1, f.cycle); err != nil {
			return fmt.Errorf("a step cannot reach beyond its field, so it %w; use every for other intervals", err)
		}
	}
	if from == "*" || from == "?" {
		l.bothDays = l.bothDays || step == 1 && (f == dayField || f == weekdayField)
		if ranged {
			l.doubt(to != strconv.Itoa(f.high), fmt.Errorf("%s %.40q: the end of a range that begins with %s is ignored; begin it with %d", f.name, item, from, f.low))
		}
	} else {
		if first, err = l.value(f, from); err == nil && ranged {
			last, err = l.value(f, to)
		} else if !stepped {
			last = first
		}
		if err != nil {
			return err
		}
	}
	size := last - first + 1
	if first > last {
		size, last = size+f.high-f.low+1, last+f.cycle
	}
	if step > 1 && step >= size {
		// "*/60" is once an hour, as it says. "45/30" would be too, but says otherwise; and months differ in length.
		if l.Recent = true; step != f.cycle || f == dayField {
			return errors.New("the step leaves only the first value of the range; list the values, or use every for an interval")
		}
	}
	for v := first; v <= last; v += step {
		into.add((v-f.low)%f.cycle + f.low)
	}
	return nil
}

// value reads a number, or at least three letters of a name.
func (l *Line) value(f *field, text string) (int, error) {
	if i := slices.IndexFunc(f.names, func(name string) bool { return len(text) >= 3 && strings.HasPrefix(name, text) }); i >= 0 {
		l.Recent = l.Recent || len(text) > 3
		return f.low + i, nil
	}
	n, err := number(text, f.low, f.high)
	if err != nil && f.names != nil {
		err = fmt.Errorf("%w, or a name such as %s", err, strings.ToUpper(f.names[1][:3]))
	}
	return n, err
}

func number(text string, low, high int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < low || n > high {
		return 0, fmt.Errorf("must be a number from %d to %d", low, high)
	}
	return n, nil
}

// MatchesADate reports whether the line ever fires, which "0 0 30 2 *" does not.
func (l *Line) MatchesADate() bool { return l.nextWall(0, l.hours) != never }

// ShortestGap returns the least time between two of the line's first fires, apart from changes of the clocks.
func (l *Line) ShortestGap() time.Duration {
	gap := int64(searchYears * 366 * day)
	for i, at := 0, l.nextWall(0, l.hours); i < 100 && at != never; i++ {
		next := l.nextWall(at, l.hours)
		gap, at = min(gap, next-at), next
	}
	return time.Duration(gap) * time.Second
}

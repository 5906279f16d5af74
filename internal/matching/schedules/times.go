package schedules

import (
	"errors"
	"fmt"
	"regexp"
	"sort"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // Minimal container images have no time zones.

	cron "github.com/netresearch/go-cron"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The parser treats the two day fields as crontab does. A rare date, such as the fifth Monday of February, can be 40
// years away.
var parser = cron.MustNewParser(cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow |
	cron.Descriptor | cron.Extended | cron.DowOrDom | cron.StepWildcard | cron.StrictDays).WithMaxSearchYears(41)

const (
	allHours = 1<<24 - 1
	second   = int64(time.Second)
)

var (
	// zoneName admits no detours such as "Europe//Berlin", which could fill the cache with spellings of one zone.
	zoneName = regexp.MustCompile(`^[A-Z][\w+-]*(/[A-Z][\w+-]*)*$`)
	zones    sync.Map // name → *time.Location
)

// Zone returns a time zone by its IANA name, or UTC for "".
func Zone(name string) (*time.Location, error) {
	if z, ok := zones.Load(name); ok {
		return z.(*time.Location), nil
	}
	// "Local" would depend on the node that happens to own the queue.
	if name == "" || name != "Local" && zoneName.MatchString(name) {
		if z, err := time.LoadLocation(name); err == nil {
			zones.Store(name, z)
			return z, nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %.64q", name)
}

// CheckCron returns what is wrong with a cron expression, or nil.
func CheckCron(expression string, now time.Time) error {
	// AWS requires a "?" in one of its day fields. With seconds in front, those would be the hour and the month.
	if f := strings.Fields(expression); len(f) == 6 && (f[2] == "?" || f[4] == "?") {
		return errors.New("it looks like the AWS format, but here six fields begin with the second; " +
			"drop the year at the end, and write weekdays as names, because 1 is Monday here")
	}
	c, err := parseCron(expression, time.UTC)
	if err == nil && c.Next(now).IsZero() {
		return errors.New("it matches no date")
	}
	return err
}

func parseCron(expression string, zone *time.Location) (*cron.SpecSchedule, error) {
	if strings.Contains(expression, "TZ=") {
		return nil, errors.New("the time zone belongs in time_zone")
	}
	parsed, err := parser.Parse(expression)
	if err != nil {
		return nil, err
	}
	c, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return nil, errors.New("an interval belongs in every")
	}
	// The parser takes "," for an empty list. Searching decades for a second that never comes would take minutes.
	if c.Second == 0 || c.Minute == 0 || c.Hour == 0 {
		return nil, errors.New("a field is empty")
	}
	c.Location = zone
	// A schedule for all hours follows real time, so it loses nothing when the clocks skip an hour.
	c.DSTSkip = c.Hour&allHours == allHours
	return c, nil
}

// times are the fire times of a schedule, in unix nanoseconds. They are at least a second apart.
type times struct {
	cron          *cron.SpecSchedule // nil for an interval
	every, anchor int64
	start, end    int64
}

func timesOf(spec *v1.ScheduleSpec, createdAt int64) (times, error) {
	t := times{every: int64(spec.GetEvery().AsDuration()), anchor: createdAt - createdAt%second, end: rows.Never}
	if at := spec.GetStartAt(); at != nil {
		t.start = at.AsTime().UnixNano()
		t.anchor = t.start
	}
	if at := spec.GetEndAt(); at != nil {
		t.end = at.AsTime().UnixNano()
	}
	if t.every >= second {
		return t, nil
	}
	zone, err := Zone(spec.GetTimeZone())
	if err == nil {
		t.cron, err = parseCron(spec.GetCron(), zone)
	}
	return t, err
}

// after returns the first fire time after at, or rows.Never.
func (t *times) after(at int64) int64 {
	if at >= t.end {
		return rows.Never
	}
	at = max(at, t.start-1)
	var next time.Time
	if t.cron != nil {
		next = t.cronAfter(time.Unix(0, at).In(t.cron.Location))
	} else {
		// The remainder is negative before the anchor.
		passed := ((at-t.anchor)%t.every + t.every) % t.every
		next = time.Unix(0, at).Add(time.Duration(t.every - passed))
	}
	// This also stops at the last time that nanoseconds can express.
	if next.IsZero() || next.After(time.Unix(0, t.end)) {
		return rows.Never
	}
	return next.UnixNano()
}

func (t *times) cronAfter(at time.Time) time.Time {
	next := t.cron.Next(at)
	change, _ := next.ZoneBounds()
	if t.cron.Hour&allHours == allHours || change.IsZero() {
		return next
	}
	// When the clocks go back, some times of day occur twice. "Daily at 2:30" means only the first.
	_, before := change.Add(-time.Second).Zone()
	_, since := next.Zone()
	if repeatsUntil := change.Add(time.Duration(before-since) * time.Second); next.Before(repeatsUntil) {
		return t.cron.Next(repeatsUntil.Add(-time.Second))
	}
	return next
}

// keepLast returns the earliest of the last n fire times between the fire time first and now.
func (t *times) keepLast(n int, first, now int64) int64 {
	fits := func(at int64) bool {
		for i := 0; i < n && at <= now; i++ {
			at = t.after(at)
		}
		return at > now
	}
	if fits(first) {
		return first
	}
	// Walking through all of them could take millions of steps after a long outage.
	from := func(seconds int) int64 { return t.after(first + int64(seconds)*second) }
	return from(sort.Search(int((now-first)/second)+1, func(s int) bool { return fits(from(s)) }))
}

package schedules

import (
	"fmt"
	"regexp"
	"sort"
	"sync"
	"time"
	_ "time/tzdata" // Minimal container images have no time zones.

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/schedules/cron"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const second = int64(time.Second)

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

// ZoneName returns the IANA spelling of a time zone that is written in any case. That spelling is stored, because every
// version can read it.
func ZoneName(text string) (string, error) {
	_, unknown := Zone(text)
	if unknown == nil {
		return text, nil
	}
	name := input.ZoneName(text)
	if _, err := Zone(name); err != nil {
		return "", unknown
	}
	return name, nil
}

// times are the fire times of a schedule, in unix nanoseconds. They are at least a second apart.
type times struct {
	cron          *cron.Line // nil for an interval
	zone          *time.Location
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
	var err error
	if t.zone, err = Zone(spec.GetTimeZone()); err == nil {
		t.cron, err = cron.Parse(spec.GetCron())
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
		next = t.cron.Next(time.Unix(0, at).In(t.zone))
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

// between returns up to limit fire times, from the fire time first until now.
func (t *times) between(first, now int64, limit int) (all []int64) {
	for at := first; at <= now && len(all) < limit; at = t.after(at) {
		all = append(all, at)
	}
	return all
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

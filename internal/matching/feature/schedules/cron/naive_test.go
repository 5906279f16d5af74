package cron

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// This file is a second implementation that shares no code with the first. It makes up the meaning of a line together
// with its text, lists all times of day that match, and asks for each when the clocks show it.

// date is a day of the calendar.
type date struct{ day, month, weekday, daysInMonth int }

// calendar has the days since 1970.
func calendar() (all []date) {
	for t := time.Unix(0, 0).UTC(); t.Year() < 2110; t = t.AddDate(0, 0, 1) {
		all = append(all, date{t.Day(), int(t.Month()), int(t.Weekday()), time.Date(t.Year(), t.Month()+1, 0, 0, 0, 0, 0, time.UTC).Day()})
	}
	return all
}

// nearestWorkingDay searches the month of d outwards from a day.
func (d date) nearestWorkingDay(to int) int {
	for _, step := range []int{0, -1, 1, -2, 2} {
		c := to + step
		if w := (d.weekday + 70 + c - d.day) % 7; to <= d.daysInMonth && c >= 1 && c <= d.daysInMonth && w != 0 && w != 6 {
			return c
		}
	}
	return 0
}

type naiveLine struct {
	text                                            string
	seconds, minutes, hours, days, months, weekdays []int
	dayRules, weekdayRules                          []func(date) bool
	either                                          bool
}

var (
	naiveMonths   = strings.Fields("- January February March April May June July August September October November December")
	naiveWeekdays = strings.Fields("Sunday Monday Tuesday Wednesday Thursday Friday Saturday Sunday")
)

func spell(r *rand.Rand, n int, names []string) string {
	if names == nil || r.IntN(2) == 0 {
		return strconv.Itoa(n)
	}
	return []string{names[n], strings.ToUpper(names[n][:3]), strings.ToLower(names[n][:3])}[r.IntN(3)]
}

// randomField returns a field over the values low to high. It is a star in so many of ten cases, and often has near.
func randomField(r *rand.Rand, low, high, stars, near int, names []string) (text string, values []int) {
	size := high - low + 1
	walk := func(from, count, step int) {
		for i := 0; i < count; i += step {
			values = append(values, low+(from-low+i)%size)
		}
	}
	var items []string
	switch n := r.IntN(10); {
	case n < stars:
		items = []string{"*"}
		walk(low, size, 1)
	case n == stars:
		step := 2 + r.IntN(size-1)
		step = min(step, 30+size/60*30) // "*/31" is refused for days.
		items = []string{"*/" + strconv.Itoa(step)}
		walk(low, size, step)
	default:
		for range 1 + r.IntN(3) {
			from, count := low+r.IntN(size), 1
			if r.IntN(2) == 0 {
				from = near
			}
			item, step := spell(r, from, names), 1
			if size == 7 && from == 0 && r.IntN(2) == 0 {
				item = "7"
			} else if r.IntN(2) == 0 {
				count = 1 + r.IntN(size)
				item += "-" + spell(r, low+(from-low+count-1)%size, names)
			}
			if count > 2 && r.IntN(2) == 0 {
				step = 1 + r.IntN(count-1)
				item += "/" + strconv.Itoa(step)
			}
			items = append(items, item)
			walk(from, count, step)
		}
	}
	slices.Sort(values)
	return strings.Join(items, ","), slices.Compact(values)
}

// randomLine returns a line that is likely to fire around a time.
func randomLine(r *rand.Rand, near time.Time) *naiveLine {
	l, f := &naiveLine{seconds: []int{0}}, make([]string, 6)
	if r.IntN(10) == 0 {
		f[0], l.seconds = randomField(r, 0, 59, 0, 0, nil)
		if len(l.seconds) > 4 { // More would only make the lists long.
			f[0], l.seconds = "15-59/20", []int{15, 35, 55}
		}
	}
	f[1], l.minutes = randomField(r, 0, 59, 1, 30*r.IntN(2), nil)
	f[2], l.hours = randomField(r, 0, 23, 2, (near.Hour()+r.IntN(2))%24, nil)
	f[3], l.days = randomField(r, 1, 31, 7, near.Day(), nil)
	f[4], l.months = randomField(r, 1, 12, 7, int(near.Month()), naiveMonths)
	f[5], l.weekdays = randomField(r, 0, 6, 7, int(near.Weekday()), naiveWeekdays)
	n, w := 1+r.IntN(30), r.IntN(7)
	rule := func(field int, values *[]int, rules *[]func(date) bool, text string, matches func(date) bool) {
		if *rules = append(*rules, matches); f[field][0] == '*' {
			f[field], *values = text, nil
		} else {
			f[field] += "," + text
		}
	}
	switch r.IntN(30) {
	case 0:
		rule(3, &l.days, &l.dayRules, "L", func(d date) bool { return d.day == d.daysInMonth })
	case 1:
		rule(3, &l.days, &l.dayRules, fmt.Sprint("L-", n), func(d date) bool { return d.day+n == d.daysInMonth })
	case 2:
		rule(3, &l.days, &l.dayRules, "LW", func(d date) bool { return d.day == d.nearestWorkingDay(d.daysInMonth) })
	case 3, 4:
		n += r.IntN(2)
		rule(3, &l.days, &l.dayRules, fmt.Sprint(n, "W"), func(d date) bool { return d.day == d.nearestWorkingDay(n) })
	case 5:
		rule(5, &l.weekdays, &l.weekdayRules, fmt.Sprint(spell(r, w, naiveWeekdays), "#", 1+n%5), func(d date) bool { return d.weekday == w && (d.day-1)/7 == n%5 })
	case 6:
		rule(5, &l.weekdays, &l.weekdayRules, spell(r, w, naiveWeekdays)+[]string{"L", "#L"}[n%2], func(d date) bool { return d.weekday == w && d.daysInMonth-d.day < 7 })
	}
	l.text, l.either = strings.TrimSpace(strings.Join(f, " ")), f[3][0] != '*' && f[5][0] != '*'
	return l
}

func (l *naiveLine) firesOn(d date) bool {
	if !slices.Contains(l.months, d.month) {
		return false
	}
	holds := func(rule func(date) bool) bool { return rule(d) }
	day := slices.Contains(l.days, d.day) || slices.ContainsFunc(l.dayRules, holds)
	weekday := slices.Contains(l.weekdays, d.weekday) || slices.ContainsFunc(l.weekdayRules, holds)
	return day && weekday || l.either && (day || weekday)
}

// repeatsIn reports whether the line fires again when the clocks repeat an hour.
func (l *naiveLine) repeatsIn(hour int) bool {
	has := func(h int) bool { return slices.Contains(l.hours, (h+24)%24) }
	for h := hour - 2; h <= hour; h++ {
		if has(h) && has(h+1) && has(h+2) {
			return true
		}
	}
	last := l.minutes[len(l.minutes)-1] - 60
	for _, m := range l.minutes {
		if m-last > 30 {
			return false
		}
		last = m
	}
	return true
}

// naiveDays is how far the naive search goes.
const naiveDays = 400

// fires returns the first n fires after from, or those within naiveDays. It counts in met what the clocks did to them.
func (l *naiveLine) fires(days []date, zone *time.Location, from int64, n int, met map[string]int) (all []int64) {
	offset := func(at int64) int64 {
		_, seconds := time.Unix(at, 0).In(zone).Zone()
		return int64(seconds)
	}
	add := func(at int64, how string) {
		if i, found := slices.BinarySearch(all, at); at > from && !found && i < n {
			all = slices.Insert(all, i, at)
			all = all[:min(len(all), n)]
			if how != "" {
				met[how]++
			}
		}
	}
	for d := from/86400 - 2; d < from/86400+naiveDays+2 && (len(all) < n || (d-1)*86400 < all[n-1]); d++ {
		if !l.firesOn(days[d]) {
			continue
		}
		early, late := offset((d-1)*86400), offset((d+2)*86400)
		for _, h := range l.hours {
			hour := d*86400 + int64(h)*3600
			if hour+3600-min(early, late) < from || len(all) == n && hour-max(early, late) > all[n-1] {
				continue
			}
			for _, m := range l.minutes {
				for _, s := range l.seconds {
					wall := hour + int64(m*60+s)
					if early == late {
						add(wall-early, "")
						continue
					}
					switch before, after := offset(wall-early) == early, offset(wall-late) == late; {
					case before && after && l.repeatsIn(h):
						add(wall-early, "")
						add(wall-late, "twice")
					case before && after:
						add(wall-early, "once")
					case before:
						add(wall-early, "")
					case after:
						add(wall-late, "")
					default:
						add(wall-early, "skipped")
						if shown := wall - early + late; len(l.hours) < 24 && l.firesOn(days[shown/86400]) && slices.Contains(l.hours, int(shown%86400/3600)) &&
							slices.Contains(l.minutes, int(shown%3600/60)) {
							add(wall-early+1, "")
						}
					}
				}
			}
		}
	}
	return slices.DeleteFunc(all, func(at int64) bool { return at > from+naiveDays*86400 })
}

// changes finds by bisection when a zone changes its offset, from 1990 to 2100.
func changes(zone *time.Location) (all []int64) {
	offset := func(at int64) int { _, seconds := time.Unix(at, 0).In(zone).Zone(); return seconds }
	const week = 7 * 86400
	for at := int64(20 * 365 * 86400); at < 130*365*86400; at += week {
		low, high := at, at+week
		if offset(low) == offset(high) {
			continue
		}
		for high-low > 1 {
			if mid := (low + high) / 2; offset(mid) == offset(low) {
				low = mid
			} else {
				high = mid
			}
		}
		all = append(all, high)
	}
	return all
}

func TestNext_agreesWithANaiveImplementation(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	// These change at midnight, by half an hour, two hours or a day, at odd minutes, or never.
	zones := strings.Fields(`UTC Asia/Kathmandu Europe/Berlin Europe/Dublin Europe/Moscow America/New_York America/St_Johns
		America/Santiago America/Havana America/Sao_Paulo America/Nuuk America/Caracas Africa/Casablanca Africa/Cairo Asia/Tehran
		Australia/Lord_Howe Pacific/Chatham Pacific/Apia Pacific/Kiritimati Antarctica/Troll`)
	lines, days, met := 100_000, calendar(), map[string]int{}
	if testing.Short() {
		lines /= 10
	}
	for seed, name := range zones {
		zone, err := time.LoadLocation(name)
		require.NoError(t, err)
		r, changes := rand.New(rand.NewPCG(uint64(seed), 1)), changes(zone)
		for range lines / len(zones) {
			near := 86400 * (20*365 + r.Int64N(110*365))
			if n := r.IntN(10); n < 7 && len(changes) > 0 {
				near = changes[r.IntN(len(changes))]
			} else if n == 7 {
				near = time.Date(2000+4*r.IntN(25), 12, 31, 0, 0, 0, 0, time.UTC).Unix() // see period
			}
			naive, from := randomLine(r, time.Unix(near-1, 0).In(zone)), near+3600-r.Int64N(3600<<r.IntN(5))
			line, err := Parse(naive.text)
			if err != nil || line.Doubt != nil {
				t.Fatalf("%q is refused: %v", naive.text, err)
			}
			const n = 5
			var got []int64
			for at := line.Next(time.Unix(from, 0).In(zone)); !at.IsZero() && at.Unix() <= from+naiveDays*86400; at = line.Next(at) {
				if got = append(got, at.Unix()); len(got) == n {
					break
				}
			}
			if want := naive.fires(days, zone, from, n, met); !slices.Equal(want, got) {
				t.Fatalf("%q in %s after %v (%d):\nwant %v\ngot  %v", naive.text, zone, time.Unix(from, 0).In(zone), from, want, got)
			}
		}
	}
	t.Logf("fires at changes of the clocks: %v", met)
	for _, how := range []string{"skipped", "once", "twice"} {
		require.Greater(t, met[how], lines/100, how)
	}
}

package schedules

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	minute = int64(time.Minute)
	year   = 365 * 24 * 60 * minute
	hourly = `cron: "@hourly" `
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC).UnixNano()

func put(t *testing.T, old *rows.Schedule, text string, now int64) *rows.Schedule {
	spec := &v1.ScheduleSpec{}
	require.NoError(t, prototext.Unmarshal([]byte(text), spec))
	encoded, err := proto.Marshal(spec)
	require.NoError(t, err)
	return Put(old, "s", encoded, now, feature.Newest)
}

// fireAll advances c as its partition would at now, and returns the fire times.
func fireAll(c *rows.Schedule, now int64) string {
	var all []string
	for c.Due <= now || c.PlannedAhead(now) {
		s := Open(c)
		if _, add := s.Fire(now, routing.TaskID{1}, false); add != nil {
			all = append(all, time.Unix(0, s.LastFire).UTC().Format(time.TimeOnly))
		}
		*c = *s.Row()
	}
	return strings.Join(all, " ")
}

func TestTimes_followCalendarsAndDaylightSaving(t *testing.T) {
	for _, c := range []struct{ what, cron, zone, from, want string }{
		{"a time in a gap is made up for", "30 2 * * *", "Europe/Berlin", "2025-03-30 00:00", "03-30 03:30+02, 03-31 02:30+02"},
		{"so is each of them", "15,45 2 * * *", "Europe/Berlin", "2025-03-30 00:00", "03-30 03:15+02, 03-30 03:45+02, 03-31 02:15+02"},
		{"a rhythm goes through a repeat", "*/30 0-6 * * *", "Europe/Berlin", "2025-10-26 01:45", "10-26 02:00+02, 10-26 02:30+02, 10-26 02:00+01, 10-26 02:30+01"},
		{"so do hours in a row", "0 2-4 * * *", "Europe/Berlin", "2025-10-26 01:45", "10-26 02:00+02, 10-26 02:00+01, 10-26 03:00+01"},
		{"two times that fall on one moment get a fire each", "30 2,3 * * *", "Europe/Berlin", "2025-03-30 00:00", "03-30 03:30+02, 03-30 03:30+02, 03-31 02:30+02"},
		{"a repeated time fires once", "15,30 2 * * *", "Europe/Berlin", "2025-10-26 00:00", "10-26 02:15+02, 10-26 02:30+02, 10-27 02:15+01"},
		{"the end of the repeat fires", "0 1,2 * * *", "America/New_York", "2025-11-02 00:00", "11-02 01:00-04, 11-02 02:00-05"},
		{"hourly goes through a gap", "30 * * * *", "Europe/Berlin", "2025-03-30 01:00", "03-30 01:30+01, 03-30 03:30+02, 03-30 04:30+02"},
		{"hourly goes through a repeat", "30 * * * *", "Europe/Berlin", "2025-10-26 01:45", "10-26 02:30+02, 10-26 02:30+01, 10-26 03:30+01"},
		{"a day without midnight", "@daily", "America/Santiago", "2025-09-06 12:00", "09-07 01:00-03, 09-08 00:00-03"},
		{"a repeat of half an hour", "45 1 * * *", "Australia/Lord_Howe", "2025-04-06 00:00", "04-06 01:45+11, 04-07 01:45+10"},
		{"a gap of half an hour", "15 2 * * *", "Australia/Lord_Howe", "2025-10-05 00:00", "10-05 02:45+11, 10-06 02:15+11"},
		{"either day field is enough", "0 0 1 * MON", "", "2025-01-26 12:00", "01-27 00:00+00, 02-01 00:00+00, 02-03 00:00+00"},
		{"the last day", "0 0 L * *", "", "2028-02-01 00:00", "02-29 00:00+00, 03-31 00:00+00"},
		{"eight years to a leap day", "0 0 29 2 *", "", "2096-03-01 00:00", "02-29 00:00+00"},
	} {
		zone, err := Zone(c.zone)
		require.NoError(t, err)
		from, err := time.ParseInLocation("2006-01-02 15:04", c.from, zone)
		require.NoError(t, err)
		s := put(t, nil, fmt.Sprintf("cron: %q time_zone: %q", c.cron, c.zone), from.UnixNano())
		var got []string
		for _, at := range Describe(s, routing.Partition{}, strings.Count(c.want, ",")+1).GetNextFires() {
			got = append(got, at.AsTime().In(zone).Format("01-02 15:04-07"))
		}
		require.Equal(t, c.want, strings.Join(got, ", "), c.what)
	}
}

func TestFire_catchesUpByItsPolicy(t *testing.T) {
	for _, c := range []struct {
		spec  string
		after int64
		want  string
	}{
		{hourly, 190 * minute, "15:00:00"},
		{hourly + "missed: MISSED_SKIP", 190 * minute, ""},
		{hourly + "missed: MISSED_SKIP grace {seconds: 600}", 190 * minute, "15:00:00"},
		{hourly + "missed: MISSED_ALL", 190 * minute, "13:00:00 14:00:00 15:00:00"},
		{`cron: "* * * * * *" missed: MISSED_ALL max_missed: 2`, 10 * year, "11:59:59 12:00:00"},
		{"every {seconds: 20} missed: MISSED_SKIP", minute, "12:00:20 12:00:40 12:01:00"},
		{fmt.Sprintf("every {seconds: 7} start_at {seconds: %d} end_at {seconds: %d}", noon/second+30, noon/second+44), minute, "12:00:30 12:00:37 12:00:44"},
		{fmt.Sprintf(hourly+"end_at {seconds: %d}", noon/second+7300), year, "14:00:00"},
	} {
		require.Equal(t, c.want, fireAll(put(t, nil, c.spec, noon), noon+c.after), c.spec)
	}
}

func TestFire_jitterDelaysFiresWithoutMissingThem(t *testing.T) {
	c := put(t, nil, hourly+"jitter {seconds: 600} missed: MISSED_SKIP", noon)
	minutes := map[int64]bool{}
	for range 200 {
		require.GreaterOrEqual(t, c.Due, c.Next)
		minutes[(c.Due-c.Next)/minute] = true
		require.Regexp(t, `^\d\d:00:00$`, fireAll(c, c.Due))
	}
	require.Len(t, minutes, 10)
}

func TestFire_survivesJumpsOfTheClock(t *testing.T) {
	c := put(t, nil, hourly, noon)
	require.Equal(t, "13:00:00", fireAll(c, noon+60*minute))
	c = SetPaused(SetPaused(c, true, noon), false, noon)
	require.Empty(t, fireAll(c, noon+60*minute), "a step back repeats nothing")
	require.Equal(t, "12:00:00", fireAll(c, noon+year))
	require.Empty(t, fireAll(c, noon+70*minute))
	require.Equal(t, "14:00:00", fireAll(c, noon+120*minute), "the correction does not silence it for a year")
}

func TestFire_goesOnAtOnceIfTheClockReturnsToATimeWithoutFires(t *testing.T) {
	const everyMinute = "every {seconds: 60}"
	ahead := noon + 60*minute
	for name, push := range map[string]func() *rows.Schedule{
		"missed": func() *rows.Schedule {
			c := put(t, nil, everyMinute, noon)
			require.Equal(t, "13:00:00", fireAll(c, ahead))
			return c
		},
		"created": func() *rows.Schedule {
			c := put(t, nil, everyMinute, ahead)
			require.Equal(t, "13:01:00", fireAll(c, ahead+minute))
			return c
		},
		"resumed": func() *rows.Schedule {
			c := put(t, nil, everyMinute, noon)
			require.Equal(t, "12:01:00", fireAll(c, noon+minute))
			return SetPaused(SetPaused(c, true, noon+minute), false, ahead)
		},
	} {
		c := push()
		require.Empty(t, fireAll(c, noon+2*minute), name)
		require.Equal(t, "12:03:00", fireAll(c, noon+3*minute), name)
		require.LessOrEqual(t, c.LastMissed, noon+3*minute, name)
	}
}

func TestFire_waitsIfTheClockReturnsToATimeWithFires(t *testing.T) {
	c := put(t, nil, "every {seconds: 60}", noon)
	for at := noon; at <= noon+30*minute; at += minute {
		fireAll(c, at)
	}
	c = RequestRun(c, routing.TaskID{7}, noon+10*minute)
	require.Equal(t, "12:10:00", fireAll(c, noon+10*minute), "only the extra run")
	require.Empty(t, fireAll(c, noon+11*minute))
	require.Equal(t, "12:31:00", fireAll(c, noon+31*minute))
}

func TestPut_disturbsOnlyWhatChanges(t *testing.T) {
	const every = "every {seconds: 3600} "
	c, late := put(t, nil, every, noon), noon+70*minute
	require.Same(t, c, put(t, c, every, late))
	require.Equal(t, "13:00:00", fireAll(put(t, c, every+`task {kind: "new"}`, late), late))
	require.Equal(t, noon+90*minute, put(t, c, `cron: "30 * * * *"`, late).Next)
	paused := put(t, SetPaused(c, true, noon), hourly, noon)
	require.Empty(t, fireAll(paused, late))
	require.Empty(t, fireAll(SetPaused(paused, false, late), late))
}

func TestRequestRun_firesOnceBesideTheRegularTimes(t *testing.T) {
	c := RequestRun(put(t, nil, hourly, noon), routing.TaskID{7}, noon)
	require.Equal(t, "12:00:00 13:00:00", fireAll(c, noon+60*minute))
	require.Same(t, c, RequestRun(c, routing.TaskID{7}, noon))
}

func TestFire_pausesWhatItCannotRead(t *testing.T) {
	c := put(t, nil, hourly, noon)
	c.Spec = []byte("\xff")
	require.Empty(t, fireAll(c, noon+year))
	require.True(t, c.Paused)
}

func TestFire_jitterBeyondTheIntervalNeitherBunchesFiresNorHidesMissedOnes(t *testing.T) {
	const spec = "every {seconds: 60} jitter {seconds: 86400} missed: MISSED_SKIP"
	c := put(t, nil, spec, noon)
	for range 100 {
		require.Less(t, c.Due-c.Next, minute)
		require.Len(t, strings.Fields(fireAll(c, c.Due)), 1)
	}
	require.LessOrEqual(t, len(strings.Fields(fireAll(c, c.Due+600*minute))), 2)
}

func TestPut_neitherLosesNorRepeatsAFire(t *testing.T) {
	const jitter, skip = "jitter {seconds: 3300} ", "missed: MISSED_SKIP "
	first := put(t, nil, hourly+jitter+skip, noon)
	during := first.Due - 1
	require.Greater(t, during-first.Next, 2*minute)
	for _, edit := range []string{
		hourly + jitter + skip + "end_at {seconds: 5000000000}", hourly + skip, hourly + jitter + skip + "grace {seconds: 1}",
		`cron: "0 0 1 1 *" ` + jitter + skip, `cron: "* * * * *" ` + skip, hourly + skip + fmt.Sprintf("end_at {seconds: %d}", noon/second),
	} {
		c := put(t, first, edit, during)
		got := strings.Fields(fireAll(c, during) + " " + fireAll(c, during+1))
		if c.Next < during { // The edit has given it another jitter.
			got = strings.Fields(fireAll(c, c.Due))
		}
		require.Equal(t, []string{"13:00:00"}, got, edit)
		require.Empty(t, fireAll(put(t, c, hourly, c.PlannedAt), c.PlannedAt), edit)
	}
	require.Equal(t, first.Due, put(t, first, hourly+jitter+"end_at {seconds: 5000000000}", during).Due, "it keeps its jitter")
}

func TestPut_keepsTheFiresOfAScheduleThatIsBehind(t *testing.T) {
	const all = " missed: MISSED_ALL"
	c := put(t, put(t, nil, hourly+all, noon), `cron: "30 * * * *"`+all, noon+130*minute)
	c = put(t, c, `cron: "45 * * * *"`, noon+160*minute)
	require.Len(t, Describe(c, routing.Partition{}, 2).GetNextFires(), 2)
	require.Empty(t, fireAll(SetPaused(c, true, noon+160*minute), noon+165*minute))
	require.Equal(t, "13:00:00 14:00:00 14:30:00 14:45:00", fireAll(c, noon+165*minute))

	c = put(t, nil, "every {seconds: 1} max_missed: 1000"+all, noon)
	c = put(t, c, "every {seconds: 2} max_missed: 1000"+all, noon+15*minute)
	c = put(t, c, hourly, noon+30*minute)
	require.Len(t, c.Owed(), MostMissed)
	require.NotZero(t, c.LastMissed)
}

func TestPut_keepsAFireInTheOldRowDuringAnUpgrade(t *testing.T) {
	c := Put(put(t, nil, hourly, noon), "s", put(t, nil, `cron: "@daily"`, noon).Spec, noon+60*minute, feature.Base)
	require.Empty(t, c.Extensions)
	require.Equal(t, "13:00:00", fireAll(c, noon+61*minute))
}

func TestDoubts_findSettingsThatDefeatEachOther(t *testing.T) {
	const debounce = `task {unique {value: "v" mode: MODE_DEBOUNCE debounce {seconds: 3600} `
	for spec, want := range map[string]string{
		hourly + "missed: MISSED_ALL overlap: OVERLAP_REPLACE":            "all but one",
		hourly + "start_at {seconds: 60} end_at {seconds: 120}":           "no fire time",
		hourly + `task {unique {value: "v" window {seconds: 3600}}}`:      "swallow",
		hourly + debounce + "}}":                                          "keep putting off",
		`cron: "@daily" ` + debounce + "} time_to_live {seconds: 60}}":    "ends before",
		hourly + debounce + "max_delay {seconds: 7200}}}":                 "",
		hourly + `task {unique {value: "v" window {seconds: 60}}}`:        "",
		hourly + "start_at {seconds: 60} end_at {seconds: 3600}":          "",
		hourly + "overlap: OVERLAP_SKIP task {time_to_live {seconds: 1}}": "",
	} {
		got := Describe(put(t, nil, spec, noon), routing.Partition{}, 0).GetWarnings()
		require.Equal(t, want == "", len(got) == 0, spec)
		require.Contains(t, strings.Join(got, ""), want, spec)
	}
}

func TestExplain_saysIntervalsExactly(t *testing.T) {
	for every, want := range map[time.Duration]string{
		time.Hour: "Every hour", 5 * time.Minute: "Every 5 minutes", 49*time.Hour + time.Second: "Every 2 days 1 hour 1 second", 1500 * time.Millisecond: "Every 1.5s",
	} {
		require.Equal(t, want, intervalWords(every))
	}
}

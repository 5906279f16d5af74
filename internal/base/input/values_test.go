package input

import (
	"archive/zip"
	"fmt"
	"math"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// reads checks the value of each text. refuses checks that the error for each text names the cause.
func reads[T any](t *testing.T, parse func(string) (T, error), want map[string]T) {
	t.Helper()
	for text, value := range want {
		got, err := parse(text)
		if assert.NoError(t, err, text) {
			assert.Equal(t, value, got, text)
		}
	}
}

func refuses[T any](t *testing.T, parse func(string) (T, error), causes map[string]string) {
	t.Helper()
	for text, cause := range causes {
		_, err := parse(text)
		assert.ErrorContains(t, err, cause, text)
	}
}

func seeded() *rand.Rand { return rand.New(rand.NewPCG(1, 2)) }

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func TestInt_isDecimalAndWhole(t *testing.T) {
	reads(t, Int[int64], map[string]int64{
		"0100": 100, "09": 9, " 7\r": 7, "+5": 5, "-5": -5, "1,000": 1000, "1 000 000": 1e6, "1_000": 1000, "1e6": 1e6, "4096.0": 4096,
		"0x10": 16, "0o17": 15, "-9223372036854775808": math.MinInt64,
	})
	refuses(t, Int[int32], map[string]string{
		"1.5": "whole number", "1,5": "whole number", "0,500": "whole number", "": "whole number", "1/1": "whole number", "1e999999999": "whole number",
		"1.000": "fraction or thousands", "2147483648": "out of range", "-2147483649": "out of range",
	})
	reads(t, Int[uint64], map[string]uint64{"18446744073709551615": math.MaxUint64})
	refuses(t, Int[uint64], map[string]string{"-1": "out of range", "18446744073709551616": "out of range"})
}

func TestNumber_refusesACommaAndNaN(t *testing.T) {
	reads(t, Number, map[string]float64{" 0.5 ": 0.5, ".5": 0.5, "010": 10, "1e3": 1000, "1_000": 1000, "1.000": 1})
	refuses(t, Number, map[string]string{"0,5": "comma", "1,000": "comma", "NaN": "a number", "": "a number"})
}

func TestSize_readsDecimalAndBinaryUnits(t *testing.T) {
	reads(t, Size[int64], map[string]int64{
		"1GiB": 1 << 30, "1gib": 1 << 30, "1 GiB": 1 << 30, "1Gi": 1 << 30, "1.5GiB": 3 << 29, "1GB": 1e9, "1G": 1e9, "64k": 64000,
		"04000": 4000, "512 B": 512, "0B": 0, "2 bytes": 2, "1.1 KiB": 1126, "0x1b": 27, "1,024": 1024,
	})
	refuses(t, Size[int64], map[string]string{
		"1.5": "a size", "1.5B": "a size", "1,5GB": "comma", "1,500MB": "comma", "GB": "a size", "1Gbit": "a size", "9000PiB": "out of range",
	})
}

func TestDuration_readsWhatPeopleWrite(t *testing.T) {
	const m, h = time.Minute, time.Hour
	reads(t, Duration, map[string]time.Duration{
		"1h30m": 90 * m, "1d": 24 * h, "1d12h": 36 * h, "1h 30m": 90 * m, "30min": 30 * m, "1.5 days": 36 * h, "2 Weeks": 336 * h,
		"1 hour, 30 minutes": 90 * m, "1 hour and 1 minute": 61 * m, "1H30M": 90 * m, "1M30S": 90 * time.Second, " 0 ": 0, "-1d": -24 * h,
		"PT5M": 5 * m, "P1DT12H": 36 * h, "P2W": 336 * h, "pt0.5s": time.Second / 2, "01:30:00": 90 * m, "5\u00a0min": 5 * m,
	})
	refuses(t, Duration, map[string]string{
		"90": "needs a unit", "1h30": "needs a unit", "1M": "minutes or months", "1M2d": "minutes or months", "P1M": "months and years",
		"1y": "months and years", "1,5h": "comma", "1:30": "hours and minutes", "3 fortnights": "the units are",
		"": "a duration", "P": "a duration", "--1d": "a duration", "1h -30m": "a duration", "999999d": "out of range",
	})
}

func zone(t *testing.T, name string) *time.Location {
	z, err := time.LoadLocation(name)
	require.NoError(t, err)
	return z
}

func inUTC(local *time.Location) func(string) (string, error) {
	return func(text string) (string, error) {
		at, err := Time(text, local)
		return at.UTC().Format(time.RFC3339Nano), err
	}
}

func TestTime_readsLocalTimesAndZones(t *testing.T) {
	want := map[string]string{"2027-01-05": "2027-01-04T15:00:00Z", "2027-01-05 09:00:00,25Z": "2027-01-05T09:00:00.25Z"}
	for hour, texts := range map[string][]string{
		"00": {"2027-01-05 09:00", "2027-01-05T09:00", "2027-01-05T09:00:00", " 2027/1/5  9:00 ", "Jan 5, 2027 9am", "5 January 2027, 9:00 AM"},
		"09": {"2027-01-05T09:00Z", "2027-01-05t09:00:00z", "2027-01-05 09:00:00 UTC", "20270105T090000Z", "Tue, 05 Jan 2027 09:00:00 GMT", "2027-01-05 05:30-03:30"},
		"08": {"2027-01-05T09:00+01:00", "2027-01-05 09:00:00+0100", "2027-01-05 09:00:00+01", "2027-01-05 09:00 UTC+1", "2027-01-05 09:00:00 +0100 CET"},
	} {
		for _, text := range texts {
			want[text] = "2027-01-05T" + hour + ":00:00Z"
		}
	}
	reads(t, inUTC(zone(t, "Asia/Tokyo")), want)
}

func TestTime_refusesWhatIsAmbiguous(t *testing.T) {
	refuses(t, inUTC(zone(t, "Europe/Berlin")), map[string]string{
		"01/02/2027": "day and month", "2027-01-05 09:00 CST": "ambiguous", "2027-02-30": "no such date", "2027-01-05 25:00": "no such time",
		"2027-03-28 02:30": "skip", "2027-10-31 02:30": "add +02:00 or +01:00", "2027-01-05-09:00": "a time", "1799139600": "a time", "": "a time",
	})
	refuses(t, inUTC(nil), map[string]string{"2027-01-05T09:00:00": "no zone", "2027-01-05": "no zone"})
}

func TestTime_readsWhatProgramsPrint(t *testing.T) {
	want := map[string]string{"@1798761600.25": "2027-01-01T00:00:00.25Z", "2027-01-02 America/New_York": "2027-01-02T05:00:00Z"}
	for _, text := range []string{
		"Sat Jan  2 15:04:05 UTC 2027", "Sat Jan  2 03:04:05 PM UTC 2027", "Sat  2 Jan 15:04:05 GMT 2027", "Sat Jan 2 16:04:05 2027 +0100",
		"Sat Jan  2 18:04:05 +03 2027", "Sun Jan  3 00:04:05 2027", "Saturday, 02 Jan 2027 15:04:05 GMT", "@1798902245",
		"2027-01-02 16:04:05 Europe/Berlin", "2027-01-02 10:04:05 am america/new york",
	} {
		want[text] = "2027-01-02T15:04:05Z"
	}
	reads(t, inUTC(zone(t, "Asia/Tokyo")), want)
	refuses(t, inUTC(nil), map[string]string{
		"1798761600": "Unix timestamp", "1798761600000": "Unix timestamp", "Mon, 02 Jan 2027 15:04:05 GMT": "2 January 2027 is a Saturday",
		"Sat Jan  2 15:04:05 CST 2027": "abbreviations", "2027-01-02 15:04 Europe/Bonn": "no such time zone", "2027-10-31 02:30 Europe/Berlin": "twice",
	})
}

func TestDuration_readsPythonsTimedelta(t *testing.T) {
	reads(t, Duration, map[string]time.Duration{
		"1 day, 2:03:04": day + 7384*time.Second, "2 days, 0:00:00.500000": 2*day + time.Second/2, "1 day 02:00:00": 26 * time.Hour, "-1:00:00": -time.Hour,
	})
	refuses(t, Duration, map[string]string{"-1 day, 23:00:00": "the minus could apply"})
}

func TestTime_aDateIsItsFirstMomentEvenIfTheClocksChangeAtMidnight(t *testing.T) {
	reads(t, inUTC(zone(t, "America/Havana")), map[string]string{"2024-03-10": "2024-03-10T05:00:00Z", "2024-11-03": "2024-11-03T04:00:00Z"})
}

func TestChoice_ignoresCaseSeparatorsAndSpelling(t *testing.T) {
	choose := func(text string) (string, error) { return Choice(text, "dead", "cancelled", "keep-first") }
	reads(t, choose, map[string]string{" DEAD ": "dead", "Canceled": "cancelled", "keep_first": "keep-first", "keepFirst": "keep-first"})
	refuses(t, choose, map[string]string{"ded": `must be dead, cancelled or keep-first, not "ded"`, "": "must be"})
	reads(t, Bool, map[string]bool{"TRUE": true, "yes": true, "On": true, "1": true, "false\r": false, "No": false, "off": false})
	refuses(t, Bool, map[string]string{"-1": "true or false", "": "true or false"})
}

func TestZoneName_spellsEveryZoneAsIANADoes(t *testing.T) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	require.NoError(t, err)
	zones, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	require.NoError(t, err)
	defer zones.Close()
	require.Greater(t, len(zones.File), 500)
	for _, z := range zones.File {
		for _, typed := range []string{z.Name, strings.ToLower(z.Name), strings.ToUpper(strings.ReplaceAll(z.Name, "_", " "))} {
			assert.Equal(t, z.Name, ZoneName(typed))
		}
	}
}

func TestDuration_everySpellingHasTheSameValue(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	for r, i := seeded(), 0; i < 5000; i++ {
		d, h, m, s := r.IntN(9999), r.IntN(24), r.IntN(60), r.IntN(60)
		want := time.Duration(((d*24+h)*60+m)*60+s) * time.Second
		part := func(n int, units ...string) string {
			return strconv.Itoa(n) + pick(r, "", " ") + pick(r, units...) + pick(r, "", " ", ", ")
		}
		reads(t, Duration, map[string]time.Duration{
			part(d, "d", "D", "days") + part(h, "h", "hr", "Hours") + part(m, "m", "min", "MINUTES") + part(s, "s", "sec"): want,
			fmt.Sprintf("P%dDT%dH%dM%dS", d, h, m, s): want,
			fmt.Sprintf("%d:%02d:%02d", d*24+h, m, s): want,
			" " + (want + time.Duration(i)).String():  want + time.Duration(i),
		})
	}
}

func TestSize_isExactForEveryUnit(t *testing.T) {
	for r, i := seeded(), 0; i < 5000; i++ {
		n, power := r.Int64N(8000), 1+r.IntN(5)
		unit := pick(r, "", " ") + pick(r, "kmgtp", "KMGTP")[power-1:power]
		reads(t, Size[int64], map[string]int64{
			fmt.Sprintf("%05d%s%s", n, unit, pick(r, "i", "iB", "ib")): n << (10 * power),
			fmt.Sprintf("%d.5%siB", n, unit):                           (2*n + 1) << (10*power - 1),
			fmt.Sprintf("%d%s%s", n, unit, pick(r, "", "B")):           n * int64(math.Pow10(3*power)),
		})
	}
}

func TestInt_acceptsExactlyWhatItsTypeHolds(t *testing.T) {
	for r, i := seeded(), 0; i < 5000; i++ {
		n := int64(r.Uint64()) >> r.IntN(64)
		text := fmt.Sprintf("%0*d", r.IntN(25), n)
		reads(t, Int[int64], map[string]int64{text: n})
		_, err := Int[int32](text)
		require.Equal(t, n >= math.MinInt32 && n <= math.MaxInt32, err == nil, text)
		_, err = Int[uint32](text)
		require.Equal(t, n >= 0 && n <= math.MaxUint32, err == nil, text)
	}
}

func TestTime_aPrintedTimeComesBackOrIsCalledAmbiguous(t *testing.T) {
	zones := []*time.Location{zone(t, "Europe/Berlin"), zone(t, "America/St_Johns"), zone(t, "Australia/Lord_Howe"), zone(t, "Asia/Kathmandu")}
	ambiguous := 0
	for r, i := seeded(), 0; i < 5000; i++ {
		local := pick(r, zones...)
		want := time.Unix(1e9+r.Int64N(1e9), 0).In(local)
		if _, change := want.ZoneBounds(); !change.IsZero() && i%2 == 0 {
			want = change.Add(time.Duration(r.IntN(4*3600)-2*3600) * time.Second)
		}
		got, err := Time(want.Format(pick(r, time.RFC1123Z, "2006-01-02 15:04:05-07:00", "20060102T150405-0700")), nil)
		require.NoError(t, err)
		require.True(t, want.Equal(got), "%v is not %v", got, want)

		twice := false
		for _, shift := range []time.Duration{-time.Hour, -time.Hour / 2, time.Hour / 2, time.Hour} {
			twice = twice || want.Add(shift).Format(time.DateTime) == want.Format(time.DateTime)
		}
		got, err = Time(want.Format(pick(r, time.DateTime, "2006/1/2 3:04:05 pm", "January 2, 2006 15:04:05")), local)
		if twice {
			ambiguous++
			require.ErrorContains(t, err, "twice", want)
		} else {
			require.NoError(t, err)
			require.True(t, want.Equal(got), "%v is not %v", got, want)
		}
	}
	require.Greater(t, ambiguous, 100)
}

// fuzzValue checks that a parser agrees with the strict one wherever that succeeds, and that its errors stay short.
func fuzzValue[T comparable](f *testing.F, parse, strict func(string) (T, error), format func(T) string, seeds ...string) {
	for _, seed := range seeds {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := parse(text)
		if want, strictErr := strict(text); strictErr == nil && len(text) <= maxValueBytes {
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		if err != nil {
			require.IsType(t, &Error{}, err)
			require.Less(t, len(err.Error()), 1000)
			return
		}
		reads(t, parse, map[string]T{format(got) + " ": got})
	})
}

func strictInt(s string) (int64, error) { return strconv.ParseInt(s, 10, 64) }
func formatInt(n int64) string          { return strconv.FormatInt(n, 10) }

func FuzzInt(f *testing.F) {
	fuzzValue(f, Int[int64], strictInt, formatInt, "0100", "1,000", "1e6", "0x_f", "1.5")
}

func FuzzSize(f *testing.F) {
	fuzzValue(f, Size[int64], strictInt, formatInt, "1.5GiB", "1 kb", "0b", "9e9P")
}

func FuzzDuration(f *testing.F) {
	fuzzValue(f, Duration, time.ParseDuration, time.Duration.String, "1d 12h", "P1DT5M", "-1.5µs", "1:02:03", "1M")
}

func FuzzTime(f *testing.F) {
	// With an offset, the years 0 and 9999 can lie outside of what RFC 3339 writes in UTC.
	clamp := func(at time.Time, err error) (int64, error) { return min(max(at.Unix(), -6e10), 2e11), err }
	fuzzValue(f,
		func(s string) (int64, error) { return clamp(Time(s, time.UTC)) },
		func(s string) (int64, error) { return clamp(time.Parse(time.RFC3339, s)) },
		func(n int64) string { return time.Unix(n, 0).UTC().Format(time.DateTime) },
		"2027-01-05T09:00:00+01:00", "5 jan 2027 9pm utc-3", "20270105", "1/2/27")
}

func FuzzChoice(f *testing.F) {
	f.Add("Keep_First")
	f.Add("america/new york")
	f.Fuzz(func(t *testing.T, text string) {
		word := Respell(text, "keep-first", "cancelled")
		require.True(t, Is(text, word))
		require.Equal(t, word, Respell(word, "keep-first", "cancelled"))
		require.Equal(t, ZoneName(text), ZoneName(ZoneName(text)))
	})
}

package show

import (
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/stretchr/testify/require"
)

func FuzzText_hasNoMarkupAndNothingInvisible(f *testing.F) {
	for _, seed := range []string{"<script>", "</bdi>\"'", "a\u202eb\x00\x1b[2J\r\n\xff\u2028\u200b", "<<id>>"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		inner := strings.TrimSuffix(strings.TrimPrefix(string(Placeholders(s)), "<bdi>"), "</bdi>")
		inner = strings.NewReplacer("<var>", "", "</var>", "").Replace(inner)
		require.False(t, strings.ContainsAny(inner, `<>"'`), inner)
		require.False(t, strings.ContainsFunc(inner, func(r rune) bool { return !unicode.IsPrint(r) }), inner)
	})
}

func TestNumbers_areWrittenForReaders(t *testing.T) {
	for want, got := range map[string]string{
		"999": Count(999), "-100": Count(-100), "-1,234,567": Count(-1234567), "42.3": Rate(42.31), "1,000": Rate(999.96),
		"0.3 s": Duration(300 * time.Millisecond), "42 s": Duration(42500 * time.Millisecond), "3 min 5 s": Duration(185 * time.Second),
		"26 min": Duration(26*time.Minute + time.Second), "2 h 52 min": Duration(172 * time.Minute), "3 d": Duration(72 * time.Hour),
		"UTC-3:30": Zone(-210).String(), "UTC": Zone(1 << 40).String(),
	} {
		require.Equal(t, want, got)
	}
}

func TestTime_isRelativeThenAClockThenADate(t *testing.T) {
	now := time.Date(2026, 12, 17, 14, 32, 0, 0, Zone(60))
	for ago, want := range map[time.Duration]string{
		-5 * time.Second: "in 5 s", 26 * time.Minute: "26 min ago", 2 * time.Hour: "12:32", 72 * time.Hour: "Mon 14 Dec 14:32",
		-24*time.Hour + time.Minute: "Fri 18 Dec 14:31", 15 * time.Hour: "Wed 16 Dec 23:32",
	} {
		require.Contains(t, Time(now.Add(-ago).UTC(), now), ">"+want+"<")
	}
	require.Contains(t, Moment(now.Add(10*time.Hour), now), ">Fri 00:32:00<")
	require.Contains(t, Time(now, now), `datetime="2026-12-17T13:32:00Z" title="Thu 17 Dec 2026 14:32:00.000 UTC+1"`)
}

func TestPlot_hasARoundAxisAndGapsForWhatIsNotKnown(t *testing.T) {
	for highest, want := range map[float64][]float64{0: {0, 0.5, 1}, 47: {0, 20, 40, 60}, 64006: {0, 25000, 50000, 75000}} {
		v := Unknown()
		v[10], v[11], v[59] = 0, highest, 0
		p := Plot{Height: 100, Series: []Series{{Style: "ink", Values: v}}}
		require.Equal(t, want, p.grid())
		line, _ := p.paths(v, func(float64) float64 { return 1 })
		require.Equal(t, "M9.5 1.0L10 1.0L11 1.0M58.5 1.0L59 1.0", line)
		require.NotRegexp(t, `NaN|%!`, p.HTML())
	}
}

func TestSpans_rewritesOnlyDurations(t *testing.T) {
	require.Equal(t, `vm:5s is silent for 2 min 43 s (59 min), 0 fail: "after 30s". In 1.5 s.`,
		Spans(`vm:5s is silent for 2m43s (59m16s), 0 fail: "after 30s". In 1.5s.`))
}

func TestSpan_fitsTheData(t *testing.T) {
	now := time.Date(2026, 12, 17, 14, 32, 0, 0, time.UTC)
	require.Equal(t, []string{"14:24", "14:26", "14:28", "14:30", "now"}, Fit(7).Ticks(now))
	require.Equal(t, []string{"13:33", "13:47", "14:02", "14:17", "now"}, Fit(50).Ticks(now))
	require.Equal(t, "5 minutes, hour", Fit(0).String()+", "+Fit(900).String())
	require.Contains(t, Plot{Span: Fit(7), Height: 100, Now: now}.HTML(), `viewBox="51 0 8 100"`)
	require.Contains(t, Fit(5).Strip("", &[Minutes]Bar{Minutes - 1: {Height: 1, Class: 'a'}}), `d="M0 24m288 0v-24.0h71V24z"`)
}

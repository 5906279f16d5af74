package cron

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	released "github.com/netresearch/go-cron"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func parsed(t *testing.T, text string) *Line {
	l, err := Parse(text)
	require.NoError(t, err, text)
	return l
}

func TestParse_acceptsLinesAsPeopleWriteThem(t *testing.T) {
	for typed, plain := range map[string]string{
		"*/60 7-19 * * *": "0 7-19 * * *", "5/60 */24 * * *": "5 0 * * *", "0 0 1 */12 *": "0 0 1 1 *",
		"0 18 * * 4L": "0 18 * * THU#L", "0 18 * * friL": "0 18 * * 5#L", "0 9 * Sept Monday-Thurs": "0 9 * 9 1-4",
		" @Daily\n": "0 0 * * *", "0 15 10 ? * FRI#3 *": "15 10 * * 5#3",
	} {
		want := parsed(t, plain)
		require.False(t, want.Recent, plain)
		want.Recent = true
		require.Equal(t, want, parsed(t, typed), typed)
	}
}

func TestParse_saysWhyItRefuses(t *testing.T) {
	for text, why := range map[string]string{
		"": "but has 0", "* * * *": "needs 5 fields", "*/90 * * * *": "use every", "45/30 * * * *": "only the first value",
		"0 0 */31 * *": "only the first value", "0 24 * * *": `hour "24": must be a number from 0 to 23`, "0 0 * * Mo": "a name such as MON",
		"0 0 * * L": "needs a weekday", "0 0 * * MON#6": "from 1 to 5", "0 9 * * MON - FRI": "without blanks", ", * * * *": "incomplete",
		"0 18 ? * MON-FRI *": "drop the year", "0 0 0 * * ? 2030": "start_at", "TZ=UTC @daily": "time_zone", "@every 5m": "belongs in every",
		"@reboot": "the shorthands are", "0 0 9 * * Mo": "a name such as MON", "0 9 * * * Europe/Berlin": "time_zone",
		"0 9 * * * /usr/bin/job": `command of a crontab line; write only "0 9 * * *"`, "0 9 * * 1 root cd /srv && ./job": "crontab",
		"@daily backup.sh": "crontab", "0 9 * * * # daily": `comment; write only "0 9 * * *"`, "0 0 9 * * FRI#3 #x": `only "0 0 9 * * FRI#3"`,
	} {
		_, err := Parse(text)
		require.ErrorContains(t, err, why, text)
	}
}

func TestParse_doubtsWhatIsAmbiguous(t *testing.T) {
	for text, why := range map[string]string{
		"0 8, 18 * * *": "without blanks", "0 8 ,18 * * *": "without blanks", "0 *-5 * * *": "begin it with 0",
		"0 8,18, * * *":   "stray comma, which is ignored",
		"0 15 10 ? * 6#3": "Quartz", "0 30 7 ? * MON-6": "Quartz", "0 0 0 ? * 6L": "Quartz", "0 0 0 * * 2 *": "Quartz",
		"0 12 * * ? *": "AWS", "0/15 * ? * * *": "AWS",
	} {
		require.ErrorContains(t, parsed(t, text).Doubt, why, text)
	}
	for _, text := range []string{"0 15 10 ? * FRI#3", "0 0 12 * * ?", "0 12 ? * 1-5", "0 30 7 * * 1-5", "0 0 0 ? * */2"} {
		require.NoError(t, parsed(t, text).Doubt, text)
	}
}

func TestParse_tellsMisreadLinesFromThoseThatAreOnlyOdd(t *testing.T) {
	for misread, lines := range map[bool][]string{
		true:  {"0 8, 18 * * *", "0 8 ,18 * * *", "0 *-5 * * *", "0, *-5 * * *", "0 15 10 ? * 6#3", "0 0 9 ? * 2-6", "0 0 9 ? * 1-5 *", "0 12, * * ? *"},
		false: {"0 8,18, * * *", "0, 8 * * *", "0 0 8,18, * * *", "0 0 8 * * MON,", ",0 0 8 * * *", "0 *-23 * * *", "0 0 9 ? * 1-5", "0 0 9 ? * 6,0"},
	} {
		for _, text := range lines {
			require.Error(t, parsed(t, text).Doubt, text)
			require.Equal(t, misread, parsed(t, text).Misread, text)
		}
	}
}

// releasedParser is how the releases below feature level 3 read lines.
var releasedParser = released.MustNewParser(released.SecondOptional | released.Minute | released.Hour | released.Dom | released.Month |
	released.Dow | released.Descriptor | released.Extended | released.DowOrDom | released.StepWildcard | released.StrictDays).WithMaxSearchYears(41)

// requireReleasedMeaning requires that a line that a release could store fires as it did, and that any other is Recent.
func requireReleasedMeaning(t *testing.T, text string, at time.Time) (stored bool) {
	line, err := Parse(text)
	schedule, _ := releasedParser.Parse(text)
	old, ok := schedule.(*released.SpecSchedule)
	if !ok || strings.Contains(text, "TZ=") || old.Second == 0 || old.Minute == 0 || old.Hour == 0 {
		require.True(t, err != nil || line.Recent || !line.MatchesADate(), "a release cannot read %q", text)
		return false
	}
	require.NoError(t, err, text)
	require.False(t, line.Recent, text)
	for i := 0; i < 5 && !at.IsZero(); i++ {
		want := old.Next(at)
		at = line.Next(at)
		require.True(t, want.Equal(at), "%q fired at %v, not %v", text, want, at)
	}
	return true
}

func TestParse_keepsTheMeaningOfStoredLines(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	r, stored := rand.New(rand.NewPCG(1, 2)), 0
	pieces := strings.Fields("* * ? , , - - / / # 0 1 2 3 5 6 7 7 12 24 31 60 +1 L W mon SUN fri DEC Monday")
	for range 20_000 {
		fields := strings.Fields([]string{"0 0 * * *", "0 0 13 * 5", "0 0 0 ? * MON"}[r.IntN(3)])
		i := r.IntN(len(fields))
		fields[i] = ""
		for range 1 + r.IntN(5) {
			fields[i] += pieces[r.IntN(len(pieces))]
		}
		if requireReleasedMeaning(t, strings.Join(fields, " "), time.Unix(r.Int64N(1<<32), 0).UTC()) {
			stored++
		}
	}
	require.Greater(t, stored, 1000)
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{
		"", " ", "*/5 * * * * *", "0 0 30 2 *", "0 0 * 2 MON#5", "0 0 LW,L-3,1W * 7-2/2", "TZ=", "@every 1s", "@daily", ", * * * *",
		"*/60 22-2 , * 4L", "0 8, 18 * * *", "0 0 0 ? Sept 1/7 *", "0 0 5,* * 6-1/2",
	} {
		f.Add(seed, uint32(1761440400))
	}
	zone, err := time.LoadLocation("Europe/Berlin")
	require.NoError(f, err)
	f.Fuzz(func(t *testing.T, text string, seconds uint32) {
		now := time.Unix(int64(seconds), 0)
		if len(text) <= released.MaxSpecLength {
			requireReleasedMeaning(t, text, now.UTC())
		}
		if line, err := Parse(text); err == nil && line.MatchesADate() {
			require.True(t, line.Next(now.In(zone)).After(now))
			require.Regexp(t, `^(At|Every) .*\w$`, line.Words())
			require.GreaterOrEqual(t, line.ShortestGap(), time.Second)
		}
	})
}

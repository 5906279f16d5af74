package doctor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCredentials_warnInTimeAndNotForEver(t *testing.T) {
	const day = 24 * time.Hour
	// key lasts for 100 days, and ends after left.
	key := func(id string, left, unused time.Duration) Credential {
		return Credential{Kind: APIKey, ID: id, Name: "app", Created: now.Add(left - 100*day), Expires: now.Add(left), LastUsed: now.Add(-unused)}
	}
	refused := func(c Credential, ago time.Duration) Credential {
		c.LastRefused = now.Add(-ago)
		return c
	}
	short := func(c Credential) Credential {
		c.Created = c.Expires.Add(-time.Hour)
		return c
	}
	for name, c := range map[string]struct {
		onFirst, onSecond Credential
		want              Problem
		secondary         bool
	}{
		"far from its end":          {onFirst: key("a", 11*day, 0)},
		"in its last tenth":         {onFirst: key("a", 9*day, 0), want: CredentialExpiring},
		"used once a week":          {onFirst: key("a", day, 6*day), want: CredentialExpiring},
		"forgotten":                 {onFirst: key("a", day, 31*day)},
		"replaced, at another node": {onFirst: key("a", day, time.Hour), onSecond: key("b", 99*day, 0)},
		"replaced, but still used":  {onFirst: key("a", day, 0), onSecond: key("b", 99*day, 0), want: CredentialExpiring},
		"short-lived":               {onFirst: short(key("a", time.Minute, 0)), want: CredentialExpiring, secondary: true},
		"short-lived and over":      {onFirst: short(key("a", -time.Minute, time.Minute))},
		"short-lived and refused":   {onFirst: refused(short(key("a", -time.Hour, day)), time.Minute), want: CredentialExpired},
		"ended while in use":        {onFirst: key("a", -time.Hour, time.Hour), want: CredentialExpired},
		"ended and then replaced":   {onFirst: key("a", -time.Hour, time.Hour), onSecond: key("b", 99*day, 0)},
		"ended long ago":            {onFirst: refused(key("a", -2*day, 2*day), day)},
	} {
		f := healthy()
		f.Members[0].Node.Credentials = []Credential{c.onFirst}
		f.Members[1].Node.Credentials = []Credential{c.onFirst, c.onSecond}
		found := problems(f)
		if c.want == "" {
			require.Empty(t, found, name)
			continue
		}
		require.Len(t, found, 1, name)
		require.Equal(t, []any{c.want, "a", c.secondary}, []any{found[0].Problem, found[0].Subject, found[0].Secondary}, name)
	}
}

package quota

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHolder_dependenciesCountAsAddsAndMayOverdraw(t *testing.T) {
	h := NewHolder(1, Amounts{Adds: 10, Tasks: Unlimited, Bytes: Unlimited})
	report := h.Report(0)
	h.Granted(0, &report, &Grant{Credit: Amounts{Adds: 10}, Exhausted: [Resources]bool{Adds: true}})
	taken, refusal, _ := h.Take(0, Demand{Sizes: []int64{1, 1, 1}, Dependencies: map[int]int64{0: 2, 1: 999}})
	require.EqualValues(t, 2, taken[Tasks])
	require.Equal(t, Adds, refusal.Resource)
	require.Positive(t, refusal.RetryAfter)
	require.EqualValues(t, 1003, h.Report(0).Spent[Adds])
}

func TestHolder_asksAgainForCreditThatItGaveBack(t *testing.T) {
	for r, limit := range map[Resource]int64{Adds: 5, Tasks: 5, Bytes: 500} {
		t.Run(r.String(), func(t *testing.T) {
			h := NewHolder(1, only(r, limit))
			var partial Grant
			partial.Credit[r] = limit
			partial.Exhausted[r] = true
			_, _, wait := h.Take(0, batch(6))
			require.True(t, wait)
			report := h.Report(0)
			h.Granted(0, &report, &partial)

			// The next report leaves before the request has woken up.
			report = h.Report(0)
			require.Zero(t, report.Credit[r])
			h.Granted(0, &report, &Grant{})
			_, refusal, wait := h.Take(0, batch(6))
			require.Nil(t, refusal, "nothing of the quota has been used")
			require.True(t, wait)

			report = h.Report(0)
			h.Granted(0, &report, &partial)
			taken, _, _ := h.Take(0, batch(6))
			require.EqualValues(t, 5, taken[Tasks])

			h.Report(0)
			_, refusal, _ = h.Take(0, batch(1))
			require.NotNil(t, refusal, "a quota that is used up is refused without asking")
		})
	}
}

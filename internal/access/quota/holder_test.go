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

package unique_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
)

func TestDebounce_startsAfterTheQuietPeriodOrTheLongestDelay(t *testing.T) {
	const first = 1000
	for name, c := range map[string]struct {
		rule       unique.Rule
		last, want int64
	}{
		"one add":                  {unique.Rule{Quiet: 10}, first, 1010},
		"no limit":                 {unique.Rule{Quiet: 10}, 5000, 5010},
		"within the longest delay": {unique.Rule{Quiet: 10, MaxDelay: 100}, 1050, 1060},
		"beyond the longest delay": {unique.Rule{Quiet: 10, MaxDelay: 100}, 1095, 1100},
	} {
		assert.Equal(t, c.want, c.rule.Start(first, c.last), name)
	}
}
